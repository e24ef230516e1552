/* The driver's inputs to the member's self-management, the module `health`.
 *
 * node_health.c is the adapter between the two modules: it passes the raft half's state to `health`
 * as observations, and performs the actions that `health` asks for. It decides nothing. Each
 * `node_raft_` function here calls the function of health/health.h that its comment names, which
 * has the contract, and then performs the actions. Their outputs come from node_raft_take().
 *
 * Thread: the raft actor, unless a comment says otherwise. */
#ifndef NODE_NODE_HEALTH_H
#define NODE_NODE_HEALTH_H

#include "health/health.h"
#include "node/node.h"

struct node_raft;

/* health_past(), health_founds_alone(), health_start_lineage() and health_set_diverged(). */
enum health_past node_raft_past(const struct node_raft *n);
bool node_raft_founds_alone(const struct node_raft *n);
void node_raft_start_lineage(struct node_raft *n, const struct health_lineage_start *start);
void node_raft_diverged(struct node_raft *n, bool diverged);

/* health_observe_disks() and health_observe_compacted(), before each node_raft_tick(). */
void node_raft_disks(struct node_raft *n, const struct health_disks *disks);
void node_raft_compacted(struct node_raft *n, int64_t revision);

/* health_next_marks(), after the outputs were taken, and health_marks_saved(). */
bool node_raft_next_marks(struct node_raft *n, struct health_marks *out);
void node_raft_marks_saved(struct node_raft *n, bool ok);

/* health_next_question(), after the outputs were taken and until it returns 0, and
 * health_hear_answer(). */
raft_id node_raft_next_question(struct node_raft *n);
void node_raft_answer(struct node_raft *n, raft_id from, enum health_answer answer);

/* health_next_report(), after each tick and until it returns false, and health_report_sent(). */
bool node_raft_next_report(struct node_raft *n, struct health_report *out);
void node_raft_report_sent(struct node_raft *n, raft_id to, enum health_report_outcome outcome);

/* health_hear_report() and health_hear_contact(). */
void node_raft_report(struct node_raft *n, const struct health_report *report);
void node_raft_contact(struct node_raft *n, const struct health_contact *contact);

/* health_tick_rejoin(), after each node_raft_tick(), and health_answer_rejoin(). */
void node_raft_rejoin_tick(struct node_raft *n, const struct health_rejoin_view *view);
struct health_rejoin_answer node_raft_rejoin(struct node_raft *n,
                                             const struct health_rejoin_view *view,
                                             const struct health_rejoin_question *q);

/* health_admits(), with the role that the member has last published. Any thread. */
bool node_admits(const struct node_status *status, const struct health_contact *contact);

#endif
