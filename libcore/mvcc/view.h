/* Reading: views pinned at a revision, ranges over the index, rows, and the history of changes.
 *
 * A view is opened in one order (doc/dev/design.md, "A range"): pin,
 * test against the compacted revision under the index lock,
 * take the pair of runs, and only then begin the backend's read transaction (when the first row that is not in a run is
 * wanted). A view and what hangs on it belong to one thread at a time; it may be handed over. */
#ifndef MVCC_VIEW_H
#define MVCC_VIEW_H

#include "base/buf.h"
#include "base/map.h"
#include "mvcc/mvcc.h"

struct mvcc_pair;
struct mvcc_pin;
struct mvcc_values;

/* In the caller's storage. Fields are read through the functions below. */
struct mvcc_view {
    struct mvcc *m;
    struct mvcc_pin *pin;
    int64_t pin_rev;
    int64_t rev;       /* what it reads */
    int64_t current;   /* published when it was opened: for the header */
    int64_t compacted; /* at the same moment */
    struct mvcc_pair *pair;
    struct backend_read *read; /* NULL until needed, and while suspended */
    bool suspended;
    bool of_entry; /* opened by the apply actor, which never waits for readers */
};

/* Opens a view at `rev`; <= 0 is the current revision. Any thread. Errors: E_COMPACTED, E_FUTURE_REV, E_NOMEM. */
int mvcc_view_open(struct mvcc *m, int64_t rev, struct mvcc_view *out);

/* The same for `rev` > 0, which may be below the compacted revision as long as that compaction has
 * not begun to remove rows. It is for events that were due to a watcher before the compaction. */
int mvcc_view_open_kept(struct mvcc *m, int64_t rev, struct mvcc_view *out);

/* A kept view on the store of `base`, even if that has been replaced. `rev` is positive and at most
 * `base->current`. Any thread. Errors: E_COMPACTED, E_NOMEM. */
int mvcc_view_open_beside(const struct mvcc_view *base, int64_t rev, struct mvcc_view *out);

/* A kept view for the changes from `from` up to the current revision. Errors: as above. */
int mvcc_view_open_history(struct mvcc *m, int64_t from, struct mvcc_view *out);

/* Inside an entry, apply actor: sees the entry's own changes so far when `rev` <= 0, else the state at `rev`. Its rows stay readable
 * after the seal and on other threads, so a reply can carry it. Errors: as above (current = before the entry). */
int mvcc_view_open_entry(struct mvcc *m, int64_t rev, struct mvcc_view *out);

void mvcc_view_close(struct mvcc_view *v);

/* Between two slices, and whenever else others have their turn: gives the backend's read
 * transaction back, of which there are far fewer than requests; the next row takes another. Spans
 * from mvcc_view_kv() are no longer valid. NULL is allowed. */
void mvcc_view_rest(struct mvcc_view *v);

/* Returns true if the view, which may be NULL, holds no read transaction. */
static inline bool mvcc_view_rests(const struct mvcc_view *v)
{
    return v == NULL || v->read == NULL;
}

/* Returns true if the view has its pin and its runs, without which it must keep no read transaction
 * across a pause: that lacks the rows of runs that are retired later. */
static inline bool mvcc_view_is_whole(const struct mvcc_view *v)
{
    return v->pin != NULL && v->pair != NULL;
}

/* Across a wait: ends the backend's read transaction and lets the runs go; the pin stays. Spans from mvcc_view_kv() are no longer valid.
 * Errors of resume: E_INTR a compaction has waited for READ_PIN_MAX_MS and broken the pin, so the
 * response is to be reset. */
void mvcc_view_suspend(struct mvcc_view *v);
int mvcc_view_resume(struct mvcc_view *v);

/* The stored KeyValue of a row; valid until the next row is read, and until rest, suspend or close.
 * Errors: E_INTR as above;
 * E_CORRUPT the row is damaged or missing; those of the backend. */
int mvcc_view_kv(struct mvcc_view *v, const struct mvcc_row *row, struct bytes *kv,
                 struct errmsg *em);

/* The same without decompression, for callers that need the length or any field but the value. If
 * `in_place`, the span is valid until rest, suspend or close. */
int mvcc_view_brief(struct mvcc_view *v, const struct mvcc_row *row, enum backend_need need,
                    struct backend_brief *out, struct errmsg *em);

/* The same for some bytes from `offset` on, as backend_get_part(). `*part` may be kept while the
 * view is suspended, but its `bytes` are then no longer valid. */
int mvcc_view_part(struct mvcc_view *v, const struct mvcc_row *row, size_t offset,
                   struct backend_part *part, struct errmsg *em);

/* Reads a row's lease without decompression. Errors: as mvcc_view_kv(). */
int mvcc_view_lease(struct mvcc_view *v, const struct mvcc_row *row, int64_t *out,
                    struct errmsg *em);

