/* Questions about leases, which are answered from the leader's memory and leave nothing in the log.
 *
 * A driver asks with node_apply_ask(), and after each node_apply_run() takes the answers with
 * node_apply_answered(). A question that cannot be answered now (this member is not the primary
 * yet, cannot be sure that it still leads, has not applied what is committed, or revokes the lease
 * at the moment) stays inside until it can, or until its time is over.
 *
 * A list of keys or of leases shows the table as it is between two entries.
 *
 * On a follower the answer is "ask `leader`": the driver forwards the question, and if that fails
 * it calls node_apply_ask_again().
 *
 * Thread: the apply actor. */
#ifndef NODE_NODE_LEASE_H
#define NODE_NODE_LEASE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/backoff.h"
#include "base/buf.h"
#include "base/list.h"
#include "lease/lease.h"
#include "raft/raft.h"

struct auth;
struct mvcc;
struct node_apply;

enum node_lease_ask {
    NODE_LEASE_RENEW,   /* `renewals`, one after the other */
    NODE_LEASE_LEFT,    /* what is left of `id`, and with `keys` what hangs on it; linearizable */
    NODE_LEASE_INSPECT, /* runs `inspect` on this member; needs no leader */
    NODE_LEASE_LIST     /* all leases of this member; needs no leader */
};

struct node_renewal {
    lease_id id;   /* set by the caller */
    int64_t ttl_s; /* answer: the granted TTL, 0 when there is no such lease */
};

/* One lease of NODE_LEASE_LIST. */
struct node_lease_item {
    lease_id id;
    int64_t expiry_ns; /* LEASE_FOREVER unless primary */
};

/* What an inspector may read, for the duration of its call. */
struct node_lease_tables {
    const struct lease_table *leases;
    const struct auth *auth;
    struct mvcc *mvcc;
};

/* How far a question has come. */
struct node_lease_place {
    int64_t asked_ns;   /* a round that began after this time began after the question */
    int64_t start_ns;   /* of its timeout; 0: not looked at yet */
    raft_index commit;  /* what had been committed then; 0: not asked yet */
    size_t cursor;      /* LIST */
    int64_t forward_ns; /* it is not forwarded to `failed` again before this time */
    uint64_t failed;    /* the leader that did not answer it */
    struct backoff pauses;
    int64_t pause_ns; /* RENEW: the end of a failpoint's sleep */
    bool reset_asked; /* RENEW: the remaining TTL is on its way to 0 */
};

/* The caller's; node has it from node_apply_ask() until node_apply_answered() gives it. */
struct node_lease_question {
    struct list link; /* node's */
    void *arg;        /* the caller's */
    enum node_lease_ask ask;
    bool from_peer; /* forwarded by another member: it is never forwarded again */
    raft_id leader; /* answer; not 0: no other field is set, and this member must be asked */
    /* The member that forwards, and its term after the client had asked. Node sets them with
     * `leader`, and the driver passes them on if it can; otherwise they are 0. */
    raft_id witness;
    raft_term witness_term;
    /* auth_stamp() of the version that has permitted the caller, or 0. Only for the driver: if it
     * forwards the question, and access has narrowed since, it answers E_AUTH_OLD_REVISION. */
    uint64_t auth_stamp;
    /* With `auth_stamp`, a renewer whose right depends on the keys of the lease. The same error is
     * the answer if the leader knows of a key that this user may not write. */
    const struct bytes *auth_user; /* NULL: none */

    /* RENEW: in order; comes back when the first of them, and those behind it that need no waiting,
     * are answered, or with an error of the first. What is behind `done` may be asked again. */
    struct node_renewal *renewals;
    size_t count; /* > 0 */
    size_t done;

    /* INSPECT: works for a short time; returns 1 to be called again, 0, or the answer's error. */
    int (*inspect)(struct node_lease_question *q, const struct node_lease_tables *tables);

    /* LEFT */
    lease_id id;
    bool keys;
    int64_t left_s; /* -1: there is no such lease */
    int64_t granted_s;

    /* Made by the caller. LEFT with keys: fields 5 of a LeaseTimeToLiveResponse, keys in byte order; LIST: an
     * array of struct node_lease_item, in no order. */
    struct buf list;

    int error; /* 0, E_NO_LEADER, E_NOT_PRIMARY, E_TIMEOUT, E_TIMEOUT_WAIT_APPLIED_INDEX, E_STOPPED, E_NOMEM */
    struct node_lease_place place; /* node's */
};

void node_apply_ask(struct node_apply *n, struct node_lease_question *q);

/* Takes a question back that could not be forwarded; its time limit keeps running. */
void node_apply_ask_again(struct node_apply *n, struct node_lease_question *q);

/* The next question that is answered, NULL when there is none now. */
struct node_lease_question *node_apply_answered(struct node_apply *n);

/* Leases that were revoked because they had run out, by this member as leader. */
uint64_t node_apply_leases_expired(const struct node_apply *n);

#endif
