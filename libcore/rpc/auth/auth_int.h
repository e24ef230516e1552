/* Inside rpc: who is calling, and what the caller may do. auth.h explains how these fit
 * together. */
#ifndef RPC_AUTH_AUTH_INT_H
#define RPC_AUTH_AUTH_INT_H

#include "apply/permit.h"
#include "node/node_lease.h"
#include "rpc/admit/admit.h"
#include "rpc/auth/auth.h"

struct rpc_call;
struct rpc_login;
struct rpc_thread;

/* What a method demands while authentication is enabled. */
enum rpc_rule {
    RPC_RULE_ROOT,   /* a user with the role root; first, so that it is the default */
    RPC_RULE_USER,   /* any user; the handler or apply may demand more */
    RPC_RULE_KEYS,   /* rights on the keys of the request: the handler checks, or apply */
    RPC_RULE_APPLY,  /* apply decides, from the caller in the entry's header */
    RPC_RULE_ANYONE, /* nothing; the token is not even read */
};

/* A call's part. */
struct rpc_identity {
    struct auth_caller who;  /* zero for an anonymous caller */
    struct buf name;         /* holds `who.user` */
    uint64_t version;        /* the thread's `version_count` when this was resolved; 0: never */
    uint64_t checked_at;     /* `auth_revision` of struct rpc_local_opts */
    struct rpc_login *login; /* as in struct rpc_local_opts; void once the client has gone */
    int error;
    int refusal; /* the gate fails the call with it */
    enum rpc_state admitted_in;
    bool gated;         /* the first message has passed the gate */
    bool caught_up;     /* the member has, since the call began */
    bool for_watch;     /* a JWT is too old only if its user's password has changed */
    bool token_pending; /* the token is unknown, and its entry is not applied here yet */
};

/* A thread's part. */
struct rpc_auth_thread {
    struct auth *version; /* NULL while the member has no `auth` */
    uint64_t version_count;
    struct rpc_jwt_cache *jwts; /* NULL until the first JWT */
};

/* Set in the index of a simple token that no entry stands for, and only its member accepts. */
#define RPC_LOCAL_TOKEN_BIT (UINT64_C(1) << 63)

/* ---- identity.c ---- */

void rpc__auth_deinit(struct rpc_thread *t);

/* Brings `c->id.who` and the thread's version up to date. A stream's token is verified again each
 * time, since it may have expired. Errors: E_INVALID_AUTH_TOKEN, E_NOMEM; E_AUTH_OLD_REVISION or
 * E_USER_EMPTY for a JWT that may stand for another password. */
int rpc__identify(struct rpc_call *c);

/* Returns whether `login` stands for its token in the thread's version, which must exist. */
bool rpc__login_holds(const struct rpc_thread *t, const struct rpc_login *login);

/* Returns the wall clock in nanoseconds. */
int64_t rpc__wall_ns(const struct rpc_thread *t);

/* ---- gate.c ---- */

/* Enforces the method's rule on the first message of a call. Returns as a check of
 * rpc/admit/checks.h. */
int rpc__gate(struct rpc_call *c, struct bytes msg);

/* Returns 0 if the member has caught up since the call began. Otherwise parks `msg`, begins a
 * linearizable read and returns RPC_WAITS. Errors: E_NOMEM. */
int rpc__catch_up(struct rpc_call *c, struct bytes msg);

/* Appends the fields of pb/shared_watch.h to a TxnResponse. Errors: those of the buffer. */
int rpc__put_watch_check(struct rpc_call *c, struct buf *out);

/* Returns whether the call is for the status or the member list, which a member reports even to the
 * holder of a JWT that is ahead of it or of another lineage. */
bool rpc__only_reports(const struct rpc_call *c);

/* Returns the claim `history` for the JWTs that this member issues, or 0 if it has no lineage. */
uint64_t rpc__jwt_lineage(const struct rpc_member *m);

/* Returns auth_stamp() of the version that the thread's last check has used, or 0 without one. */
uint64_t rpc__auth_stamp(const struct rpc_thread *t);

/* These identify the caller and check one thing. Errors: those of rpc__identify() and auth.h. */
int rpc__permit_root(struct rpc_call *c);
int rpc__permit_read(struct rpc_call *c, struct bytes key, struct bytes range_end);
int rpc__permit_read_txn(struct rpc_call *c, const Etcdserverpb__TxnRequest *txn);
/* Returns what apply would decide with this member's permissions, but for the keys of leases. */
int rpc__permit_write_txn(struct rpc_call *c, const Etcdserverpb__TxnRequest *txn);

/* Returns 1 if the caller is a user whose rights on keys must be checked, 0 if everything is
 * permitted. Errors: E_USER_EMPTY, those of rpc__identify(). */
int rpc__restricted(struct rpc_call *c);

/* Checks the read right on each key in the encoded fields `keys` of a LeaseTimeToLiveResponse. */
int rpc__permit_lease_keys(struct rpc_call *c, struct bytes keys);

/* Inspectors for NODE_LEASE_INSPECT, whose `arg` is the call. The first sets `done` to the number
 * of leading renewals that the caller may make, and fails if that is none. The second checks the
 * read right on the keys of all leases. */
int rpc__inspect_renewals(struct node_lease_question *q, const struct node_lease_tables *tables);
int rpc__inspect_all_leases(struct node_lease_question *q, const struct node_lease_tables *tables);

/* Returns whether `rc` refuses the caller for its credentials or its rights. */
bool rpc__is_denial(const struct rpc_call *c, int rc);
/* Logs such a refusal, and ignores any other `rc`. */
void rpc__log_denial(struct rpc_call *c, int rc);
/* Logs a successful change of users or roles; `request` describes it. */
void rpc__log_change(struct rpc_call *c, const char *request);

/* Returns the cancel reason of a watch that is refused with `rc`, written to `out`. */
enum { RPC_REASON_BYTES_MAX = 128 };
const char *rpc__denial_reason(int rc, char out[RPC_REASON_BYTES_MAX]);

/* ---- auth.c ---- */

void rpc__auth_drop(struct rpc_call *c);

#endif
