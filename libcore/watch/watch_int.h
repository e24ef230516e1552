/* Inside of watch. */
#ifndef WATCH_WATCH_INT_H
#define WATCH_WATCH_INT_H

#include "base/assert.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/map.h"
#include "mvcc/replace.h"
#include "watch/response_int.h"
#include "watch/watch.h"

enum {
    /* A slice of history: large enough that a small history is one response, as upstream's, and a multiple of the
     * revisions of a response, so that a longer one is cut where upstream cuts it. */
    WATCH_SLICE_EVENTS = 8000,
    WATCH_SLICE_BYTES = 1024 * 1024,
    /* The first slice for a watcher with `fragment`, which expects a large history in one piece. */
    WATCH_FRAGMENTS_SLICE_BYTES = 8 * 1024 * 1024,
    /* The slice of a stream's own sweep: about what the stream takes at once. */
    WATCH_OWN_SLICE_BYTES = 256 * 1024,
    /* Of the previous values in a response, which a slice does not count. */
    WATCH_PREV_BYTES = 1024 * 1024,
    /* Watchers that start more revisions back than this, and how many of them do not wait. */
    WATCH_FAR_REVISIONS = 64,
    WATCH_FAR_BURST = 2,
    /* Rows, and bytes of them, read in one step: about 100 us. */
    WATCH_STEP_ROWS = 512,
    WATCH_STEP_BYTES = 256 * 1024,
    /* Previous values read in one step. They lie apart, and each may wait for the disk. */
    WATCH_STEP_PREV_ROWS = 32,
    /* Of one revision, for all live watchers; the others move to lanes. */
    WATCH_LIVE_PREV_ROWS = 256,
    /* Rows that the index has listed. They lie apart, and each may wait for the disk. */
    WATCH_STEP_LISTED_ROWS = 16,
    /* Asking the index costs a lookup for each key, so a refusal holds for so many revisions. */
    WATCH_SCAN_REVISIONS_PER_KEY = 8,
    /* Live watchers met by an event in one step, and events looked at; of a sweep, whose watchers gather a response over the whole
     * slice, it may be more. */
    WATCH_STEP_HITS = 4096,
    WATCH_STEP_EVENTS = 1024,
    WATCH_SWEEP_HITS = 32768,
    /* Watchers that change their group in one step. */
    WATCH_STEP_WATCHERS = 512,
    /* Revisions in a response from history, as upstream. */
    WATCH_RESPONSE_REVISIONS = 1000,
    /* A watcher that is this far ahead of a sweep rather waits for one of its own. */
    WATCH_SWEEP_AHEAD_MAX = 10000,
    /* Steps for which a sweep may read previous values before others have a turn. */
    WATCH_TURN_PREV_STEPS = 16,
    /* A stream may keep a batch alive that is so many times as large as its own part. */
    WATCH_SHARE_PART = 8,
    /* Of an array that is kept for the next step. */
    WATCH_KEPT_BYTES = 64 * 1024,
    WATCH_RING_BATCHES = 1024
};

/* --- watch_index.c: who watches a key ------------------------------------------------------------ */

struct watch_index {
    struct map_bytes keys;      /* single keys: to the first of a chain */
    struct watch_watcher *root; /* ranges: a treap by (key, end), each node the first of a chain */
    uint64_t draws;
};

void watch__index_init(struct watch_index *ix, const struct alloc *alloc, uint64_t seed);
void watch__index_deinit(struct watch_index *ix);
/* Errors: E_NOMEM; never after a reserve. */
int watch__index_add(struct watch_index *ix, struct watch_watcher *w);
int watch__index_reserve(struct watch_index *ix, size_t more);
/* Replaces a table that is mostly empty, if there is memory. Room for `more` keys stays. */
void watch__index_shrink(struct watch_index *ix, size_t more);
void watch__index_remove(struct watch_index *ix, struct watch_watcher *w);

/* Walks the first of each chain that covers `key`; NULL at the end. The index must not change meanwhile. */
struct watch__cover {
    struct bytes key;
    struct watch_watcher *at;
};
struct watch_watcher *watch__cover_first(const struct watch_index *ix, struct bytes key,
                                         struct watch__cover *c);
struct watch_watcher *watch__cover_next(const struct watch_index *ix, struct watch__cover *c);

/* --- batch.c ----------------------------------------------------------------------------------- */

/* An empty batch with one reference; NULL without memory. */
struct watch_batch *watch__batch_new(const struct alloc *alloc, int64_t from, int64_t to);
/* Appends the events of `b` from revision `from` on; `out` is not shared yet and ends before it. Errors: E_NOMEM (`out` is then good
 * only to be dropped). With `only`, it leaves out the keys that have no watcher there. */
int watch__batch_append(struct watch_batch *out, const struct watch_batch *b, int64_t from,
                        const struct watch_index *only);
/* Returns the memory for the batch's last revision if that ends with a deletion, else 0. */
size_t watch__batch_deletion_bytes(const struct watch_batch *b);
/* Ends a batch that is not shared yet before the revision of its last event. Returns false, and
 * changes nothing, if no event would be left. */
