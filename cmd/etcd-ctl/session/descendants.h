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

/* When processes are ended: from SIGTERM to SIGKILL, and between searches for those that are left,
 * since only children announce their end. */
#define DESCENDANTS_KILL_DELAY_NS (5 * UINT64_C(1000000000))
#define DESCENDANTS_SEARCH_NS     (UINT64_C(100) * 1000000)

struct pids {
    pid_t items[DESCENDANTS_PIDS_MAX];
    size_t count;
};

struct descendants {
    pid_t command; /* set by the caller; 0 once the command has ended */
    int status;    /* from waitpid(), once the command has ended */
    /* Our descendants from before the command, as after `tee & exec etcd-ctl`. They get no
     * signal. */
    struct pids earlier;
};

/* Call this before the command starts. */
void descendants_init(struct descendants *d);

/* Adds a child that we have started since then to the earlier ones. Ignores 0. */
void descendants_spare(struct descendants *d, pid_t pid);

/* Collects the children that have ended. Returns whether the command still runs. */
bool descendants_reap(struct descendants *d);

/* Sends a signal (0: none) to the command and its descendants; without /proc, to the command only.
 * Returns whether there was a process that we may signal. */
bool descendants_signal(const struct descendants *d, int number);

/* Returns the processes that were started with `variable`, which is NAME=VALUE. */
struct pids descendants_with(const char *variable);

/* Adds those of them that are in our session (setsid(2)). Any other may be an unrelated process to
 * which a service such as tmux or systemd has given a copy of the command's environment. */
void descendants_add_orphans(struct pids *pids, const char *variable);

/* descendants_signal() for a process that is not their ancestor: adds their descendants to `pids`,
 * sends a signal to all, and keeps those that it could signal. */
void descendants_signal_others(struct pids *pids, int number);

#endif
