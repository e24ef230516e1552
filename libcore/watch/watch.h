/* Which watcher gets which events: one shard for the watchers of one io thread.
 *
 * The shard has a position p: every watcher that is up to date ("live") was given all events <= p. It lags the published
 * revision q, which watch_shard_publish() tells, by what watch_shard_step() still has to do. The others stand in sweeps: a
 * sweep reads history slice by slice, from the oldest revision that one of its watchers wants, until it meets p, where
 * they become live. So a hundred thousand watchers that start in the past cost one reading, not a hundred
 * thousand. What the ring of recent batches holds is not read again. A stream that takes no more parks its watchers
 * at their next revision until watch_stream_wake(): a slow watcher costs itself only.
 *
 * A sweep whose watchers all have single keys reads only those keys' rows, which the index lists.
 *
 * A stream that cannot take a whole slice gets sweeps of its own. Such a sweep sleeps with its
 * slice while the stream is full, so each row is read once, at the pace of the client. The sweeps
 * of other streams can then take that slice too (watch/kept.h).
 *
 * A watcher whose previous values are slow to read continues in a lane, a group of its own, so that
 * the others need not wait for it (watch_lane.c). It counts as behind until it is live again.
 * Sweeps are also kept apart by how many previous values their watchers need (watch_place.c).
 *
 * The shard pins p and the lanes of live watchers, so a compaction removes nothing that they
 * have still to get, however late this thread runs. Only the others can be overtaken.
 *
 * Every watcher filters by its own next revision; that is what makes joining anywhere exact: no event is lost,
 * repeated or out of order, wherever it stands.
 *
 * Outputs go to the sink, from watch_shard_step() only; the sink must not call the shard from inside.
 * Thread: one; any other only where said. */
#ifndef WATCH_WATCH_H
#define WATCH_WATCH_H

#include "base/heap.h"
#include "base/list.h"
#include "watch/batch.h"
#include "watch/large.h"

struct watch_shard;
struct watch_group;
struct watch_watcher;

/* The shared sweeps, or a stream's own. There are several, so that watchers that are far behind do
 * not hold up those that are near. */
enum { WATCH_SWEEPS_MAX = 4 };
struct watch_sweeps {
    struct watch_group *at[WATCH_SWEEPS_MAX];
    size_t count;
};

/* In the caller's storage. All fields are the shard's. */
struct watch_stream {
    struct watch_shard *shard;
    struct list parked;         /* watchers that wait for room */
    struct list asking;         /* in the shard's list while a progress request is open */
    struct watch_sweeps own[2]; /* by `prev_kv` */
    bool crowded; /* several of its watchers were parked at once, and not all are live again */
    bool prev_kv_first;   /* the kind of sweeps that woke first last time */
    size_t watcher_count; /* without those that have ended */
    size_t behind_count;  /* not live */
    size_t future_count;  /* live, but they start after p + 1 */
    int64_t asked_rev;    /* published when progress was asked for last */
    uint32_t asked;       /* progress answers owed */
};

enum watch_place {
    WATCH_NEW,
    WATCH_PENDING,   /* to be given to a sweep */
    WATCH_SWEEP,     /* in a sweep, or in a lane */
    WATCH_LIVE,      /* up to date */
    WATCH_PARKED,    /* its stream takes no more */
    WATCH_OVERTAKEN, /* by a compaction, or failed: it gets no more events */
    WATCH_ENDED /* the sink has been told of the compaction; it no longer counts for its stream */
};

/* In the caller's storage; set the first part, then watch_add(). */
struct watch_watcher {
    struct bytes key; /* borrowed while it is added */
    struct bytes end; /* likewise; empty: one key; one zero byte: all keys >= key */
    int64_t start;    /* <= 0: from now */
    bool no_put, no_delete, prev_kv;
    bool fragment; /* the sink splits large responses */