/* A value, as far as a comparison needs it. The caller sets the first two fields. */
struct mvcc_value {
    struct bytes like;
    size_t beyond;
    size_t common;      /* the length of the beginning that it shares with `like` */
    struct bytes start; /* all of it, or at least `beyond` bytes more than `common` */
};

/* Spans and errors: as mvcc_view_kv(). */
int mvcc_view_value(struct mvcc_view *v, const struct mvcc_row *row, struct mvcc_value *value,
                    struct errmsg *em);

/* Between these two, mvcc_view_key() may be called. They take and release the index lock, so
 * the caller is brief and does nothing else with the store. Errors: E_INTR, without the lock. */
int mvcc_view_lock_keys(struct mvcc_view *v);
void mvcc_view_unlock_keys(struct mvcc_view *v);

/* Gives the key of a range's row, valid until the next is read or the lock is released. If the
 * index was repacked since the walk, this reads the row, and releases the lock meanwhile.
 * Errors: as mvcc_view_kv(), with the lock held. */
int mvcc_view_key(struct mvcc_view *v, const struct mvcc_row *row, struct bytes *key);

/* Reads the stored bytes of rows only to bring them into the page cache, until they pass
 * `bytes_max`. Returns how many it has dealt with. Rows may be gone, and errors are left to the
 * real read. The disk gets requests for `ahead` further rows meanwhile. Any thread. */
size_t mvcc_fetch_rows(struct mvcc *m, const struct mvcc_row *rows, size_t count, size_t bytes_max,
                       size_t ahead);

/* Returns false if reading the row would wait for the disk. It costs a few system calls. Errors are
 * left to the real read. */
bool mvcc_view_is_cached(struct mvcc_view *v, const struct mvcc_row *row);

/* Splits a KeyValue for keys_only: `*head` is all before the value, `*lease` the field behind it (may be empty).
 * Errors: E_CORRUPT. */
int mvcc_kv_strip(struct bytes kv, struct bytes *head, struct bytes *lease);

/* --- ranges: server-behaviour.md 2 --- */

enum mvcc_sort_order { MVCC_SORT_NONE, MVCC_SORT_ASCEND, MVCC_SORT_DESCEND };
enum mvcc_sort_target {
    MVCC_SORT_KEY,
    MVCC_SORT_VERSION,
    MVCC_SORT_CREATE,
    MVCC_SORT_MOD,
    MVCC_SORT_VALUE
};

struct mvcc_range_opts {
    struct bytes key; /* borrowed until deinit, as is end */
    struct bytes end; /* empty: one key; one zero byte: all keys >= key */
    int64_t limit;    /* <= 0: none */
    enum mvcc_sort_order order;
    enum mvcc_sort_target target;
    int64_t mod_min, mod_max, create_min, create_max; /* inclusive; 0: off */
    bool count_only;                                  /* no rows, only the count */
    bool
        no_count; /* stop behind the limit: count is then that of the keys seen (for RangeStream) */
    size_t
        window; /* > 0: rows in order of keys are not kept all, see mvcc_range_ready(); at least MVCC_SLICE_KEYS */
};

enum mvcc_range_state {
    MVCC_RANGE_WALK,
    MVCC_RANGE_WALKED,
    MVCC_RANGE_VALUES,
    MVCC_RANGE_SORT,
    MVCC_RANGE_DONE
};

/* In the caller's storage. After the end: rows by mvcc_range_row(), `row_count`, `count`, `more`. */
struct mvcc_range {
    struct mvcc_view *v;
    struct mvcc_range_opts o;
    size_t row_count; /* after filter and limit */
    uint64_t count;   /* keys in the range, whatever limit and filters say */
    bool more;        /* the limit cut rows off */
    enum mvcc_range_state state;
    bool reversed;
    bool has_turn;    /* it counts among the sorts by value */
    bool thinning;    /* the present sort is one in the midst of the walk */
    bool windowed;    /* rows before `base` were let go */
    bool again;       /* the second walk */
    bool begun;       /* it has searched the bookmarks */
    uint64_t marked;  /* the count of a bookmark, while the keys after it are counted; else 0 */
    uint64_t counted; /* what `count` will be, if a bookmark has shown that; else 0 */
    size_t fetch_max; /* rows wanted from the walk; SIZE_MAX: all */
    size_t fetched;   /* rows so far */
    size_t base;      /* the first row that is kept */
    struct mvcc_row one;
    struct mvcc_row *rows;
    size_t row_cap;
    struct mvcc_values *values; /* of a sort by value */
    uint32_t *perm, *spare;     /* sorting: the order of rows, and room to merge */
    size_t perm_cap, width, at;
    size_t left, right; /* the next rows of the two pieces that are being merged */
    uint8_t *resume;    /* the key to go on with */
    size_t resume_len, resume_cap;
    bool resumed;
};

/* Borrows `v` until deinit. */
void mvcc_range_init(struct mvcc_range *r, struct mvcc_view *v, const struct mvcc_range_opts *o);

