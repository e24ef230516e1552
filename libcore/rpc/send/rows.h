/* Sends responses of any size with bounded memory, for ranges and for the results of transactions.
 *
 * A gRPC message begins with its length, so a large response takes two passes over its rows. The
 * first adds up their lengths, mostly from the key index. The second encodes them as the client's
 * flow control makes room, and decompresses a row only when it is sent, in parts. The response is
 * therefore never in memory as a whole. This header has both passes. If a part does not fit into a
 * frame, unsent.h keeps the rest for the next one.
 *
 * Reading while sending has two costs. First, a row that is not in the page cache would block the
 * I/O thread with all its connections, so fetch.h lets a worker read such rows beforehand.
 *
 * Second, the response pins its revision until the client has read it, which holds compaction back.
 * spool.h ends the pin by copying the unsent rest into memory, or into a file (spool_file.h).
 * reader.h has the budgets for these copies, and decides when a slow client loses its response.
 *
 * Thread: the response's I/O thread. Errors: those of mvcc_view_kv(); E_AGAIN the response is
 * waiting for its rows or for buffer space, and the caller must repeat the call after the
 * wake-up. */
#ifndef RPC_SEND_ROWS_H
#define RPC_SEND_ROWS_H

#include "base/list.h"
#include "mvcc/view.h"
#include "rpc/send/ahead.h"
#include "rpc/send/fetch.h"

enum {
    RPC_ONE_PIECE_BYTES_MAX = 48 * 1024, /* a shorter response is cheaper to copy than to stream */
    RPC_ONE_PIECE_ROWS_MAX = 64,         /* the most rows that rpc__rows_try() accepts */
    RPC_ROWS_PER_SLICE = 256,            /* rows measured before other requests get a turn */
};

/* The rows of a response, and the options for encoding them. All pointers are borrowed. */
struct rpc_rows {
    struct mvcc_view *view;
    const struct mvcc_range *range; /* the source of the rows; NULL: use `array` */
    const struct mvcc_row *array;
    struct rpc_ahead *ahead; /* may have rows for rpc__rows_pull(); may be NULL */
    size_t end;              /* only rows below this index may be read */
    uint32_t field;
    bool keys_only;
    bool were_read;  /* a sort has read the rows, so measuring cannot find new damage */
    bool may_repeat; /* see rpc__source_may_repeat() */
    bool in_frames;  /* the response will not be made in one piece, however short it is */
    bool verifies;   /* measuring verifies each row, so damage is found before any is sent */
};

/* Returns true if the store is known to be damaged, so that `verifies` is worth its cost. */
bool rpc__store_is_damaged(const struct rpc_thread *t);

static inline const struct mvcc_row *rpc__row_at(const struct rpc_rows *rows, size_t i)
{
    return rows->range != NULL ? mvcc_range_row(rows->range, i) : &rows->array[i];
}

/* A cursor over the rows. To start at the first row, zero the struct and set `fetch.t`. The struct
 * must not be moved. With a NULL `fetch.t`, no rows are fetched, any thread may use the cursor, and
 * rpc__rows_pull() is not allowed. */
struct rpc_place {
    size_t at; /* the next row */
    struct rpc_fetch fetch;
    size_t prefix_at, kv_at;  /* bytes sent of that row's prefix and of its KeyValue */
    struct backend_part part; /* `part.bytes` points into `unsent`, or is empty */
    uint8_t *unsent;
    size_t unsent_bytes;
    size_t lost_bytes; /* the size of a long copy that was evicted; otherwise 0 */
    bool waits;
    struct list link; /* in the thread's list of copies or of waiters */
};

/* Moves the cursor to row `at`, which may belong to a different `struct rpc_rows`. No row may be
 * partly sent, and no fetch may be in flight. */
void rpc__place_seek(struct rpc_place *p, size_t at);
/* Frees the cursor's unsent bytes, and cancels its fetch. */
void rpc__place_deinit(struct rpc_place *p);

/* Adds the encoded length of up to `count` rows to `*bytes`, and moves past those rows. Stops early
 * after reading many bytes, to keep the thread responsive, unless `count` is SIZE_MAX. */
int rpc__rows_measure(const struct rpc_rows *rows, struct rpc_place *p, size_t count,
                      uint64_t *bytes);

/* Appends the remaining rows, which the caller has measured, to `out`. */
int rpc__rows_put(const struct rpc_rows *rows, struct rpc_place *p, struct buf *out);

/* Appends rows that were not measured, which saves a pass for a small response. Returns 1, without
 * having decompressed a row, if the rows are too many, too long or possibly uncached; the caller
 * must then discard the partial output and measure. */
int rpc__rows_try(const struct rpc_rows *rows, struct rpc_place *p, struct buf *out);

/* The buffer that a source of response bytes (grpc_source) fills in one pull. */
struct rpc_frame {
    uint8_t *data;
    size_t len, cap;
};

/* Copies `from`, starting at offset `*at`, into the frame as far as there is space, and advances
 * `*at`. Returns true if the end of `from` was reached. */
bool rpc__frame_take(struct rpc_frame *f, struct bytes from, size_t *at);

/* Converts the result `rc` of filling `f` into the result of a source's pull(): the frame's length
 * or an error. E_AGAIN is returned only for an empty frame. */
int rpc__frame_pulled(const struct rpc_frame *f, int rc);

/* Copies rows into `f` until no row is left or the frame is full. The caller may suspend the view
 * afterwards. */
int rpc__rows_pull(const struct rpc_rows *rows, struct rpc_place *p, struct rpc_frame *f);

#endif
