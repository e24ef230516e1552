/* Contexts: files of ETCDCTL_ settings, each for one cluster. Their settings never enter the
 * environment, so no child process gets them. Main thread. */
#ifndef ETCD_CTL_SETTINGS_CONTEXT_H
#define ETCD_CTL_SETTINGS_CONTEXT_H

#include "../ctl.h"

/* Returns whether --context makes us ignore `variable`, a NAME=VALUE of the environment. */
bool context_hides(const char *variable);

/* Completes the global flags from the context that --context, ETCDCTL_CONTEXT or
 * ETCDCTL_DEFAULT_CONTEXT names, if any. Call it after the environment has been applied.
 * `by_flag`: --context was given. Returns an exit code. */
int context_apply(struct ctl *ctl, struct cli_call *call, bool by_flag, struct errmsg *em);

/* Returns whether an argument that stands for a cluster is @CONTEXT. */
static inline bool context_is_named(struct bytes cluster)
{
    return cluster.len > 0 && cluster.data[0] == '@';
}

/* Gives a client of `cluster`, which is @CONTEXT or a list of endpoints. The first gets the
 * endpoints and credentials of that context alone. A list gets the run's credentials, unless they
 * belong to a context with other endpoints. Returns an exit code. */
int context_dial(struct ctl *ctl, struct bytes cluster, struct client **out, struct errmsg *em);

/* Gives a client of `list`, endpoints separated by commas. Returns an exit code. */
int context_dial_list(const struct ctl *settings, struct bytes list, struct arena *arena,
                      struct client **out, struct errmsg *em);

/* Removes from the environment the variables that hold credentials or lead to them. */
void context_unset_credentials(void);

/* --- files (context_file.c) ------------------------------------------------------------------- */

/* Sets the flags of the one table of `flags` from the context `name`. The values live in the run's
 * arena. An empty value sets nothing; `*blank` reports one for the endpoints. Returns an exit
 * code. */
int context_read(struct ctl *ctl, struct bytes name, struct cli_flags *flags, bool *blank,
                 struct errmsg *em);

/* The `choices` function of the program: the names of the contexts, for --context and after @. */
const char *context_choices(void *arg, const struct cli_command *command,
                            const struct cli_flag *flag, struct bytes word);

#endif