bool watch__batch_cut(struct watch_batch *b);
/* Opens the group's builder on the events of its single keys alone, from its position to `to`.
 * Returns false, and leaves it closed, if that is not possible or a scan costs less. */
bool watch__builder_open_keys(const struct watch_shard *s, struct watch_group *g, int64_t to);

/* --- groups --------------------------------------------------------------------------------------- */

/* Watchers that are given the same events at the same time. */
struct watch_group {
    struct watch_index index;
    struct list watchers;
    struct list link; /* in the shard's sweeps; while asleep with a slice, in its sleepers */
    size_t count;
    int64_t pos; /* the next revision to be given; all below were */
    bool live;   /* the live group or one of its lanes: pinned, and given revision by revision */
    int64_t end; /* of a lane: its last revision */
    enum watch_reader reader;
    struct watch_batch *batch; /* being given; NULL: none */
    size_t at;                 /* its next event */
    struct watch_builder builder;
    int64_t whole_until; /* slices that begin at or below it are not sifted */
    int64_t scans_until; /* slices that begin below it do not ask the key index */
    size_t last_bytes;   /* of its previous slice */

    struct watch_large *large[WATCH_LARGE_KINDS]; /* that it makes, awaits or gives; or NULL */
    size_t spare_bytes; /* of unneeded events that it may still read for others */

    /* While a portion of the batch is given: what each touched watcher gets. */
    struct list touched;
    struct watch__hit *hits;
    size_t hit_count, hit_cap;
    size_t prev_rows;              /* previous values that have been read for them */
    size_t lanes_opened;           /* for some of them */
    bool response_full;            /* a watcher has gathered WATCH_RESPONSE_REVISIONS */
    bool deferred;                 /* another group is making that response */
    struct watch_paired with_prev; /* one response of `with_prev_of`, for the next watcher */
    struct watch__hit with_prev_of;
    struct watch_choice with_prev_choice;
    struct watch__pairing pairing;
    struct watch__prev_view prev_view;

    /* Of a sweep. */
    struct watch_stream *stream; /* of all its watchers; NULL: they have several */
    bool prev_kv, heavy;         /* likewise */
    bool own;   /* it is among that stream's sweeps, and not among the shared ones */
    bool begun; /* it has opened a slice since it was placed */
    bool asleep;
    int64_t awaited; /* it begins when the live group has passed this revision */
    size_t sleeping_bytes;
    size_t prev_steps; /* in this turn */
};

struct watch_shard {
    struct watch_opts opts;
    const struct alloc *alloc;
    struct mvcc *mvcc;
    struct watch_group live;
    struct watch__lanes lanes;
    struct list sweeps;            /* all that are awake */
    struct watch_sweeps shared[3]; /* without `prev_kv`, with it, and for heavy watchers */
    struct list sleepers;          /* the longest first */
    struct list kept;              /* see watch/kept.h; the oldest first */
    size_t sleeping_bytes, kept_bytes;
    struct list arrivals; /* watchers that wait for watch_shard_admit() */
    size_t far_count;     /* watchers that did not, since the last call */
    struct list pending;  /* to be given to a sweep */
    struct list waiting;  /* none of the sweeps is for them; tried again when one has ended */
    struct list asking;   /* streams with an open progress request */
    struct heap future;
    int64_t published;
    /* The last revision within which the live group has stopped. Some watchers may have got it, so
     * a progress notice with an earlier one would take their clients back. */
    int64_t begun_rev;
    struct mvcc_hold hold; /* at the position, while there are watchers */
    size_t watcher_count, behind_count;
    bool held;       /* see watch_shard_hold() */
    bool starved;    /* memory was short in this step */
    bool lanes_turn; /* else that of the sweeps */
    uint32_t turn;

    struct {
        struct watch_batch *batches[WATCH_RING_BATCHES];
        size_t first, count;
        size_t bytes;
        int64_t trimmed_at[WATCH_RING_TRIMS]; /* its end at the last trims, oldest first */
    } ring;                                   /* contiguous revisions */

    /* The response that is being made. */
    struct watch_piece *pieces;
    size_t piece_count, piece_cap;
    size_t event_count;

    struct {
        size_t rows, bytes;            /* that the group has read in this step */
        size_t allowed[WATCH_READERS]; /* see watch_shard_allow_prev() */
        bool held[WATCH_READERS];
    } prev;
};

static inline bool watch__is_lane(const struct watch_group *g)
{
    return g->reader >= WATCH_READER_LANE;
}

/* Returns whether the group waits for previous values that are being fetched. */
static inline bool watch__is_held(const struct watch_shard *s, const struct watch_group *g)
{
    return s->prev.held[g->reader] && g->pairing.watcher != NULL;
}

/* --- watch_group.c ----------------------------------------------------------------------------------- */

