/* The lobby: where a member with --auto-rejoin waits, without a vote, until it knows which case it
 * is in (node/node_rejoin.h).
 *
 * In each round the driver asks every other member of --initial-cluster, and the leader if that is
 * none of them, passes the answers in, and does what node_lobby_decide() returns.
 *
 * Thread: one at a time. A `struct node_lobby` owns nothing. */
#ifndef NODE_NODE_LOBBY_H
#define NODE_NODE_LOBBY_H

#include "node/node_rejoin.h"

struct node_lobby_opts {
    size_t peer_count; /* the other members of --initial-cluster */
    /* The IDs that a founding would give; `member_id` is 0 for --initial-cluster-state=existing. */
    uint64_t member_id, cluster_id;
    bool has_data; /* that cannot be used any more, or a ticket */
    bool removed;  /* that data is of an ID that was removed */
};

struct node_lobby {
    /* What to ask. The driver fills it at first, and sets `ticket` once that is synced. */
    struct node_rejoin_question question;
    /* private */
    struct node_lobby_opts opts;
    struct node_rejoin_answer answers[RAFT_MEMBERS_MAX + 1]; /* of this round */
    bool seen_successor;
    bool seen_empty[RAFT_MEMBERS_MAX];
    enum node_rejoin_verdict told; /* in the last log line, */
    int64_t told_ns;               /* at this time; 0: there was none */
};

void node_lobby_init(struct node_lobby *l, const struct node_lobby_opts *opts,
                     const struct node_rejoin_question *question);

/* Takes the answer of a peer. The number `peer_count` is for the leader. */
void node_lobby_hear(struct node_lobby *l, size_t peer, const struct node_rejoin_answer *a);

/* Returns the leader that the answers name, if it has not answered itself; else 0. */
raft_id node_lobby_leader_to_ask(const struct node_lobby *l);

/* Returns the answer to another member that waits. `peer` is at least `peer_count` if that is not
 * a member of --initial-cluster. */
struct node_rejoin_answer node_lobby_answer(struct node_lobby *l, size_t peer,
                                            const struct node_rejoin_question *q);

enum node_lobby_action {
    NODE_LOBBY_WAIT,   /* pause, then ask again */
    NODE_LOBBY_FOUND,  /* bootstrap by --initial-cluster */
    NODE_LOBBY_TICKET, /* sync a ticket for `member`, then ask again */
    NODE_LOBBY_JOIN,   /* set old data aside, and join the cluster of `peer` as `member` */
    NODE_LOBBY_STOP    /* end the process */
};

struct node_lobby_step {
    enum node_lobby_action action;
    size_t peer; /* whose answer has decided */
    struct node_ticket member;
    enum node_rejoin_verdict reason; /* of WAIT and STOP */
    int64_t wait_ns;                 /* of BACKS_OFF */
    bool is_news;                    /* the reason has changed, or was last logged long ago */
};

/* Ends a round. */
struct node_lobby_step node_lobby_decide(struct node_lobby *l, int64_t now_ns);

struct node_lobby_reason {
    const char *name;   /* for scripts */
    const char *text;   /* for people */
    const char *advice; /* what the operator can do */
    const char *code;   /* the same for programs (doc/troubleshooting.md) */
};

/* Describes the reason of a WAIT or a STOP. Any thread. */
const struct node_lobby_reason *node_lobby_reason(enum node_rejoin_verdict reason);

#endif
