/* A second process, which ends the command of `lock` and its descendants if etcd-ctl is killed.
 * The kernel's own signals could reach only the command, and a shell would then leave its current
 * program running beside the lock's next holder. Main thread. */
#ifndef ETCD_CTL_SESSION_WARDEN_H
#define ETCD_CTL_SESSION_WARDEN_H

#include <sys/types.h>

#include "../ctl.h"

/* If it is all zeros, no process runs, and the calls that follow warden_start() do nothing. */
struct warden {
    pid_t pid;
    int fd; /* a socket, whose closing tells the warden of our end */
};

/* Starts the warden, before the command. `variable` is a NAME=VALUE that only the command and its
 * descendants will have. It identifies the orphans among them, and the command if we are killed
 * before warden_entrust(). Returns an exit code, and leaves `w` as it is if that is not CLI_OK. */
int warden_start(struct warden *w, const char *variable, struct errmsg *em);

/* Names the command, once it runs. */
void warden_entrust(const struct warden *w, pid_t command);

/* Ends the warden without its signaling anything, and waits for that. */
void warden_dismiss(struct warden *w);

#endif
