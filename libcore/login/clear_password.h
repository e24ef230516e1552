/* The passwords that etcd 3.4 and older wrote to their WAL in clear text. */
#ifndef LOGIN_CLEAR_PASSWORD_H
#define LOGIN_CLEAR_PASSWORD_H

#include "base/buf.h"
#include "base/bytes.h"

/* Appends the hash that etcd 3.4 would store, in base64. That is slow. Borrows its arguments for
 * the call. Any thread. Errors: E_UNSUPPORTED if the hashed part has a NUL; E_NOMEM. */
int login_hash_as_34(unsigned bcrypt_cost, struct bytes password, struct buf *hash_base64);

#endif
