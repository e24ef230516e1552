/* The watch loop of every command that follows keys. A follower remembers its cluster, that
 * cluster's lineage, its keys, and its position, which is the last revision that the command has
 * received. If changes after the position may be missing, the follower reports a gap, so that no
 * command silently continues with stale data.
 * Thread: the one that owns the client. */
#ifndef FOLLOW_FOLLOWER_H
#define FOLLOW_FOLLOWER_H

#include "client/call.h"
#include "client/watch.h"
#include "follow/mark.h"

#define FOLLOW_NEVER UINT64_MAX

/* The pause before a step that has met a gap, or got no lineage, is repeated. */
#define FOLLOW_PAUSE_NS (100 * UINT64_C(1000000))

enum follow_gap {
    FOLLOW_NO_GAP,
    FOLLOW_COMPACTED,
    FOLLOW_RESTORED, /* the cluster's revision is below the position */
    FOLLOW_OTHER_CLUSTER,
    FOLLOW_OTHER_LINEAGE,
    FOLLOW_REWRITTEN, /* the history lacks the last event that the command has received */
    FOLLOW_UNSURE     /* only for a follower that is `wary` */
};

/* After follow_init(), the caller may change the settings of `watch` and add watchers to it. */
struct follower {
    struct client_watch watch;
    struct client_watcher range; /* of follow_range() */
    uint64_t cluster_id;         /* 0: the next response sets it */
    uint64_t lineage;            /* 0: not known yet */
    int64_t known;               /* the highest revision that this cluster is known to have had */
    struct follow_mark mark;     /* checked on each new stream */
    /* Without a lineage, a restored cluster that has passed its old revision again looks like the
     * old cluster. A wary follower therefore reports FOLLOW_UNSURE for each new stream and, through
     * a proxy, whenever the revision falls. A wary follower cannot continue after a gap. */
    bool wary;
    bool impatient; /* the follower's reads fail after one timeout */
    /* The results of follow_next(), until the next call: */
    const Etcdserverpb__WatchResponse *response; /* may cancel a watcher; NULL: none */
    struct client_status status;
    enum follow_gap gap;
    /* private */
    uint64_t timeout_ns;
    bool has_started;
    uint64_t mark_stream;    /* the `stream_count` at the last check of the mark */
    uint64_t lineage_stream; /* the same for the last query of the lineage */
    uint64_t lineage_due_ns; /* of the next query */
    uint64_t query_ns;       /* that the next query or check gets at least */
    struct backoff lineage_pause;
};

/* Borrows `client` until follow_deinit(), which may be called more than once. `f` must not move.
 * Each query gets `timeout_ns`, but at least 2 s, since a watch outlasts any timeout. */
void follow_init(struct follower *f, struct client *client, uint64_t timeout_ns);
void follow_deinit(struct follower *f);

/* Follows the changes of a range after `revision`, or with 0 from now on. The cluster must have had
 * that revision, since a lower one then counts as a restore. Borrows `key` and `end`. */
void follow_range(struct follower *f, struct bytes key, struct bytes end, int64_t revision);

/* Waits for the next response. Returns 0, or E_AGAIN once `until_ns` (of the monotonic clock, or
 * FOLLOW_NEVER) has passed.
 *
 * After a restore or a change of cluster, `cluster_id`, `lineage` and `known` describe the present
 * cluster. Further calls continue there, at the position or at `known`, whichever is earlier.
 * Errors: those of the cluster, with `status`, among them E_COMPACTED for FOLLOW_COMPACTED;
 *         E_FUTURE_REV for any other `gap`, with its description in `em`. */
int follow_next(struct follower *f, uint64_t until_ns, struct errmsg *em);

/* Returns true if a read shows that the cluster will cancel `w` as compacted. */
bool follow_is_compacted(const struct follower *f, const struct client_watcher *w);

/* Asks a member for its cluster's lineage, by a call like `call`, whose arena is not used. Sets
 * `*lineage`, to 0 if the member does not tell.
 * Errors: E_AGAIN the member has no leader or has not responded; those of a refused call. */
int follow_ask_lineage(struct client_call_opts call, uint64_t *lineage);

/* Returns whether a cluster that had the lineage `before` must have been restored or bootstrapped
 * again, if it has `now`. */
bool follow_lineage_changed(uint64_t before, uint64_t now);

#endif
