/* What the sources of mvcc share. Readers: see mvcc/mvcc.h first.
 *
 * Who guards what:
 *   tree, items, histories, pair, compacted, hashes   changed under the index lock (write), by the apply actor only, which
 *                                                     therefore reads them without it; all others read under the lock
 *   published, now_ms, run_bytes, key_count, pins     atomics
 *   rows of a run                                     appended by the apply actor, published by row_count
 *   the rest of struct mvcc                           apply actor only */
#ifndef MVCC_MVCC_INT_H
#define MVCC_MVCC_INT_H

#include <stdatomic.h>

#include "base/assert.h"
#include "base/buf.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/slabs.h"
#include "mvcc/compact.h"
#include "mvcc/mvcc.h"
#include "mvcc/mvcc_bookmark_int.h"
#include "mvcc/mvcc_index_int.h"
#include "mvcc/mvcc_run_int.h"
#include "mvcc/mvcc_stretch_int.h"
#include "mvcc/view.h"

/* --- pins (mvcc_pin.c) --- */

enum { PINS_PER_BLOCK = 64 };

struct mvcc_pin {
    _Atomic int64_t value; /* PIN_FREE, PIN_CLAIMED, PIN_BROKEN, or the revision + PIN_BIAS */
};

struct mvcc_pin_block {
    struct mvcc_pin pins[PINS_PER_BLOCK];
    struct mvcc_pin_block *_Atomic next;
};

/* Registers `rev`. NULL without memory. Any thread. */
struct mvcc_pin *mvcc__pin_take(struct mvcc *m, int64_t rev);
void mvcc__pin_move(struct mvcc_pin *p, int64_t rev);
void mvcc__pin_drop(struct mvcc_pin *p);
bool mvcc__pin_broken(const struct mvcc_pin *p);
/* Returns true if a pin is below `rev`. Breaks those instead if the compaction, which has waited
 * since `since_ms`, is overdue. */
bool mvcc__pins_below(struct mvcc *m, int64_t rev, int64_t since_ms);
/* Returns true if any pin is taken, broken ones included. */
bool mvcc__pins_taken(struct mvcc *m);
void mvcc__pins_free(struct mvcc *m);

/* --- the store --- */

struct mvcc_load;

enum { MARKS_MAX = 16 };

/* A compaction that was asked for and has not begun. */
struct mvcc_mark {
    int64_t rev;
    int64_t prev;  /* the compact revision before */
    uint64_t seq;  /* of the run with the mark: to be durable first */
    bool remember; /* its hash: it is neither resumed nor merged with another */
    int64_t sealed_ms;
};

/* What mvcc/digest.h is made of. */
struct mvcc_sums {
    uint64_t live, changes;
    struct mvcc_block {
        int64_t first; /* revision; ascending, and above the compacted one */
        uint64_t sum;
    } * blocks;
    size_t count, cap;
};

/* See mvcc_repack.c. */
struct mvcc_repack {
    uint8_t *key; /* the first of the next leaf */
    size_t key_len, key_cap;
    bool moving;
};

struct mvcc {
    const struct alloc *alloc;
    struct rwlock lock;
    const struct backend *backend;
    const struct log *log;
    size_t run_bytes_max;
    size_t portion_rows; /* 0: as many as fit */
    _Atomic uint64_t
        live_count; /* keys that are not deleted now, those of the entry in progress included */
    _Atomic int64_t published;
    _Atomic int64_t compacted;
    _Atomic int64_t now_ms;
    _Atomic size_t run_bytes;
    atomic_uint value_sorts; /* in flight */
    struct mvcc_tree tree;
    uint32_t moves; /* how often items were moved; under the index lock */
    struct mvcc_pair *pair;
    struct mvcc_pair *next_pair; /* for the retirement, so that it cannot fail */
    struct mvcc_pin_block pins;
    struct mvcc_load *load;         /* while loading */
    struct mvcc *_Atomic successor; /* set under the index lock; see mvcc/replace.h */

    /* the entry in progress */
    bool in_entry;
    bool has_mark;
    int64_t main; /* what its changes get */
    uint32_t sub; /* what the next one gets; 0: nothing changed yet */
    int64_t mark_rev;
    bool puts_share;           /* see mvcc_puts_begin() */
    uint32_t puts_held;        /* under the present hold of the index lock; 0: it is not held */
    struct backend_read *read; /* of mvcc_write_kv(); NULL until needed */

