/* The KeyValues of a response: their length, and their bytes. Ranges and the results of
 * transactions share it.
 *
 * A row is decompressed only to be sent, part by part. What does not fit into a frame is copied for
 * the next one (rpc_unsent.h).
 *
 * Thread: the response's I/O thread. Errors: those of mvcc_view_kv(); E_AGAIN the response waits
 * for its rows (rpc_fetch.h) or for space, and the call is to be repeated after the wake-up. */
#ifndef RPC_RPC_ROWS_H
#define RPC_RPC_ROWS_H

#include "base/list.h"
#include "mvcc/view.h"
#include "rpc/rpc_fetch.h"

enum {
    RPC_ONE_PIECE_BYTES_MAX = 48 * 1024, /* a shorter response is cheaper copied than as a source */
    RPC_ONE_PIECE_ROWS_MAX = 64,         /* so many rows are tried as one piece at once */
    RPC_ROWS_PER_SLICE = 256,            /* are measured before other requests have their turn */
};

/* Some rows, and how they are shown. All is borrowed. */
struct rpc_rows {
    struct mvcc_view *view;
    const struct mvcc_range *range; /* has the rows; NULL: `array` has them */
    const struct mvcc_row *array;
    size_t end; /* the rows before it may be read */
    uint32_t field;
    bool keys_only;
    bool keeps_lease; /* with keys_only: upstream drops the lease too, unless it sorts by value */
    bool were_read;   /* by a sort, so that measuring would find nothing new */
    bool may_repeat;  /* see rpc__source_may_repeat() */
    bool verifies;    /* measuring finds all damage, while the call can still get a status */
};

/* Returns true if damage is known, so that `verifies` is worth its cost. */
bool rpc__store_is_damaged(const struct rpc_thread *t);

static inline const struct mvcc_row *rpc__row_at(const struct rpc_rows *rows, size_t i)
{
    return rows->range != NULL ? mvcc_range_row(rows->range, i) : &rows->array[i];
}

/* A place in the rows. All zeros but `fetch.t` is the beginning; it must not be moved. Without
 * `fetch.t` nothing is fetched, any thread may use it, and it cannot be pulled. */
struct rpc_place {
    size_t at; /* the next row */
    struct rpc_fetch fetch;
    size_t prefix_at, kv_at;  /* bytes of that row that were sent */
    struct backend_part part; /* its `bytes` are the unsent ones in `unsent`, or empty */
    uint8_t *unsent;
    size_t unsent_bytes;
    size_t lost_bytes; /* of a long copy that was taken away; else 0 */
    bool waits;
    struct list link; /* in the thread's `unsent`, while it has one or waits */
};

/* Goes to row `at`, possibly of other rows. */
void rpc__place_seek(struct rpc_place *p, size_t at);
void rpc__place_deinit(struct rpc_place *p);

/* Adds the encoded length of up to `count` rows to `*bytes`, and moves past them. It stops early
 * when it has read many bytes, unless `count` is SIZE_MAX. */
int rpc__rows_measure(const struct rpc_rows *rows, struct rpc_place *p, size_t count,
                      uint64_t *bytes);

/* Appends the remaining rows, which were measured, to `out`. */
int rpc__rows_put(const struct rpc_rows *rows, struct rpc_place *p, struct buf *out);

/* The same for rows of unknown length. Returns 1, having decompressed nothing, if they have to be
 * measured first. */
int rpc__rows_try(const struct rpc_rows *rows, struct rpc_place *p, struct buf *out);

/* The space that a source fills. */
struct rpc_frame {
    uint8_t *data;
    size_t len, cap;
};

/* Copies what fits of `from` after `*at`, and adds that to `*at`. Returns true at its end. */
bool rpc__frame_take(struct rpc_frame *f, struct bytes from, size_t *at);

/* Returns what a source's pull() returns after the result `rc` of filling `f`. */
int rpc__frame_pulled(const struct rpc_frame *f, int rc);

/* Copies rows until they end or the frame is full. The view may be suspended afterwards. */
int rpc__rows_pull(const struct rpc_rows *rows, struct rpc_place *p, struct rpc_frame *f);

#endif