/* Looks at no more than `keys_max` keys or subtrees (MVCC_SLICE_KEYS is about 100 us), holding the index lock. In all it
 * looks at the rows that the answer needs; what is only counted costs O(log n), and a look at each key near those that
 * have changed since the view's revision. A later page of a list counts only the keys that it
 * skips. Returns 1 while there is
 * more to do, 0 at the end. Beyond VALUE_SORTS_MAX sorts by value, a step of another does nothing
 * until one has ended. In the states VALUES and SORT a step does not take the lock.
 * Errors: E_NOMEM; E_INTR; those of mvcc_view_kv(). */
int mvcc_range_step(struct mvcc_range *r, size_t keys_max, struct errmsg *em);
void mvcc_range_deinit(struct mvcc_range *r);

/* The i-th row of the answer, i < mvcc_range_ready() and not let go. */
const struct mvcc_row *mvcc_range_row(const struct mvcc_range *r, size_t i);

/* How many rows of the answer may be looked at. Without a window none before the end, then row_count. With one,
 * and the answer in ascending order of keys, the number grows from step to step and the next step may let go of
 * all that were ready: the caller looks at them in between. Other orders keep a row (56 bytes;
 * sorting takes 8 more, by value at least 52) for each key in the range; with a limit, for twice as
 * many as it and a thousand more. */
size_t mvcc_range_ready(const struct mvcc_range *r);

/* After the end: whether rows were let go. Then mvcc_range_again() goes back to the first row, and steps make the same rows
 * ready once more; `row_count`, `count` and `more` stay. The view may have been suspended meanwhile. */
bool mvcc_range_let_go(const struct mvcc_range *r);
void mvcc_range_again(struct mvcc_range *r);

#define MVCC_SLICE_KEYS 512

/* One key, without any allocation. Errors: E_NOTFOUND; E_INTR. */
int mvcc_view_get(struct mvcc_view *v, struct bytes key, struct mvcc_row *out);

/* --- history: every change of [from, to] in order, whichever of backend and runs has it --- */

struct mvcc_change {
    int64_t main;
    uint32_t sub;
    bool deletion;
    struct bytes kv; /* valid until the history moves or ends */
    /* Describes `kv`. That lacks its value if it is shorter than `brief.whole_bytes`. */
    struct backend_brief brief;
};

/* What a history gives of a row that it would have to decompress or put together. */
enum mvcc_history_mode {
    MVCC_HISTORY_WHOLE,
    MVCC_HISTORY_BRIEF,   /* all but the value, which mvcc_history_kv() adds */
    MVCC_HISTORY_VERIFIED /* the same, and the stored value has passed its checksums */
};

struct mvcc_history {
    struct mvcc_view *v;
    int64_t from, to;
    enum mvcc_history_mode mode; /* may be set before the first change is read */
    struct backend_cursor *cursor;
    const struct backend_brief *brief; /* of the cursor, or NULL */
    int stage;
    size_t at;
    bool positioned;
    int64_t last_main; /* of the latest row from the backend; before the first, `from` - 1 */
    uint32_t last_sub;
    /* After mvcc_history_narrow(): its rows; `at` is the next. A deletion has version 0. */
    bool narrow;
    struct mvcc_row *rows;
    size_t row_count, row_cap;
};

/* Borrows `v` until deinit; `to` is at most v->rev. */
void mvcc_history_init(struct mvcc_history *h, struct mvcc_view *v, int64_t from, int64_t to);
/* Before the first change is read: limits the history to the keys of a map that is not empty, if
 * the index finds them for less than a scan costs, and returns whether it has. The history then
 * reads as MVCC_HISTORY_BRIEF, and may have a lower `to`. It needs a view that pins a revision
 * before `from`, and at most MVCC_HISTORY_KEYS_MAX keys. */
bool mvcc_history_narrow(struct mvcc_history *h, const struct map_bytes *keys);
#define MVCC_HISTORY_KEYS_MAX 1024
/* Errors: E_NOTFOUND behind the last; E_INTR; E_CORRUPT; those of the backend. If the view pins a
 * revision up to `from`, and `from` is positive, no change is skipped: E_CORRUPT also if the store
 * has lost a row since it was loaded; E_COMPACTED if a compaction at `from` has removed one of that
 * revision: a put whose key a nested transaction has deleted again, or in a store of an older
 * release of upstream, a deletion. */
int mvcc_history_next(struct mvcc_history *h, struct mvcc_change *out, struct errmsg *em);
/* Writes the whole KeyValue of the latest change, whose `kv` is incomplete and now becomes invalid.
 * `to` has space for BACKEND_SLACK_BYTES more. Errors, which end the history: as mvcc_view_kv(). */
int mvcc_history_kv(struct mvcc_history *h, const struct mvcc_change *c, uint8_t *to,
                    struct errmsg *em);
/* Closes the cursor; call it before suspend, then init again from the next revision. */
void mvcc_history_deinit(struct mvcc_history *h);

#endif
