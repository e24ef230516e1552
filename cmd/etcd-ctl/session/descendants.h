/* The processes that a command has started, directly or not.
 *
 * The command stays in our process group, so that it can use the terminal. Its descendants are
 * therefore found in /proc, and this process adopts those whose parent has ended. Main thread. */
#ifndef ETCD_CTL_SESSION_DESCENDANTS_H
#define ETCD_CTL_SESSION_DESCENDANTS_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum { DESCENDANTS_PIDS_MAX = 4096 /* that one search finds; the rest is left for the next one */ };

struct descendants {
    pid_t command; /* set by the caller; 0 once it has ended */
    int status;    /* then its status of waitpid() */
    /* Descendants from before the command, as after `tee & exec etcd-ctl`. They are left alone. */
    pid_t earlier[DESCENDANTS_PIDS_MAX];
    size_t earlier_count;
};

/* Call this before the command starts. */
void descendants_init(struct descendants *d);

/* Collects the children that have ended. Returns whether the command still runs. */
bool descendants_reap(struct descendants *d);

/* Sends a signal (0: none) to the command and its descendants; without /proc, to the command only.
 * Returns whether there was a process that we may signal. */
bool descendants_signal(const struct descendants *d, int number);

#endif
