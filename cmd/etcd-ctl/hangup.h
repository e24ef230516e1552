/* Notices that the reader of standard output has gone, while a command has nothing to write. The
 * functions belong to one thread. */
#ifndef ETCD_CTL_HANGUP_H
#define ETCD_CTL_HANGUP_H

#include <stdatomic.h>

#include "client/client.h"
#include "os/thread.h"

struct hangup {
    atomic_bool seen;
    struct client *client;
    struct thread thread;
    int stop_fd; /* -1: no thread runs */
};

/* If standard output is a socket or a pipe without a name, its closing sets `seen` and interrupts
 * `client`, which is borrowed until hangup_stop(). Otherwise, or without the resources for that,
 * only the next write notices. */
void hangup_start(struct hangup *h, struct client *client);

/* Ends the observation. If the command has failed with `status` and the reader has gone, raises
 * SIGPIPE, as a write would. */
void hangup_stop(struct hangup *h, int status);

#endif
