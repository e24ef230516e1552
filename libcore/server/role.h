/* The role of the calling thread, with which entry points assert who calls them.
 *
 * A thread's identity is not enough, because any thread may run an actor. A thread that is running
 * an actor has the actor's role until the run ends.
 *
 * Thread: any. */
#ifndef SERVER_ROLE_H
#define SERVER_ROLE_H

#include <stdbool.h>

#include "base/assert.h"

enum server_role {
    ROLE_OTHER = 0,   /* workers, job threads and I/O threads; the last assert their loop */
    ROLE_CONTROL = 1, /* the main thread, also during start and stop */
    ROLE_RAFT = 2,
    ROLE_APPLY = 4,
    ROLE_WAL = 8,
    ROLE_STORE = 16,
    ROLE_PEER = 32 /* the peer thread, while it serves a request */
};

/* Sets the role of the calling thread, and returns the previous role. */
enum server_role server__set_role(enum server_role role);

/* Returns true if the calling thread's role is in the set `roles`. */
bool server__has_role(unsigned roles);

#endif
