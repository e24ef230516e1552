/* Watches that outlive their stream: after a failure they continue at any endpoint, with a new
 * token if need be, and neither lose nor repeat an event. They belong to their client's thread. */
#ifndef CLIENT_WATCH_H
#define CLIENT_WATCH_H

#include "base/list.h"
#include "client/client.h"
#include "etcdserverpb.pb-c.h"

/* One key or range. The caller sets the fields up to `deletions_only`, and zeroes the rest. */
struct client_watcher {
    struct bytes key, end; /* `end` is empty for one key */
    int64_t next;          /* the first revision that has not been returned; 0: now */
    bool prev_kv, deletions_only;
    bool sent, created; /* on the present stream */
    int64_t id;
    struct list link; /* in `watchers` until the server cancels it */
};

struct client_watch {
    struct client *client;
    uint64_t connect_timeout_ns; /* how long no endpoint may be up; 0: for ever */
    bool ends_without_leader;    /* E_NO_LEADER is returned, unless an election ends it */
    bool wants_progress; /* the next call requests a progress notice; a server may ignore that */
    /* If not 0, notices are also requested after this much silence. Otherwise they come every ten
     * minutes, and a compaction in between ends a quiet watcher whose stream then fails. */
    uint64_t progress_interval_ns;
    /* Each stream first tests whether the server lets a requested notice overtake events. Such a
     * notice moves `next` only after that test has passed. */
    bool tests_progress;
    struct list watchers;
    /* The result of client_watch_next(), valid until the next call: */
    struct client_watcher *watcher;
    const Etcdserverpb__WatchResponse *response; /* with a header */
    uint64_t stream_count;                       /* opened so far */
    /* private */
    struct client_stream *stream;
    struct client_retry retry;
    uint64_t progress_due_ns;
    uint64_t opened_ns, election_ns; /* for client_awaits_election() */
    bool has_worked;
    bool notices_count;        /* requested notices of this stream do not overtake events */
    bool has_watcher;          /* the server has responded to a create request on this stream */
    unsigned ignored_requests; /* for progress, since the last response */
};

/* Borrows `client` until client_watch_deinit(). `w` must not move. */
void client_watch_init(struct client_watch *w, struct client *client);
void client_watch_deinit(struct client_watch *w);

/* Borrows `watcher` and its keys until it is canceled or the watch ends. */
void client_watch_add(struct client_watch *w, struct client_watcher *watcher);

/* Waits for the next response to a watcher, and returns 0. Each new stream brings a `created`
 * response, and progress notices come unasked. `*st` has the reason of a `canceled` response.
 * Errors: E_AGAIN `timeout_ns` (0: none) has passed; others with `*st`, unless they are local. */
int client_watch_next(struct client_watch *w, uint64_t timeout_ns, struct client_status *st);

/* Has the client's next call go to the endpoint of the stream, unless that is in trouble. */
void client_watch_prefer_endpoint(struct client_watch *w);

#endif
