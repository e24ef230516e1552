/* One Range, or one chunk of a RangeStream. Thread: the call's I/O thread. */
#ifndef RPC_RPC_RANGE_INT_H
#define RPC_RPC_RANGE_INT_H

#include "rpc/rpc_int.h"
#include "rpc/send/rows.h"

/* Opens the view of `r`, after a read-index round if the read needs one, checks the caller's right
 * and calls `go`. On error the call is ended. */
void rpc__open_view(struct rpc_call *c, struct rpc_range *r, void (*go)(struct rpc_call *c));

/* How far the bytes of a RangeResponse are. */
struct rpc_emit {
    struct rpc_place place;  /* of the next row to measure or to send */
    uint64_t kv_bytes;       /* of all kvs fields */
    struct mvcc_row last;    /* that was measured */
    struct rpc_ahead *ahead; /* has some of the rows that are ready; may be NULL */
    int sort_rc;             /* of the last job that has sorted */
    uint8_t head[RPC_HEADER_BYTES_MAX + 24], tail[32];
    size_t head_len, head_at, tail_len, tail_at;
};

/* A decoded RangeRequest that owns its key and end. */
struct rpc_range {
    struct mvcc_view view;
    struct mvcc_range range;
    struct mvcc_range_opts opts;
    struct rpc_emit emit;
    struct rpc_thread *t;
    int64_t revision;
    bool serializable, keys_only;
    bool in_frames; /* as in struct rpc_rows; set for all chunks but a stream's first */
    bool begun;     /* view and range are open */
    size_t bytes;   /* of this block: key and end stand behind it */
};

/* Decodes and checks (`stream`: as RangeStream); gives a block of the thread's pool, or ends the
 * call and returns NULL. */
struct rpc_range *rpc__range_new(struct rpc_call *c, struct bytes msg, bool stream);
/* A stream's next chunk: the same request from `key` on, not begun; NULL without memory. */
struct rpc_range *rpc__range_from(const struct rpc_range *r, struct bytes key);
void rpc__range_free(struct rpc_range *r);
/* Its view is open: pass one may begin. Each step of that returns 1 while there is more, for after
 * rpc__fetch_yield(); errors are the call's. */
void rpc__range_begin(struct rpc_range *r);
int rpc__range_measure(const struct rpc_call *c, struct rpc_range *r);
/* Sets what stands around the rows: a header of `revision`, more, count. */
void rpc__range_set_ends(struct rpc_range *r, int64_t revision, uint64_t count);
/* Pass two: queues the response on the call, as `field` of the message or (0) as the message
 * itself. 1: `r` was taken; 0: it is the caller's, as after an error. */
int rpc__range_send(struct rpc_call *c, struct rpc_range *r, uint32_t field);

#endif
