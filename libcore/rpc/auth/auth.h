/* What the server provides for authentication. One instance serves all io threads. */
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
};

#endif
