/* Programs that etcd-ctl runs for the user: after a watch event, or while it holds a lock. */
#ifndef ETCD_CTL_CHILD_H
#define ETCD_CTL_CHILD_H

#include <sys/types.h>

#include "ctl.h"

struct child_streams {
    int in;       /* -1: /dev/null */
    int out, err; /* -1: ours */
    bool own_group;
};

/* Starts `command` with no signal blocked. `variables` is a list of NAME=VALUE that ends with NULL;
 * they replace inherited ones, and a bare NAME unsets one. Without `streams`, standard input is
 * /dev/null; with them, the signals that signals_ignore_pipe() ignores get their default action.
 * Returns an exit code, with the reason in Go's words in `em`. */
int child_start(const struct cli_words *command, char *const *variables,
                const struct child_streams *streams, pid_t *pid, struct errmsg *em);

/* A start that is ready, so that a forked process can make it without allocating. */
struct child_launch;

/* Starts the command as a child of the calling process. Returns 0 or an errno. */
int child_launch(const struct child_launch *launch, pid_t *pid);

/* `run` calls child_launch() in a process of its choice, and returns its results. */
struct child_launcher {
    int (*run)(void *arg, const struct child_launch *launch, pid_t *pid);
    void *arg;
};

/* As child_start(), through `launcher` unless that is NULL. */
int child_start_by(const struct child_launcher *launcher, const struct cli_words *command,
                   char *const *variables, const struct child_streams *streams, pid_t *pid,
                   struct errmsg *em);

/* Returns a vector in `arena` that points to the words; NULL without memory. */
char **child_argv(struct arena *arena, const struct cli_words *words);

enum { CTL_UTL_PATH_BYTES = 4096 + 16 };

/* Returns the path of the etcd-utl or etcdutl beside this program or in PATH, in `path`, or else
 * its bare name (run_utl.c). */
const char *ctl_utl_path(char path[CTL_UTL_PATH_BYTES]);

/* Gives a descriptor, which commands inherit, at the start of a file in memory that holds `data`;
 * or returns an error. */
int child_open_data(struct bytes data);

/* Waits for the end of a child, and returns its status of waitpid(). */
int child_wait(pid_t pid);

/* Describes a status of waitpid() as Go does: "exit status 7" or "signal: killed". */
void child_describe_end(int status, struct errmsg *em);

#endif