    uint64_t index, term; /* of the last seal */
    uint64_t durable_seq; /* of the last retired run */
    struct mvcc_sums sums;

    /* From this revision on, the store had no gap in its history when it was loaded. Earlier gaps
     * come from a compaction, a rescue or a restore. Constant after the load. */
    int64_t gapless_from;
    int64_t begun; /* the last compaction that may have removed rows; under the index lock */
    _Atomic int64_t finished; /* the last compaction that is done; -1 */
    struct mvcc_mark marks[MARKS_MAX];
    uint32_t mark_count;
    struct mvcc_compact *job;
    struct mvcc_repack repack;
    struct slabs slabs; /* the memory of the tree */
    bool compaction_reads_all;
    struct mvcc_stretches stretches;                  /* of the last job; the next one takes them */
    struct mvcc_hash_answer hashes[MVCC_HASHES_KEPT]; /* newest first */
    uint32_t hash_count;
    struct mvcc_bookmarks bookmarks;
};

/* Returns the store that has replaced `m`, or `m` itself. */
static inline struct mvcc *mvcc__newest(const struct mvcc *m)
{
    for (;;) {
        struct mvcc *next = atomic_load(&m->successor);
        if (next == NULL) return (struct mvcc *)(uintptr_t)m;
        m = next;
    }
}

static inline void mvcc__read_lock(struct mvcc *m)
{
    m->lock.read(m->lock.arg);
}

static inline void mvcc__read_unlock(struct mvcc *m)
{
    m->lock.read_done(m->lock.arg);
}

static inline void mvcc__write_lock(struct mvcc *m)
{
    m->lock.write(m->lock.arg);
}

static inline void mvcc__write_unlock(struct mvcc *m)
{
    m->lock.write_done(m->lock.arg);
}

/* The range rules shared by ranges and deletes. */
struct mvcc_bounds {
    struct bytes key;
    struct bytes end;
    bool one;     /* just `key` */
    bool to_last; /* no end */
};
struct mvcc_bounds mvcc__bounds(struct bytes key, struct bytes end);
static inline bool mvcc__beyond(const struct mvcc_bounds *b, struct bytes key)
{
    if (b->one) return !bytes_eq(b->key, key);
    return !b->to_last && bytes_cmp(key, b->end) >= 0;
}

/* The row from a read transaction. Errors: E_INTR only a newer transaction has it; E_CORRUPT that
 * lacks it too; of the backend. */
int mvcc__backend_kv(const struct backend *b, struct backend_read *r, const struct mvcc_row *row,
                     struct bytes *kv, struct errmsg *em);
int mvcc__backend_brief(const struct backend *b, struct backend_read *r, const struct mvcc_row *row,
                        enum backend_need need, struct backend_brief *out, struct errmsg *em);
/* As mvcc_view_kv(), for the tombstone at the row's revision. */
int mvcc__view_deletion(struct mvcc_view *v, const struct mvcc_row *row, struct bytes *kv,
                        struct errmsg *em);
/* Begins the view's read transaction if there is none. Errors: E_INTR the pin is broken; of the backend. */
int mvcc__view_begin_read(struct mvcc_view *v, struct errmsg *em);
/* Returns whether `row` is the next after `last` in a history without gaps. */
static inline bool mvcc__rev_follows(struct mvcc_rev last, struct mvcc_rev row)
{
    if (row.main == last.main) return row.sub == last.sub + 1;
    return row.sub == 0 && row.main - 1 == last.main;
}
/* mvcc_history_next() for a history that has been narrowed. */
int mvcc__history_next_listed(struct mvcc_history *h, struct mvcc_change *out, struct errmsg *em);
/* Opens a view for HashKV; 0 or below is the current revision. Errors: as mvcc_hash_open(). */
int mvcc__view_open_hash(struct mvcc *m, int64_t rev, struct mvcc_view *out);

/* --- batches of rows, for hashes and the lister (mvcc_hash.c) --- */

enum { MVCC_BATCH_ROWS = 64, MVCC_BATCH_BYTES = 256 * 1024 };