    /* the shard's */
    bool leaving;
    bool heavy;    /* it has needed many previous values since it was last live */
    uint8_t place; /* enum watch_place */
    int leave_rc;  /* why it leaves its group: E_AGAIN, E_NOMEM, or what broke */
    int64_t next;  /* events below are not for it */
    struct watch_stream *stream;
    struct watch_group *group;
    struct list link;                            /* of the group, or of a list of those that wait */
    struct heap_item timer;                      /* among those that start in the future */
    struct watch_watcher *same_next, *same_prev; /* with the same key or range */
    struct watch_watcher *left, *right, *parent, *furthest; /* ranges: the tree */
    struct list touched;                                    /* in the group's list */
    uint32_t priority;
    uint32_t revs; /* revisions gathered now */
    int64_t rev_last;
    size_t hit_first, hit_last; /* + 1 */
};

/* One response: pieces in order. A span may lie in `shared` (then it lives as long as that), else it is borrowed. */
struct watch_piece {
    struct bytes bytes;
    struct rcbuf *shared;
};
struct watch_out {
    int64_t revision; /* for the header: with this response, the watcher has all up to it */
    int64_t last;     /* the revision of the last event */
    const struct watch_piece *pieces;
    size_t piece_count; /* each has whole events */
    size_t count;       /* of the events */
};

/* Walks the events of a response. It begins as {out->pieces, 0}. */
struct watch_cursor {
    const struct watch_piece *piece;
    size_t at;
};
/* Returns the next event, which must exist, as a part of its piece. */
struct watch_piece watch_cursor_next(struct watch_cursor *c);

struct watch_sink {
    void *arg;
    bool (*writable)(void *arg, struct watch_stream *st);
    /* These give 0; E_AGAIN (nothing was sent: come again when the stream is woken) or E_NOMEM (come again soon). */
    int (*events)(void *arg, struct watch_watcher *w, const struct watch_out *out);
    int (*overtaken)(void *arg, struct watch_watcher *w, int64_t compacted);
    int (*progress)(void *arg, struct watch_stream *st, int64_t rev);
    /* The store could not be read: the watcher gets nothing any more. */
    void (*failed)(void *arg, struct watch_watcher *w, int rc);
};

struct watch_opts {
    struct mvcc *mvcc;
    const struct alloc *alloc; /* usable from any thread; outlives the shard */
    struct watch_sink sink;
    size_t ring_bytes_max;     /* 0: WATCH_RING_BYTES_MAX */
    size_t sleeping_bytes_max; /* 0: WATCH_SLEEPING_BYTES_MAX */
    uint64_t seed;             /* of hash tables and trees; best an unknown one */
    size_t prev_rows_max;      /* previous values read in a step; 0: a few dozen */
    size_t live_prev_rows_max; /* of one revision outside of lanes; 0: a few hundred */
    bool gathers;              /* the caller will call watch_shard_admit() */

    /* Returns whether the thread has waited for the disk since the last call. It gets the sink's
     * `arg`. If it is set, the caller must answer watch_shard_wants_prev(). */
    bool (*has_waited)(void *arg);
    /* Returns whether the next previous value is likely enough to be uncached to test that before
     * it is read. It gets the same `arg`, and may be NULL. */
    bool (*is_cold)(void *arg);

    struct watch_large_set *large; /* outlives the shard; NULL: it shares nothing */
    size_t deletion_bytes_max;     /* of a deletion that it encodes for itself */
};

/* What the ring of recent batches may hold; one batch is kept in any case. */
#define WATCH_RING_BYTES_MAX (8 * 1024 * 1024)
/* A batch leaves the ring when it has seen so many calls of watch_shard_trim(), and one more. */
#define WATCH_RING_TRIMS 4
/* What kept slices and sleeping sweeps may hold beside the latest one. The oldest gives way. */
#define WATCH_SLEEPING_BYTES_MAX (8 * 1024 * 1024)

/* Gives a shard, freed with watch_shard_free(). Errors: E_NOMEM. */
int watch_shard_new(const struct watch_opts *opts, struct watch_shard **out);
/* All streams must be closed. NULL is allowed. */
void watch_shard_free(struct watch_shard *s);

/* Revisions up to `to` are published. `batch` (a reference is taken over) has the newest of them, or is NULL: then history has
 * them. Told in order; what is known already is ignored. */
void watch_shard_publish(struct watch_shard *s, int64_t to, struct watch_batch *batch);

