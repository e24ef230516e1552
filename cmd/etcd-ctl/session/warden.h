/* A second process, which ends the command of `lock` and its descendants if etcd-ctl is killed.
 * The kernel's own signals could reach only the command, and a shell would then leave its current
 * program running beside the lock's next holder.
 *
 * The warden is the command's parent, and adopts the orphans among its descendants, so a daemon
 * stays below it. The command keeps our process group, and with it the terminal. The warden leaves
 * that group, so that a signal for the whole job spares it. Main thread. */
#ifndef ETCD_CTL_SESSION_WARDEN_H
#define ETCD_CTL_SESSION_WARDEN_H

#include "../child.h"

/* The caller sets `shown_words`, and zeroes the rest. */
struct warden {
    char **shown_words; /* our arguments in the process list, which the warden replaces */
    pid_t pid;          /* 0: none runs */
    int fd;             /* the pipe of its reports */
};

enum warden_news {
    WARDEN_QUIET,
    WARDEN_COMMAND_ENDED,
    WARDEN_DIED /* its children are ours now */
};

/* The `run` of a struct child_launcher whose `arg` is a warden: starts the warden, which starts the
 * command. `*pid` is 0 if the warden has died meanwhile, in which case the command may run. */
int warden_launch(void *arg, const struct child_launch *launch, pid_t *pid);

/* Returns what has happened since the last call, without waiting; a SIGCHLD announces it. Sets
 * `*status`, as waitpid() does, if the command has ended. The warden must run. */
enum warden_news warden_poll(struct warden *w, int *status);

/* Ends the warden, if it runs, without its signaling anything, and waits for that. */
void warden_dismiss(struct warden *w);

#endif