struct mvcc_batch_row {
    struct mvcc_rev rev;
    bool tomb;
    bool kept;     /* set by the look-up: the newest of its key, no deletion */
    bool copied;   /* the KeyValue is at `kv_at`; otherwise `kv_crc` stands for it */
    bool is_short; /* and uncompressed */
    uint32_t kv_crc;
    size_t stored_bytes;
    size_t key_at, key_bytes, kv_at, kv_bytes; /* places in the batch's `bytes` */
};

/* Rows with copies of what is needed of them, since a cursor's spans end when it moves. */
struct mvcc_batch {
    size_t count;
    struct buf bytes;
    struct mvcc_batch_row rows[MVCC_BATCH_ROWS];
};

void mvcc__batch_init(struct mvcc_batch *b, const struct alloc *alloc);
void mvcc__batch_deinit(struct mvcc_batch *b);
void mvcc__batch_reset(struct mvcc_batch *b);
/* True while it has fewer than `rows_max` rows, and not too many bytes. */
static inline bool mvcc__batch_takes(const struct mvcc_batch *b, size_t rows_max)
{
    return b->count < rows_max && b->bytes.len < MVCC_BATCH_BYTES;
}
/* Errors: E_NOTFOUND the row is above `rev_max` (not added); E_CORRUPT; E_NOMEM. */
int mvcc__batch_add(struct mvcc_batch *b, struct bytes k, const struct backend_brief *v,
                    int64_t rev_max, struct errmsg *em);
/* Sets `kept` of the rows at or below `below`, as seen at `rev`, in one hold of the lock. */
void mvcc__batch_look_up(struct mvcc *m, struct mvcc_batch *b, int64_t rev, int64_t below);
/* Continues the hash with a row that is not above the hashed revision. */
uint32_t mvcc__hash_row(uint32_t crc, const struct mvcc_batch *b, size_t i, int64_t compact_rev,
                        bool kept);
/* Looks on for a member of the keep set; `known` when settled. Errors: E_NOMEM. */
int mvcc__keep_scan(struct mvcc *m, struct mvcc_keep *k, size_t keys_max);

/* --- the values of a sort by value (mvcc_values.c) --- */

/* Gives the state for sorting `count` rows, or NULL. Borrows `v` and `rows`. */
struct mvcc_values *mvcc__values_new(struct mvcc_view *v, const struct mvcc_row *rows, size_t count,
                                     bool descends);
void mvcc__values_free(struct mvcc_values *s); /* NULL is allowed */

enum { VALUES_SORTED, VALUES_MORE, VALUES_TO_SORT };
/* Does about `rows_max` rows' worth of work on the rows in the order `perm`. After VALUES_TO_SORT
 * the caller sorts `perm`, stably and by mvcc__values_cmp(), and calls again.
 * Errors: as mvcc_view_kv(); the step can be repeated. */
int mvcc__values_step(struct mvcc_values *s, const uint32_t *perm, size_t rows_max,
                      struct errmsg *em);
int mvcc__values_cmp(const struct mvcc_values *s, size_t x, size_t y);

/* --- repacking the index, as the last part of a compaction (mvcc_repack.c); apply actor --- */

/* Decides whether the pruned index is worth it. */
void mvcc__repack_begin(struct mvcc *m);
/* Works on about `keys_max` keys; true while there is more. Without memory it moves less. */
bool mvcc__repack_step(struct mvcc *m, size_t keys_max);
/* Ends it, at any stage. */
void mvcc__repack_end(struct mvcc *m);

/* --- the digest (mvcc_digest.c) --- */

/* Makes room for one mvcc__sums_add(). Errors: E_NOMEM. */
int mvcc__sums_reserve(struct mvcc *m);
/* Counts the next row, which belongs to `it` and whose KeyValue has the CRC-32C `crc`. */
void mvcc__sums_add(struct mvcc *m, struct mvcc_item *it, int64_t main, uint32_t crc, bool tomb);
/* Follows a new compacted revision. */
void mvcc__sums_compact(struct mvcc *m);
void mvcc__sums_free(struct mvcc *m);

/* Frees what is left of a load. */
void mvcc__load_free(struct mvcc *m);
/* Makes room for `n` bytes in a key buffer. Errors: E_NOMEM. */
int mvcc__key_copy(const struct alloc *a, struct bytes key, uint8_t **data, size_t *len,
                   size_t *cap);

#endif
