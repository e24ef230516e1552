/* Inside the Watch service: what a thread has, and one stream. */
#ifndef RPC_RPC_WATCH_INT_H
#define RPC_RPC_WATCH_INT_H

#include <stdatomic.h>

#include "base/heap.h"
#include "base/map.h"
#include "os/mpsc.h"
#include "rpc/rpc_hub.h"
#include "rpc/rpc_int.h"
#include "rpc/send/fetch.h"
#include "watch/interest.h"
#include "watch/watch.h"

/* One batch on its way to a thread. */
struct watch_news {
    struct mpsc_link link; /* first */
    int64_t to;
    struct watch_batch *batch;
};

/* The watchers that seem to start too far ahead. */
struct rpc_suspects {
    struct rpc_wait read;
    bool reading;
    struct list present, next; /* of struct rpc_watcher: for that read, and for the next one */
    struct loop_timer *retry;
};

struct rpc_watch {
    struct rpc_thread *t;
    struct watch_shard *shard;
    /* From other threads. */
    struct mpsc news;
    _Atomic int64_t published;
    atomic_bool posted;
    atomic_bool active; /* there are watchers: publications are wanted */
    struct task arrive; /* takes the news */
    /* News that concerns no watcher does not wake the thread. It changes these two before it takes
     * the news, and the publisher reads them after it has added some, so one sees the other. */
    struct watch_interest interest;
    _Atomic int64_t awaited;          /* every revision up to here wakes the thread */
    size_t quiet_events, quiet_bytes; /* fed since the last wake-up; the apply actor's */
    bool wake_due;                    /* likewise */
    uint64_t woken_stamp;             /* likewise: auth_stamp() at the last wake-up */

    struct task step;
    bool step_posted;
    struct heap timers; /* of struct watch_call, by due_ns */
    struct loop_timer *timer;
    struct loop_timer *retry; /* memory was short */
    struct loop_timer *admit; /* see watch_shard_gathering() */
    bool admit_armed;
    struct rpc_fetch fetch;                     /* of the history that sweeps read */
    struct rpc_fetch fetch_prev[WATCH_READERS]; /* of previous values */
    uint64_t page_waits, page_waits_ns;         /* for page_waits_grew() */
    struct list calls;                          /* of struct watch_call */
    struct list failing;                        /* of them, those that end after this step */
    uint64_t checked_stamp;                     /* auth_stamp() at the last check of all streams */
    struct rpc_header header;                   /* of the present step */
    struct {
        _Atomic uint64_t streams, watchers, behind, events;
    } counts; /* written by this thread only */
    struct rpc_suspects suspects;
    struct grpc_part *parts;
    size_t part_cap;
};

enum { WATCH_HEAD_BYTES_MAX = 256 };

/* A finished response that waits for room: the rest of a fragmented one. */
struct watch_rest {
    struct list link;
    struct grpc_part events; /* holds a reference */
    size_t head_len;
    uint8_t head[WATCH_HEAD_BYTES_MAX];
};

/* By whose right a stream's watchers were created. Its token may have expired since. */
struct watch_access {
    uint64_t stamp;     /* auth_stamp() of the last check; 0: it has never had a watcher */
    uint64_t revision;  /* of the auth state, at which the token was valid */
    struct rcbuf *user; /* NULL: anonymous */
    bool lost;          /* it sends nothing more, and is about to end */
};

/* One stream. */
struct watch_call {
    struct watch_stream stream; /* first */
    struct rpc_call *c;
    struct map_u64 ids; /* watch id -> struct rpc_watcher */
    int64_t next_id;
    struct list link;
    struct list failing;
    int fail_rc;
    struct watch_access access;
    struct list rests; /* of struct watch_rest */
    bool held;         /* the client is not read from, for it does not read */
    size_t progress_count;
    size_t progress_at; /* in `ids`: where the next round of notices begins */
    struct heap_item timer;
    uint64_t due_ns;
    uint64_t progress_due_ns;
    uint64_t progress_period_ns;
    struct {
        uint64_t serial;
        int64_t resume;
    } progressed;     /* the last progress response to all watchers */
    int64_t pause_ns; /* the end of a failpoint's sleep */
};

