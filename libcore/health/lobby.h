/* The lobby: where a member with --auto-rejoin waits, without a vote, until it knows whether to
 * found a cluster, to join one, or to be replaced (health/rejoin.h).
 *
 * In each round the driver asks every other member of --initial-cluster, and also the leader if the
 * leader is not among them. It passes the answers in, and performs the step that
 * health_lobby_decide() returns.
 *
 * Thread: one at a time. A `struct health_lobby` owns nothing. */
#ifndef HEALTH_LOBBY_H
#define HEALTH_LOBBY_H

#include "health/rejoin.h"

struct health_lobby_opts {
    size_t peer_count; /* the other members of --initial-cluster */
    /* The IDs that a founding would give; `member_id` is 0 for --initial-cluster-state=existing. */
    uint64_t member_id, cluster_id;
    bool has_data; /* the member has data that it cannot use any more, or a ticket */
    bool removed;  /* that data belongs to an ID that was removed */
};

struct health_lobby {
    /* The question for the peers. The driver sets `ticket` once the ticket is synced. */
    struct health_rejoin_question question;
    /* private */
    struct health_lobby_opts opts;
    struct health_rejoin_answer answers[RAFT_MEMBERS_MAX + 1]; /* of this round */
    bool seen_successor;
    bool seen_empty[RAFT_MEMBERS_MAX];
    enum health_rejoin_verdict told; /* the reason in the last log line */
    int64_t told_ns;                 /* the time of that line; 0: there was none */
};

void health_lobby_init(struct health_lobby *l, const struct health_lobby_opts *opts,
                       const struct health_rejoin_question *question);

/* Notes the answer of a peer. The number `peer_count` stands for the leader. */
void health_lobby_hear(struct health_lobby *l, size_t peer, const struct health_rejoin_answer *a);

/* Returns the leader that the answers name, or 0 if none is named or the leader has answered. */
raft_id health_lobby_leader_to_ask(const struct health_lobby *l);

/* Returns the answer to another member in the lobby. `peer` is at least `peer_count` if that member
 * is not in --initial-cluster. */
struct health_rejoin_answer health_lobby_answer(struct health_lobby *l, size_t peer,
                                                const struct health_rejoin_question *q);

enum health_lobby_action {
    HEALTH_LOBBY_WAIT,   /* pause, then ask again */
    HEALTH_LOBBY_FOUND,  /* bootstrap by --initial-cluster */
    HEALTH_LOBBY_TICKET, /* sync a ticket for `member`, then ask again */
    HEALTH_LOBBY_JOIN,   /* set old data aside, and join the cluster of `peer` as `member` */
    HEALTH_LOBBY_STOP    /* end the process */
};

struct health_lobby_step {
    enum health_lobby_action action;
    size_t peer; /* the peer whose answer has decided */
    struct health_ticket member;
    enum health_rejoin_verdict reason; /* of WAIT and STOP */
    int64_t wait_ns;                   /* of BACKS_OFF */
    bool is_news;                      /* the reason has changed, or was last logged long ago */
};

/* Ends a round, and returns the next step. */
struct health_lobby_step health_lobby_decide(struct health_lobby *l, int64_t now_ns);

struct health_lobby_reason {
    const char *name;   /* for scripts */
    const char *text;   /* for people */
    const char *advice; /* what the operator can do */
    const char *code;   /* the same for programs (doc/troubleshooting.md) */
};

/* Describes the reason of a WAIT or a STOP. Any thread. */
const struct health_lobby_reason *health_lobby_reason(enum health_rejoin_verdict reason);

#endif
