/* watch: what its files share. */
#ifndef ETCD_CTL_WATCH_H
#define ETCD_CTL_WATCH_H

#include "client/watch.h"
#include "ctl.h"

struct ctl_watch_values {
    bool interactive, prefix, prev_kv, progress_notify;
    int64_t revision, count;
    struct bytes resume_file;
};
/* The first rows are those of an interactive line, all of them those of the command. */
enum { CTL_WATCH_ROWS = 5, CTL_WATCH_ALL_ROWS = 7 };
extern const struct cli_flag ctl_watch_rows[CTL_WATCH_ALL_ROWS];

/* What is to be watched, and the program that is run for each event. */
struct watch_target {
    struct client_watcher watcher; /* first */
    bool progress_notify;
    struct cli_words command; /* none: count 0 */
};

/* Returns the number of words that ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END give in `out`. */
size_t watch_env(struct bytes out[2]);

/* Makes a target of flags and arguments. Returns an exit code;
 * `*range` tells that key and range were the trouble, which an interactive line survives. */
int watch_target_of(struct ctl *ctl, const struct cli_flags *flags, const struct cli_words *args,
                    struct watch_target *out, bool *range, struct errmsg *em);

/* Runs the target's command for one event (watch_exec.c). Returns an exit code; what went wrong has been said. */
int watch_run(struct ctl *ctl, const struct cli_words *command, const Mvccpb__Event *event);

#endif
