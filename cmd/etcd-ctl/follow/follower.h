/* The one watch loop of etcd-ctl. It knows the cluster, the keys and the revision that a command
 * has reached, and reports every gap in the changes after that. The thread of `ctl->client`. */
#ifndef ETCD_CTL_FOLLOWER_H
#define ETCD_CTL_FOLLOWER_H

#include "../session/session.h"
#include "client/watch.h"

enum follow_gap {
    FOLLOW_NO_GAP,
    FOLLOW_COMPACTED,
    FOLLOW_RESTORED, /* the cluster has not reached the position */
    FOLLOW_OTHER_CLUSTER,
    FOLLOW_UNSURE /* only for a follower that is `wary` */
};

/* After follow_init(), the caller may change the settings of `watch` and add watchers to it. */
struct follower {
    struct ctl *ctl;
    struct client_watch watch;
    struct client_watcher range; /* of follow_range() */
    uint64_t cluster_id;         /* 0: that of the next response */
    int64_t known;               /* the highest revision that this cluster is known to have had */
    /* Nothing reveals a restore once the cluster has passed its old revision. A wary follower
     * therefore takes each new stream for a gap, and through a proxy each falling revision.
     * It cannot continue after one. */
    bool wary;
    bool impatient; /* its reads end after --command-timeout */
    /* The results of follow_next(), until the next call: */
    const Etcdserverpb__WatchResponse *response; /* also one that cancels; otherwise NULL */
    struct client_status status;
    enum follow_gap gap;
    bool has_started; /* private */
};

/* Borrows `ctl` until follow_deinit(), which may be repeated. `f` must not move. */
void follow_init(struct follower *f, struct ctl *ctl);
void follow_deinit(struct follower *f);

/* Follows the borrowed range after `revision`, which the cluster has had; with 0, from now on. */
void follow_range(struct follower *f, struct bytes key, struct bytes end, int64_t revision);

/* Returns 0 for the next response, or E_AGAIN once `until_ns` (ctl_now_ns()) has passed.
 * Errors, described in `em`: those of the cluster; with `gap`, E_COMPACTED or else E_FUTURE_REV.
 * After a restore or a change of cluster, `cluster_id` and `known` are the present ones, and
 * further calls continue there, at the position or at `known`, whichever is earlier. */
int follow_next(struct follower *f, uint64_t until_ns, struct errmsg *em);

enum follow_event { FOLLOW_LISTED, FOLLOW_PUT, FOLLOW_DELETED };
enum { FOLLOW_LIST_AGAIN = -1, FOLLOW_DONE = -2 };

/* Borrows the first key of a listing, NULL if there is none, or the key of a change. Returns one of
 * the two values above, or an exit code, of which CLI_OK continues. */
typedef int (*follow_fn)(void *arg, enum follow_event event, Etcdserverpb__ResponseHeader *header,
                         Mvccpb__KeyValue *kv, struct errmsg *em);

/* Lists with `request`, and passes on the changes of its whole range. After a gap, it warns if
 * `warnings` is not NULL, and lists again. It outlasts every outage. Returns an exit code, which is
 * CLI_OK after FOLLOW_DONE. */
int follow_keys(struct ctl *ctl, const Etcdserverpb__RangeRequest *request,
                struct cli_out *warnings, follow_fn take, void *arg, struct errmsg *em);

#endif