/* Does a portion of the work; 1 while there is more to do, 0 when there is none until the next publication, wake or change.
 * Errors: E_NOMEM, or E_AGAIN if it only waits for another shard: call it again in a while. */
int watch_shard_step(struct watch_shard *s);

/* A client that reconnects resumes its watchers one after another, and one sweep for them all
 * costs less than one for each. So only a few that start far back begin at once, and the rest
 * together at the next watch_shard_admit(). Returns whether that call is needed; it should follow
 * within 100 ms. */
bool watch_shard_gathering(const struct watch_shard *s);
void watch_shard_admit(struct watch_shard *s);

/* Frees the batches that are no longer recent. To be called every few seconds, between steps. */
void watch_shard_trim(struct watch_shard *s);

/* What a sweep reads from the store in the next step. */
struct watch_reads {
    int64_t from;                /* a revision; 0: nothing */
    const struct mvcc_row *rows; /* only these, valid until the shard is called again; NULL: all */
    size_t row_count;
};
struct watch_reads watch_shard_reads(const struct watch_shard *s);
/* While held, sweeps neither advance nor count as work, so that their rows can be fetched. */
void watch_shard_hold(struct watch_shard *s, bool held);

/* Previous values can be fetched first too. When watch_shard_wants_prev() returns true, the caller
 * may list the rows that will be read next, allow none until it has fetched them, and then allow as
 * many as it has fetched. Or it allows WATCH_PREV_ANY, as at the beginning. After a call with 0, a
 * group that waits for previous values does not count as work. Each reader has its own allowance,
 * so that none waits for the rows of another. The list continues with later revisions.
 * It lacks rows that only the paused group's pin keeps from a compaction. So if it is empty while
 * `is_cold` holds, the caller must allow a number of rows, which are then read without a test. */
#define WATCH_PREV_ANY SIZE_MAX
enum { WATCH_LIVE_LANES = 8, WATCH_LANES = WATCH_LIVE_LANES + 4 }; /* the rest are for sweeps */
enum watch_reader {
    WATCH_READER_LIVE,
    WATCH_READER_SWEEPS,
    WATCH_READER_LANE, /* the first one */
    WATCH_READERS = WATCH_READER_LANE + WATCH_LANES
};
/* Returns a bound below which all readers lie that are in use. */
enum watch_reader watch_shard_readers(const struct watch_shard *s);
bool watch_shard_wants_prev(const struct watch_shard *s, enum watch_reader reader);
size_t watch_shard_prev_rows(const struct watch_shard *s, enum watch_reader reader,
                             struct mvcc_row *rows, size_t count_max);
void watch_shard_allow_prev(struct watch_shard *s, enum watch_reader reader, size_t rows);

/* p: every live watcher has all events up to here. */
int64_t watch_shard_position(const struct watch_shard *s);
size_t watch_shard_watchers(const struct watch_shard *s);
/* Watchers that are not live. */
size_t watch_shard_behind(const struct watch_shard *s);

/* --- streams and watchers ------------------------------------------------------------------------ */

void watch_stream_open(struct watch_stream *st, struct watch_shard *s);
/* All its watchers must have been removed. */
void watch_stream_close(struct watch_stream *st);
/* It takes responses again. */
void watch_stream_wake(struct watch_stream *st);
/* Asks for one progress answer, given when all watchers of the stream have everything up to a revision that is at least the one
 * published now, and the one before each start. Without a watcher that has not ended, nothing is
 * answered. */
void watch_stream_progress(struct watch_stream *st);

/* Adds a watcher; `*current` is the published revision, behind which a watch from now starts. Errors: E_INVAL
 * the range is empty; E_NOMEM. */
int watch_add(struct watch_watcher *w, struct watch_stream *st, int64_t *current);
void watch_remove(struct watch_watcher *w);
/* Ends a watcher that starts in the future as if a compaction had overtaken it. The sink gets the
 * oldest revision at which a watch can start. */
void watch_cancel_as_compacted(struct watch_watcher *w);
/* It has everything up to p, and starts by p + 1: a progress notice may be sent to it. */
bool watch_is_current(const struct watch_watcher *w);

#endif