void watch__group_init(struct watch_group *g, const struct watch_shard *s, bool live);
void watch__group_deinit(const struct watch_shard *s, struct watch_group *g);
void watch__group_forget_prev(struct watch_group *g);
void watch__group_free_hits(const struct watch_shard *s, struct watch_group *g);
/* Lets go of what is being read or given; the group goes on at its position. */
void watch__group_drop_slice(struct watch_group *g);
/* Returns the first revision that a watcher gets if it joins the group now. That is the group's
 * position, or the next revision while the group has paused within one. */
int64_t watch__group_from(const struct watch_group *g);
/* The same for the live group. */
int64_t watch__live_from(const struct watch_shard *s);
/* Takes a reference to `b`, which has the group's position, as the batch to give. */
void watch__take_batch(struct watch_group *g, struct watch_batch *b);
int watch__group_add(struct watch_group *g, struct watch_watcher *w);
/* Takes a watcher out of its group; it is then in no list. */
void watch__group_drop(struct watch_watcher *w);
/* The same for one that has gathered events, which it gets once `queue` has been placed. */
void watch__requeue(struct watch_watcher *w, struct list *queue);
/* Counts a watcher as behind, or no more. */
void watch__set_place(struct watch_watcher *w, enum watch_place place);
void watch__uncount(struct watch_stream *st); /* with its last watcher, progress requests lapse */
/* Takes it out of its group and lets it wait for room or for a sweep, or ends it, as leave_rc says. */
void watch__leave(struct watch_watcher *w);

/* The batch that has `rev`, or NULL. */
struct watch_batch *watch__ring_find(const struct watch_shard *s, int64_t rev);
/* Gives a reference to a batch with everything from `rev` on, up to `until` as far as one slice and the ring go: one of the ring's,
 * or several of them joined, with `only` as for watch__batch_append().
 * NULL when the ring does not have `rev`. */
struct watch_batch *watch__ring_take(const struct watch_shard *s, int64_t rev, int64_t until,
                                     size_t bytes_max, const struct watch_index *only);
void watch__ring_put(struct watch_shard *s, struct watch_batch *b);
void watch__ring_clear(struct watch_shard *s);

/* watch_pause.c: asserts what the group may hold between two steps. */
void watch__assert_paused(const struct watch_group *g);

/* --- watch_give.c -------------------------------------------------------------------------------------- */

/* Gives events of g->batch up to revision `until`, as much as one step may; 1 while there are more. */
int watch__give(struct watch_shard *s, struct watch_group *g, int64_t until);

/* --- watch_sweep.c --------------------------------------------------------------------------------------- */

/* One step of a group towards `until` (inclusive); 1 while there is more. */
int watch__advance(struct watch_shard *s, struct watch_group *g, int64_t until);
/* One step of the next sweep in turn. */
void watch__sweep_step(struct watch_shard *s);
/* One step of the next lane in turn. Returns false if none is ready. */
bool watch__lane_step(struct watch_shard *s);
/* Tells a watcher of the compaction, at `w->next` or later, when its stream takes it. */
void watch__tell_overtaken(struct watch_watcher *w);

/* --- watch_place.c --- */

/* Gives pending watchers to sweeps. */
void watch__place_pending(struct watch_shard *s);
/* Frees a sweep or a lane that has no watchers. */
void watch__sweep_free(struct watch_shard *s, struct watch_group *g);
/* Returns whether the group can wait for a full stream: it has no watcher of another one. */
bool watch__may_sleep(const struct watch_group *g);
/* Makes it that stream's own, and stops it until watch__wake_sweeps(). */
void watch__sleep(struct watch_shard *s, struct watch_group *g);
void watch__wake_sweeps(struct watch_stream *st);

/* --- large.c --- */

enum watch_role { WATCH_ALONE, WATCH_MAKES, WATCH_WAITS, WATCH_TAKES, WATCH_READS_PART };

bool watch__is_large(const struct watch_shard *s, size_t deletion_bytes);
/* Puts the entry for `key` into the group's `large`, unless it is alone. Fills in the store. */
enum watch_role watch__large_join(const struct watch_shard *s, struct watch_group *g,
                                  struct watch_large_key key);
/* Gives a reference to the batch, for a group whose role is WATCH_TAKES. */
struct watch_batch *watch__large_take(const struct watch_shard *s, const struct watch_group *g);
/* If the group is the maker, publishes its `batch`, or its `with_prev`, which may be empty. */
void watch__large_offer(const struct watch_shard *s, struct watch_group *g,
                        enum watch_large_kind kind);
/* If the group is the maker, leaves the work to one of those that wait. */
void watch__large_resign(const struct watch_group *g, enum watch_large_kind kind);
/* Counts what the group has read. Returns false if it must give up its own part. */
bool watch__large_charge(const struct watch_group *g, size_t bytes);
/* Gives up the group's entries. One of those that wait then makes what is unfinished. */
void watch__large_leave(const struct watch_shard *s, struct watch_group *g);
/* Frees the results that nobody uses. */
void watch__large_collect(const struct watch_shard *s);
/* Returns whether the group has no slice, and another one is making what it needs. */
bool watch__waits(const struct watch_group *g);
/* Returns whether the group reads or awaits the previous values of a large deletion. */
bool watch__pairs_large(const struct watch_group *g);

#endif
