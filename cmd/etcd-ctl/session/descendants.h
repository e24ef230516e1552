/* A command that etcd-ctl runs, and all processes that the command has started, directly or not.
 * When a lock is lost, all of them must end, or one would still work without the lock.
 *
 * The command stays in our process group, so that it can use the terminal. Its descendants are
 * therefore found in /proc, and this process adopts those whose parent has ended. Main thread. */
#ifndef ETCD_CTL_SESSION_DESCENDANTS_H
#define ETCD_CTL_SESSION_DESCENDANTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { DESCENDANTS_PIDS_MAX = 4096 /* per search; the next search finds the others */ };

/* Between searches for the processes that are left, since only children announce their end. */
#define DESCENDANTS_SEARCH_NS (UINT64_C(100) * 1000000)

struct pids {
    pid_t items[DESCENDANTS_PIDS_MAX];
    size_t count;
};

struct descendants {
    pid_t command; /* set by the caller; 0 once the command has ended */
    int status;    /* from waitpid(), once the command has ended */
    pid_t warden;  /* set by the caller; unlike its descendants, it gets no signal */
    /* Our descendants from before the command, as after `tee & exec etcd-ctl`. They get no
     * signal. */
    struct pids earlier;
};

/* Call this before the command starts. */
void descendants_init(struct descendants *d);

/* Collects the children that have ended. Returns whether the command still runs. */
bool descendants_reap(struct descendants *d);

/* Sends SIGTERM to the command and its descendants; without /proc, to the command only. Returns the
 * time from which they get SIGKILL. */
uint64_t descendants_begin_end(const struct descendants *d);

/* Returns whether one is left that we may signal, and sends those SIGKILL from `kill_ns` on. Until
 * it returns false, the caller waits DESCENDANTS_SEARCH_NS, collects children, and calls again. */
bool descendants_remain(const struct descendants *d, uint64_t kill_ns);

#endif
