/* Wiring of authentication: the shared state, the hashing threads and the JWT keys. */
#ifndef SERVER_AUTH_H
#define SERVER_AUTH_H

#include <limits.h>

#include "os/rwlock.h"
#include "rpc/auth/auth.h"

struct server;

struct server_auth {
    struct rpc_auth shared;
    struct login_options options;
    char private_key_path[PATH_MAX]; /* empty: not given */
    char public_key_path[PATH_MAX];
    struct os_rwlock lock; /* of `shared.live` */
    bool started;
};

/* Prepares everything from the flags, after the TLS reloader exists and before the store is
 * opened. server__auth_stop() must follow once the reloader has ended, also after an error.
 * Errors: E_CONFIG, those of reading a key file, E_NOMEM. */
int server__auth_start(struct server *s, struct errmsg *em);

/* Finishes the queued password jobs and ends their threads; the io loops must still exist. */
void server__auth_join(struct server *s);
void server__auth_stop(struct server *s);

/* Returns the revision of the auth state. Any thread. */
uint64_t server__auth_revision(const struct server *s);

#endif
