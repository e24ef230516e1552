/* A client's user: its password and token, and when it has to log in. client/client.h and the gRPC
 * proxy are built on it, and send the request themselves. A user belongs to one thread. */
#ifndef CLIENT_LOGIN_H
#define CLIENT_LOGIN_H

#include "base/buf.h"
#include "base/errmsg.h"

#define CLIENT_LOGIN_PATH "/etcdserverpb.Auth/Authenticate"

enum { CLIENT_SECRET_BYTES_MAX = 64 * 1024 }; /* of a password file, and of a token */

struct client_user {
    struct bytes name;
    struct bytes password;     /* the latest one that is known */
    const char *password_file; /* NULL: none */
    struct buf file;           /* what was read from that */
    struct buf token;          /* empty: authentication is off, or no login has succeeded */
    uint64_t token_count;      /* received so far */
};

/* Borrows all arguments until client_user_deinit(). `password_file` may be NULL or empty. */
void client_user_init(struct client_user *u, const struct alloc *alloc, struct bytes name,
                      struct bytes password, const char *password_file);
void client_user_deinit(struct client_user *u);

/* Takes the first line of the password file, which may be a pipe, as the password.
 * Errors, with the file named in `em`: E_CONFIG; those of file_read_all(). */
int client_user_read_password(struct client_user *u, struct errmsg *em);

/* Appends an AuthenticateRequest. A regular password file is read again first, so that it can be
 * changed; if that fails, the last password is used. `alone`: the client will never have another
 * endpoint. Errors: as buf_put(). */
int client_user_put_login(struct client_user *u, bool alone, struct buf *out);

/* Takes the result `rc` of that request, and its response. Returns 0 if calls can continue: with a
 * new token, or without one because authentication is off. Otherwise returns the error. */
int client_user_take_login(struct client_user *u, int rc, struct bytes response);

/* Returns whether a login can cure the error `rc` of a call, which was then not executed. */
bool client_login_cures(int rc, bool had_token);

#endif
