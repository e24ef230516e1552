/* The delivery of a watch's responses: printing them, running the command for each event, and
 * recording the position in the resume file, in that order.
 *
 * A pipe, a terminal or a command can be slow, and a watcher that waits for them loses its history
 * at the next compaction. So the responses pass through a spool (cli/spool.h), whose thread
 * delivers them while the main thread keeps receiving. From watch_output_put() until
 * watch_output_drain(), that thread owns `resume`, and `out`, `err`, `printer` and `cause` of
 * `ctl`.
 *
 * Thread: the functions belong to the main thread. */
#ifndef ETCD_CTL_WATCH_OUTPUT_H
#define ETCD_CTL_WATCH_OUTPUT_H

#include <stdatomic.h>

#include "follow/resume.h"
#include "watch.h"

/* What to do with one response. */
struct watch_delivery {
    const struct watch_target *target; /* borrowed until it is delivered */
    struct resume_cluster cluster;
    int64_t position; /* for the resume file afterwards; 0: none */
    bool prints, is_notice;
};

/* The caller sets `ctl` and `resume`, and zeroes the rest. */
struct watch_output {
    struct ctl *ctl;
    struct resume resume;
    atomic_bool failed; /* a delivery has failed, and has interrupted `ctl->client` */
    /* private */
    struct cli_spool *spool; /* NULL: nothing is queued */
    struct errmsg why;       /* of that failure */
};

/* Delivers a response now or later. Borrows `d` and `r` for the call. Returns an exit code, which
 * may be that of an earlier delivery. */
int watch_output_put(struct watch_output *o, const struct watch_delivery *d,
                     const Etcdserverpb__WatchResponse *r, struct errmsg *em);

/* Waits until all responses are delivered, and frees the spool. Returns an exit code, and changes
 * `em` only if that is not CLI_OK. */
int watch_output_drain(struct watch_output *o, struct errmsg *em);

/* Returns whether event `i` is the last one of its revision. */
bool watch_ends_revision(const Etcdserverpb__WatchResponse *r, size_t i);

#endif
