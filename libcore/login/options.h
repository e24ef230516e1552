/* The value of --auth-token: "simple", "jwt,NAME=VALUE,...", or empty. */
#ifndef LOGIN_OPTIONS_H
#define LOGIN_OPTIONS_H

#include "base/bytes.h"
#include "base/errmsg.h"

enum login_token_kind {
    LOGIN_TOKEN_NONE, /* nobody can log in; only certificates identify users */
    LOGIN_TOKEN_SIMPLE,
    LOGIN_TOKEN_JWT
};

/* The spans point into the parsed text; those that were not given are empty. */
struct login_options {
    enum login_token_kind kind;
    struct bytes sign_method;
    struct bytes public_key_path;
    struct bytes private_key_path;
    int64_t ttl_ns;
    struct bytes unknown; /* the name of an option that is ignored, for a warning */
};

/* Parses the flag's value. Errors: E_CONFIG, explained in `em`. */
int login_options_parse(const char *text, struct login_options *out, struct errmsg *em);

#endif
