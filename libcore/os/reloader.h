/* Loads files again when they change: certificates, keys and the like.
 *
 * One thread compares the identity, size and times of each file once a second. Unlike inotify this
 * also sees a replaced symbolic link anywhere in the path, which is how Kubernetes updates a
 * mounted secret, and it works on network file systems. */
#ifndef OS_RELOADER_H
#define OS_RELOADER_H

#include "base/errmsg.h"
#include "base/log.h"

enum { RELOADER_PATHS_MAX = 4, RELOADER_GROUPS_MAX = 8, RELOADER_POLL_MS = 1000 };

struct reloader;

/* Files that are loaded together. All pointers are borrowed for the life of the reloader. */
struct reloader_group {
    const char *name;                      /* for log output: "peer TLS files" */
    const char *paths[RELOADER_PATHS_MAX]; /* NULL and "" are skipped */
    /* Reads the files and publishes the result to the threads that use it. On an error it keeps
     * what it had and names the file and the fault in `em`; the reloader logs that once and tries
     * again at every poll. */
    int (*load)(void *arg, struct errmsg *em);
    /* Called after every poll, for work that depends on the date. Optional. */
    void (*polled)(void *arg);
    void *arg;
};

/* Gives a reloader without groups or a thread; borrows `log`. Errors: E_NOMEM. */
int reloader_new(const struct log *log, struct reloader **out);

/* Calls `group->load` now, on this thread, and on success again whenever the files change. Only
 * before reloader_start(). Errors: those of `load`. */
int reloader_add(struct reloader *r, const struct reloader_group *group, struct errmsg *em);

/* Starts the thread, unless there are no groups. Errors: E_BUSY, E_NOMEM. */
int reloader_start(struct reloader *r, struct errmsg *em);

/* Has all groups loaded again soon, changed or not. Any thread. */
void reloader_force(struct reloader *r);

/* Ends the thread and frees `r`; no callback runs afterwards. NULL is allowed. */
void reloader_free(struct reloader *r);

#endif
