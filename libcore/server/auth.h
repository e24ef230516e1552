/* Wiring of authentication: the shared state, the hashing threads and the JWT keys. */
#ifndef SERVER_AUTH_H
#define SERVER_AUTH_H

#include <limits.h>

#include "os/rwlock.h"
#include "rpc/auth/auth.h"
#include "rpc/rpc.h"

struct server;

struct server_auth {
    struct rpc_auth shared;
    struct login_options options;
    char private_key_path[PATH_MAX]; /* empty: not given */
    char public_key_path[PATH_MAX];
    struct os_rwlock lock; /* of `shared.live` */
    bool started;
    int64_t token_ttl_ns;
    /* For auth_current.c; on the control loop. */
    int64_t start_ns;
    int64_t tick_ns;    /* of the last tick */
    int64_t doubted_ns; /* of the last tick that came late, or found no leader */
    int64_t read_ns;    /* when the last read began */
    struct rpc_wait read;
    bool reading;
};

/* Prepares everything from the flags, after the TLS reloader exists and before the store is
 * opened. server__auth_stop() must follow once the reloader has ended, also after an error.
 * Errors: E_CONFIG, those of reading a key file, E_NOMEM. */
int server__auth_start(struct server *s, struct errmsg *em);

/* Finishes the queued password jobs and ends their threads; the io loops must still exist. */
void server__auth_join(struct server *s);
void server__auth_stop(struct server *s);

/* These find out when the member was last current, from which the TTL of a simple token counts
 * (auth/live.h). The apply actor calls the first when it has applied the member's own attributes,
 * and the control loop calls the second at each tick. */
void server__auth_published(struct server *s);
void server__auth_tick(struct server *s);

/* Returns the revision of the auth state. Any thread. */
uint64_t server__auth_revision(const struct server *s);

#endif