struct rpc_watcher {
    struct watch_watcher w; /* first */
    int64_t id;
    uint64_t serial;     /* of the stream's `progressed` when it was created */
    int64_t resume;      /* the revision at which Go's client would create it again */
    int64_t early;       /* the revision before its start, if it may have an event for it; or 0 */
    size_t bytes;        /* of this block; key and end stand behind it */
    bool early_event;    /* it has one */
    struct list suspect; /* in struct rpc_suspects, or alone */
    bool after_fall;     /* health_revision_fell_lately() at its creation */
    bool progress;
    bool silent; /* nothing was sent since the last tick */
};

/* What a WatchResponse says beside its events. */
struct watch_head {
    int64_t revision;
    int64_t id;
    bool created, canceled, fragment;
    int64_t compact_revision;
    const char *reason; /* NULL: none */
};

/* --- rpc_watch_access.c ----------------------------------------------------------------------- */

/* Notes that rpc__permit_read() has just admitted a new watcher. Errors: E_NOMEM. */
int rpc__watch_note_access(struct watch_call *s);
/* Returns whether the stream may be sent what has been read from the store so far. If not, the
 * stream is in `failing`, and a step is due. */
bool rpc__watch_has_access(struct watch_call *s);
/* Checks every stream of the thread, if users or roles have changed. */
void rpc__watch_check_access(struct rpc_watch *rw);
/* Ends a stream that has lost its access. */
void rpc__watch_end_access(struct watch_call *s);
/* Returns whether users or roles have changed since the last call. Apply actor. */
bool rpc__watch_access_changed(struct rpc_watch *rw);

/* --- rpc_watch_ahead.c ------------------------------------------------------------------------ */

/* Prepares `rw->suspects`; the caller closes its timer. Errors: E_NOMEM. */
int rpc__watch_suspects_open(struct rpc_watch *rw);
/* Has a new watcher canceled if it starts too far ahead. rpc_thread_submit() must follow. */
void rpc__watch_check_start(struct rpc_watch *rw, struct rpc_watcher *w);

/* --- rpc_watch_send.c --------------------------------------------------------------------------- */

/* Whether the stream takes a response; if not, the client is not read from until it does. */
bool rpc__watch_room(struct watch_call *s);
/* Sends a response without events. Errors: as rpc__send(). */
int rpc__watch_say(struct watch_call *s, const struct watch_head *h);
/* Sends what is left of fragmented responses, as far as there is room. */
void rpc__watch_send_rests(struct watch_call *s);
void rpc__watch_drop_rests(struct watch_call *s);
struct watch_sink rpc__watch_sink(struct rpc_watch *rw);

/* --- rpc_watch_thread.c --------------------------------------------------------------------------- */

/* Lets the shard go on soon. */
void rpc__watch_kick(struct rpc_watch *rw);
/* Has the shard follow every revision up to `rev` at once. Call rpc__watch_kick() afterwards. */
void rpc__watch_await(struct rpc_watch *rw, int64_t rev);
/* Brings the numbers for /metrics up to date. */
void rpc__watch_count(struct rpc_watch *rw);
/* Orders the stream's timer anew. */
void rpc__watch_arm(struct watch_call *s);
/* Publications for this thread; takes the reference. Apply actor. */
void rpc__watch_feed(struct rpc_watch *rw, int64_t to, struct watch_batch *batch);
/* Adds the task that takes them to `tasks`, unless they can wait. Apply actor. */
void rpc__watch_wake(struct rpc_watch *rw, struct loop_batch *tasks);

/* --- rpc_hub.c ------------------------------------------------------------------------------------- */

/* Errors: E_TOOBIG too many threads. */
int rpc__hub_join(struct rpc_hub *h, struct rpc_watch *rw);
void rpc__hub_leave(struct rpc_hub *h, struct rpc_watch *rw);
/* NULL without a hub. */
struct watch_large_set *rpc__hub_large(struct rpc_hub *h);

#endif
