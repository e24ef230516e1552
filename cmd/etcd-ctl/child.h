/* Programs that etcd-ctl runs for the user: after a watch event, or while it holds a lock. */
#ifndef ETCD_CTL_CHILD_H
#define ETCD_CTL_CHILD_H

#include <sys/types.h>

#include "ctl.h"

/* Starts `command` with /dev/null as standard input and no signal blocked. `variables` is a list of
 * NAME=VALUE that ends with NULL; they replace inherited ones, and a bare NAME unsets one. Uses
 * `arena` for the call only. Returns an exit code, with the reason in Go's words in `em`. */
int child_start(const struct ctl *ctl, const struct cli_words *command, char *const *variables,
                struct arena *arena, pid_t *pid, struct errmsg *em);

struct child_streams {
    int in;       /* -1: /dev/null */
    int out, err; /* -1: ours */
    bool own_group;
};

/* As child_start(), with these streams, and with the default action for the signals that
 * signals_ignore_pipe() ignores. Uses the run's arena. */
int child_start_with(struct ctl *ctl, const struct cli_words *command, char *const *variables,
                     const struct child_streams *streams, pid_t *pid, struct errmsg *em);

/* Gives a descriptor, which commands inherit, at the start of a file in memory that holds `data`;
 * or returns an error. */
int child_open_data(struct bytes data);

/* Waits for the end of a child, and returns its status of waitpid(). */
int child_wait(pid_t pid);

enum { CHILD_EXIT_SIGNAL_BASE = 128 /* plus its number is a shell's exit code for a signal */ };

/* Describes a status of waitpid() as Go does: "exit status 7" or "signal: killed". */
void child_describe_end(int status, struct errmsg *em);

#endif
