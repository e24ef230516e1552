/* Authentication and permissions, as requests meet them.
 *
 * The tables of users and roles belong to the apply actor (auth/auth.h). It publishes immutable
 * versions of them, and each I/O thread holds the newest that it has seen. identity.c uses that
 * version to turn a call's token or certificate into a user, and does so again if the version
 * changes during the call.
 *
 * Every method has a rule in rpc.def, which gate.c enforces before the handler runs. Rights on keys
 * depend on the request, so they are checked later. A read checks them after it has pinned its
 * view, so that the permissions are at least as new as the data. A write carries its user in the
 * entry, and apply checks the rights on every member alike.
 *
 * A follower's tables can lag behind a login at another member. A token that is newer than the
 * tables is therefore not refused at once: the call waits until the member has caught up.
 * They can lag behind a loss of access too; doc/decisions/security.md says what covers that.
 *
 * auth.c has the handlers of the Auth service. This header has what the server provides for all of
 * this. One instance serves all I/O threads. */
#ifndef RPC_AUTH_AUTH_H
#define RPC_AUTH_AUTH_H

#include <stdatomic.h>

#include "auth/live.h"
#include "base/log_limit.h"
#include "login/jwt.h"
#include "login/options.h"
#include "login/password.h"
#include "login/pool.h"

struct rpc_auth {
    struct auth_live *live;
    struct login_pool *pool;
    struct login_hash_opts hash;
    enum login_token_kind token_kind;
    struct login_jwt *jwt; /* with LOGIN_TOKEN_JWT */
    int64_t jwt_ttl_ns;
    struct log_limit denials;
    struct log_limit changes;
    struct log_limit empty_logins;
};

#endif
