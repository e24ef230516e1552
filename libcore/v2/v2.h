/* The v2 API: /v2/keys, /v2/members, /v2/machines and /v2/stats (doc/reference/v2.md,
 * test/spec/v2-api.md).
 *
 * The module is an in-process client of the v3 handlers (rpc/transport/local.h). The v2 tree is
 * stored in ordinary keys (v2/layout.h), each write is one guarded transaction, and `wait` follows
 * a watch. No other part of the server knows about the tree. */
#ifndef V2_V2_H
#define V2_V2_H

#include "http1/http1.h"
#include "raft/raft_types.h"
#include "rpc/rpc.h"

/* --- what all threads share ------------------------------------------------------------------- */

struct v2_shared;

/* `wall_ns` estimates the wall clock of member `id`, and returns false if no estimate is available.
 * Called by any thread. */
struct v2_peer_clocks {
    bool (*wall_ns)(void *arg, raft_id id, int64_t *out);
    void *arg;
};

/* Gives the shared state, which v2_shared_free() frees after the last `struct v2`. Borrows all
 * arguments until then; `name` is the member's name. Errors: E_NOMEM. */
int v2_shared_new(const struct alloc *alloc, const struct clock *clock, const char *name,
                  struct v2_shared **out);
/* Makes v2 nodes take their times from the leader's clock, and expire by that clock. Without this
 * call, the member uses its own clock. Must be called before any `struct v2` uses `s`. */
void v2_shared_set_clocks(struct v2_shared *s, struct v2_peer_clocks clocks);
/* A NULL `s` is allowed. */
void v2_shared_free(struct v2_shared *s);

/* Count raft messages and unreachable peers for /v2/stats. Any thread. */
void v2_note_sent(struct v2_shared *s, const struct raft_message *m);
void v2_note_received(struct v2_shared *s, const struct raft_message *m);
void v2_note_unreachable(struct v2_shared *s, raft_id id);

/* --- one io thread ---------------------------------------------------------------------------- */

struct v2;

struct v2_opts {
    struct v2_shared *shared;
    const struct rpc_member *member;
    struct rpc_thread *rpc;
    struct loop *loop;                /* that of `rpc` */
    const struct http1_handler *next; /* serves all other paths */
};

/* Gives the v2 API of one I/O thread, which v2_free() frees. Only that thread may call the
 * functions below. A member's first `struct v2` also deletes expired nodes. Borrows everything that
 * `opts` points to. Errors: E_NOMEM. */
int v2_new(const struct v2_opts *opts, struct v2 **out);

/* Returns the handler for the HTTP connections of a client listener. */
const struct http1_handler *v2_http(struct v2 *v);

/* Ends all waits and background calls, because the member stops. A NULL `v` is allowed. */
void v2_drain(struct v2 *v);

/* Frees `v`, which must be drained or never have run. Free the connections first, and the `rpc` of
 * the options afterwards. A NULL `v` is allowed. */
void v2_free(struct v2 *v);

#endif
