/* The role in which the calling thread works, so that entry points can assert who calls them.
 *
 * A thread's identity would not do, since any thread may run an actor. While it does, it has the
 * actor's role instead of its own. Any thread. */
#ifndef SERVER_ROLE_H
#define SERVER_ROLE_H

#include <stdbool.h>

#include "base/assert.h"

enum server_role {
    ROLE_OTHER = 0,   /* workers, job threads, and I/O threads, which assert their loop */
    ROLE_CONTROL = 1, /* the main thread, also while it starts and stops the others */
    ROLE_RAFT = 2,
    ROLE_APPLY = 4,
    ROLE_WAL = 8,
    ROLE_STORE = 16,
    ROLE_PEER = 32 /* the peer thread, while it serves a request */
};

/* Gives the calling thread `role`, and returns its former one. */
enum server_role server__set_role(enum server_role role);

/* Returns true if the calling thread's role is in the set `roles`. */
bool server__has_role(unsigned roles);

#endif
