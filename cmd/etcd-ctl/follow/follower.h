/* The watch loop of every command that follows keys. A follower remembers its cluster, that
 * cluster's lineage, its keys, and its position, which is the last revision that the command has
 * received. If changes after the position may be missing, the follower reports a gap, so that no
 * command silently continues with stale data.
 * Thread: the one that owns `ctl->client`. */
#ifndef ETCD_CTL_FOLLOWER_H
#define ETCD_CTL_FOLLOWER_H

#include "../session/session.h"
#include "client/watch.h"

/* The pause before a step that has met a gap, or got no lineage, is repeated. */
#define FOLLOW_PAUSE_NS (100 * UINT64_C(1000000))

enum follow_gap {
    FOLLOW_NO_GAP,
    FOLLOW_COMPACTED,
    FOLLOW_RESTORED, /* the cluster's revision is below the position */
    FOLLOW_OTHER_CLUSTER,
    FOLLOW_OTHER_LINEAGE,
    FOLLOW_UNSURE /* only for a follower that is `wary` */
};

/* After follow_init(), the caller may change the settings of `watch` and add watchers to it. */
struct follower {
    struct ctl *ctl;
    struct client_watch watch;
    struct client_watcher range; /* of follow_range() */
    uint64_t cluster_id;         /* 0: the next response sets it */
    uint64_t lineage;            /* 0: not known yet */
    int64_t known;               /* the highest revision that this cluster is known to have had */
    /* Without a lineage, a restored cluster that has passed its old revision again looks like the
     * old cluster. A wary follower therefore reports FOLLOW_UNSURE for each new stream and, through
     * a proxy, whenever the revision falls. A wary follower cannot continue after a gap. */
    bool wary;
    bool impatient; /* the follower's reads fail after --command-timeout */
    /* The results of follow_next(), until the next call: */
    const Etcdserverpb__WatchResponse *response; /* may cancel a watcher; NULL: none */
    struct client_status status;
    enum follow_gap gap;
    /* private */
    bool has_started;
    uint64_t lineage_stream; /* the `stream_count` at the last query */
    uint64_t lineage_due_ns; /* of the next query */
    int64_t query_ns;        /* that the next query gets at least */
    struct backoff lineage_pause;
};

/* Borrows `ctl` until follow_deinit(), which may be called more than once. `f` must not move. */
void follow_init(struct follower *f, struct ctl *ctl);
void follow_deinit(struct follower *f);

/* Follows the changes of a range after `revision`, or with 0 from now on. The cluster must have had
 * that revision, since a lower one then counts as a restore. Borrows `key` and `end`. */
void follow_range(struct follower *f, struct bytes key, struct bytes end, int64_t revision);

/* Waits for the next response. Returns 0, or E_AGAIN once `until_ns` (ctl_now_ns()) has passed.
 *
 * After a restore or a change of cluster, `cluster_id`, `lineage` and `known` describe the present
 * cluster. Further calls continue there, at the position or at `known`, whichever is earlier.
 * Errors: those of the cluster; E_COMPACTED for FOLLOW_COMPACTED, and E_FUTURE_REV for any other
 *         `gap`. All have their text in `em`. */
int follow_next(struct follower *f, uint64_t until_ns, struct errmsg *em);

/* Asks a member for its cluster's lineage, by a call like `rpc`. Sets `*lineage`, to 0 if the
 * member does not tell. Returns 0 or an error, which it does not report.
 * Errors: E_AGAIN the member has no leader or has not responded; those of a refused call. */
int follow_ask_lineage(struct ctl *ctl, struct ctl_rpc rpc, uint64_t *lineage);

/* Returns whether a cluster that had the lineage `before` must have been restored or bootstrapped
 * again, if it has `now`. */
bool follow_lineage_changed(uint64_t before, uint64_t now);

enum follow_event { FOLLOW_LISTED, FOLLOW_PUT, FOLLOW_DELETED };
enum { FOLLOW_LIST_AGAIN = -1, FOLLOW_DONE = -2 };

/* Receives the first key of a listing (NULL if the range is empty), or the key of a change, and
 * borrows `kv` for the call. Returns CLI_OK to continue, FOLLOW_LIST_AGAIN, FOLLOW_DONE, or an exit
 * code that ends follow_keys(). */
typedef int (*follow_fn)(void *arg, enum follow_event event, Etcdserverpb__ResponseHeader *header,
                         Mvccpb__KeyValue *kv, struct errmsg *em);

/* Reads the keys of `request`, and then passes each change in that range to `take`. After a gap, it
 * reads the keys again, with a warning unless `warnings` is NULL. An outage of the cluster is never
 * an error. Returns an exit code, which is CLI_OK after FOLLOW_DONE. */
int follow_keys(struct ctl *ctl, const Etcdserverpb__RangeRequest *request,
                struct cli_out *warnings, follow_fn take, void *arg, struct errmsg *em);

#endif
