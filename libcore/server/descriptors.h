/* How many connections the member accepts, so that its files and peers always find descriptors.
 * Thread: the control thread, unless stated. */
#ifndef SERVER_DESCRIPTORS_H
#define SERVER_DESCRIPTORS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/errmsg.h"
#include "base/log_limit.h"

struct server;

struct descriptors {
    uint64_t limit;             /* RLIMIT_NOFILE */
    _Atomic uint64_t available; /* for connections of all kinds, peers included */
    struct log_limit refusals;
};

/* Counts what is open when the start is complete, and sets aside what files need later.
 * Errors: E_FILES the limit leaves nothing for clients; `em` names the number that is needed. */
int server__descriptors_start(struct server *s, struct errmsg *em);

/* Returns true, and logs now and then, if one more connection does not fit beside `open` ones. A
 * few more fit on listeners that are not for a `client`, so that /metrics stays reachable. */
bool server__descriptors_spent(struct server *s, size_t open, bool client);

/* Returns how many connections the peer listeners may accept. Any thread. */
size_t server__descriptors_for_peers(void *server);

#endif
