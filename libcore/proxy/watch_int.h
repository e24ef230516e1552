/* Shared watches.
 *
 *   stream    a client's Watch call, with its watchers
 *   group     all watchers of one range and one login that ask for the same events
 *   feed      one watch at the cluster. A group has one live feed, created at the current revision,
 *             and catch-up feeds for watchers that need older events until they reach the live one.
 *   trunk     a Watch call to the cluster. Live feeds share one per set of credentials. A catch-up
 *             feed has its own, so that it can be paused, and so that a progress response, which
 *             may overtake a response to a create request, cannot be attributed to it wrongly.
 *
 * A watcher has no queue, only its next revision. A feed keeps events while a watcher is behind;
 * one that falls too far behind gets a catch-up feed. Before a watcher joins a feed, and again
 * after its feed broke, the cluster checks its own token. The member's later checks of the feed's
 * token hold for all watchers of that login (doc/decisions/security.md). */
#ifndef PROXY_WATCH_INT_H
#define PROXY_WATCH_INT_H

#include "proxy/proxy_int.h"

enum {
    WATCH_HISTORY_BYTES_MAX = 8 * 1024 * 1024, /* of all feeds; the oldest events are dropped */
    WATCH_CATCH_UP_BYTES = 1024 * 1024,        /* unsent, from which a catch-up feed pauses */
    /* Of all connections: about 100,000 watchers of failed streams. The oldest are dropped. */
    WATCH_POSITIONS_BYTES_MAX = 32 * 1024 * 1024,
    WATCH_NO_ID = -1
};

struct header {
    int64_t cluster_id;
    int64_t member_id;
    int64_t revision;
    int64_t term;
};

struct watches {
    struct proxy *p;
    struct map_bytes groups; /* by name */
    struct map_bytes trunks; /* of live feeds, by credentials */
    struct list batches;     /* of all feeds, oldest first */
    size_t history_bytes;
    struct list positions; /* of all connections, oldest first */
    size_t position_bytes;
    struct list broken;      /* watchers that resume at the next tick */
    struct list catching_up; /* catch-up feeds, which are asked for progress at each tick */
    struct list asking;      /* streams that wait for a progress response */
    struct job progress;     /* checks those streams */
    struct loop_timer *refresh;
    struct loop_timer *tick;
    struct backoff pauses; /* before broken watchers resume */
    uint64_t resume_ns;    /* the end of the last such pause */
    uint64_t armed_ns;
    uint64_t progress_serial; /* counts the clients' progress requests */
    uint64_t events_shared;
};

struct stream {
    struct call *call;
    struct watches *hub;
    struct map_u64 watchers;  /* by ID; all but `creating` */
    struct watcher *creating; /* further requests wait until it is created or refused */
    struct list behind;       /* watchers that wait for the client to read */
    struct list asking;       /* in the hub's list */
    struct job job;
    struct buf failure; /* with `failed`: the text of the Unavailable that ends the stream */
    bool failed;
    bool blocked;    /* its queue was full, and has not drained to half since */
    bool asks_again; /* another progress request came while one was waiting */
    int64_t next_id;
    uint64_t progress_serial;
    struct header header; /* the latest from the cluster */
};

struct watcher {
    struct list link;   /* in a list of its feed, its group or the hub; alone while it is checked */
    struct list behind; /* in its stream's list */
    struct stream *stream;
    struct group *group;
    struct feed *feed;
    struct forward *probe;
    struct forward *ahead; /* shows the cluster a start in the future */
    struct mark *mark;     /* of the last event that it was sent; may be NULL */
    int64_t asked_start;   /* sent on that call; 0: not yet */
    int64_t id;
    int64_t next;    /* all events before this revision are sent or unwanted */
    int64_t reached; /* the cluster has had this revision, whereas `next` may be in the future */
    int64_t lineage; /* the last that its checks have reported; 0: none */
    uint64_t live_count;  /* its group's, when it last got a feed */
    uint64_t election_ns; /* for proxy__awaits_election() */
    bool from_now;
    bool progress;
    bool fragment;
};

struct group {
    struct watches *hub;
    struct bytes name;    /* `request`, then what its callers have in common */
    struct bytes request; /* a WatchCreateRequest */
    struct key_range range;
    bool is_filtered;
    struct list waiting; /* watchers that are permitted and need a feed */
    struct feed *live;
    uint64_t live_count; /* of all live feeds that it has had */
    struct list catch_ups;
    struct job job;
    size_t watcher_count;
    size_t bytes;
};

/* The events of one response of the cluster. */
struct batch {
    struct list link; /* in the hub's list */
    struct feed *feed;
    struct rcbuf *events; /* encoded as fields of a WatchResponse */
    struct mark *mark;    /* of the last one; may be NULL */
    struct header header;
    int64_t first;
    int64_t last;
};

enum feed_state { FEED_UNSENT, FEED_SENT, FEED_CREATED };

