/* Inside rpc: what is counted and timed of each call. */
#ifndef RPC_RPC_COUNT_INT_H
#define RPC_RPC_COUNT_INT_H

#include "rpc/rpc_count.h"

struct log_limit;
struct rpc_call;
struct rpc_method;

/* --- counting (rpc_count.c) --- */

int rpc__counts_new(struct rpc_thread *t);
void rpc__counts_free(struct rpc_thread *t);
void rpc__count_started(struct rpc_thread *t, const struct rpc_method *m, struct bytes version);
void rpc__count_received(struct rpc_call *c, uint64_t bytes);
void rpc__count_sent(struct rpc_call *c, uint64_t bytes);
void rpc__count_handled(struct rpc_call *c, enum grpc_code code);
void rpc__count_handling(struct rpc_call *c, uint64_t took_ns);

/* --- time (rpc_times.c) --- */

int rpc__times_new(struct rpc_thread *t);
void rpc__times_free(struct rpc_thread *t);
/* The time as of this round of the loop, for beginnings. */
int64_t rpc__now(struct rpc_thread *t);
/* The time of this moment. */
int64_t rpc__clock(struct rpc_thread *t);
/* Returns true if `l` admits a line now: `per_second` at once, and then as many each second. */
bool rpc__may_log(struct rpc_thread *t, struct log_limit *l, unsigned per_second);
/* Of a read: its view is open (or could not be opened: it was looked for). */
void rpc__timed_look(struct rpc_call *c);
/* The range that rpc__timed_look() began is done, and the call goes on. */
void rpc__timed_part(struct rpc_call *c);
/* The call ends with `code`; its client may still be asked for. */
void rpc__timed_end(struct rpc_call *c, enum grpc_code code);
/* A read of the health checks. */
void rpc__timed_check(struct rpc_thread *t, int64_t start_ns, bool success);
/* Says what was slow (rpc_slow.c); `took_ns` is the whole call's. */
void rpc__slow(struct rpc_call *c, enum grpc_code code, int64_t took_ns);
bool rpc__slow_wanted(const struct rpc_call *c, int64_t took_ns);

#endif