struct feed {
    struct group *group; /* NULL: abandoned; its trunk cancels and frees it */
    struct trunk *trunk;
    struct list in_trunk; /* to be sent, waiting for the response, or created */
    struct list in_group; /* catch-up feeds only */
    struct list in_hub;   /* likewise */
    enum feed_state state;
    int64_t id;
    int64_t start; /* of a catch-up feed; 0 for a live one */
    int64_t floor; /* it can deliver all events from this revision on */
    int64_t next;  /* it has received all events before this revision */
    struct list current;
    struct list behind;
    size_t watcher_count;
    struct buf batches; /* pointers, oldest first */
    size_t dropped;     /* of those pointers, at the front */
    size_t bytes;
};

/* --- proxy_watch.c: clients ------------------------------------------------------------------- */

/* Has the tick run soon. */
void proxy__watch_tick(struct watches *hub);
/* Sends the response to the create request, if the watcher has not had it. */
void proxy__watcher_announce(struct watcher *w, int64_t live_next);
/* These free the watcher, and report the reason to its client. */
void proxy__watcher_refuse(struct watcher *w, struct bytes reason);
void proxy__watcher_compacted(struct watcher *w, int64_t revision);
void proxy__watcher_abandoned(struct watcher *w, struct bytes checked); /* its history is gone */
void proxy__watcher_fail(struct watcher *w, const struct outcome *o);
/* Takes the watcher off its feed; it resumes at the next tick. */
void proxy__watcher_break(struct watcher *w);
bool proxy__stream_writable(struct stream *s);
/* Ends the stream with Unavailable at the end of the round; clients then open a new one. */
void proxy__stream_fail(struct stream *s, struct bytes text);

/* --- proxy_watch_ahead.c ---------------------------------------------------------------------- */

/* Lets the cluster cancel an announced watcher that starts in the future.
 * Errors: E_NOMEM, E_BUSY. */
int proxy__watcher_check_start(struct watcher *w);

/* --- proxy_watch_mark.c ----------------------------------------------------------------------- */

/* Gives the mark of a response's last event, or NULL if it has none or memory is short. `earlier`
 * has the other events, as fields of a WatchResponse. */
struct mark *proxy__mark_new(const struct group *g, struct bytes earlier, struct bytes event);
size_t proxy__mark_bytes(const struct mark *m);
/* Drops the reference in `*slot`, and stores a new one to `m`. Either may be NULL. */
void proxy__mark_set(struct mark **slot, struct mark *m);
/* Places a detached and permitted watcher, or cancels it if its last event has left the history. */
void proxy__watcher_check_mark(struct watcher *w);

/* --- proxy_watch_position.c ------------------------------------------------------------------- */

/* Keeps what a watcher of a failed stream has seen, within the limit of positions. */
void proxy__watcher_leave_position(const struct watcher *w);
/* Gives that to a new watcher, if it continues such a one. */
void proxy__watcher_take_position(struct watcher *w);

/* --- proxy_watch_send.c ----------------------------------------------------------------------- */

/* A WatchResponse without events. */
struct notice {
    struct header header;
    int64_t id;
    bool created;
    bool canceled;
    int64_t compacted;
    struct bytes reason;
};

struct header proxy__header_parse(struct bytes response);
void proxy__stream_notify(struct stream *s, const struct notice *n);
/* Sends the events of `batches` from `w->next` on, as one response, and advances `w->next`. */
enum { WATCH_BATCHES_MAX = 32 };
void proxy__watcher_send(struct watcher *w, struct batch *const *batches, size_t count);

/* --- proxy_watch_group.c ---------------------------------------------------------------------- */

/* Adds the watcher to the group for the request. Errors: E_NOMEM, E_BUSY. */
int proxy__group_join(struct watcher *w, const struct watch_request *q);
/* Moves a detached watcher to the group of the login that the response to its check names.
 * Errors: E_BUSY. */
int proxy__group_sort(struct watcher *w, struct bytes checked);
void proxy__group_leave(struct watcher *w);
/* Takes the watcher off its feed and out of all lists. */
void proxy__watcher_detach(struct watcher *w);
/* Has a feed found for the watcher. */
void proxy__watcher_place(struct watcher *w);
/* Sends the watcher's next response if it has one, or notes that it is behind. */
void proxy__watcher_serve(struct watcher *w);

/* Events of a trunk. */
void proxy__feed_created(struct feed *f, int64_t revision);
void proxy__feed_refused(struct feed *f, struct bytes reason, struct bytes token);
void proxy__feed_response(struct feed *f, struct bytes response);
void proxy__feed_advance(struct feed *f, int64_t revision);
/* Unless it `resumes`, the watchers that needed the next response fail with `o`. */
void proxy__feed_broken(struct feed *f, const struct outcome *o, bool resumes);

/* --- proxy_watch_trunk.c ---------------------------------------------------------------------- */

/* Has the feed created at the cluster with these credentials. Errors: E_NOMEM, E_BUSY. */
int proxy__trunk_add(struct feed *f, const struct origin *origin);
/* Takes the feed, cancels it at the cluster and frees it. */
void proxy__trunk_abandon(struct feed *f);
/* Has a progress request sent, unless one is unanswered and `again` is false. */
void proxy__trunk_ask(struct trunk *t, bool again);
/* Returns the hub's `progress_serial` at the time of the last request that was answered, or the
 * highest number if the server cannot report progress. */
uint64_t proxy__trunk_answered(const struct trunk *t);
void proxy__trunk_hold(struct trunk *t, bool held);

#endif
