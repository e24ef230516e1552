/* When the certificates of a listener's clients expire.
 *
 * A certificate counts while a connection that presented it is open. It also counts for
 * TLS_CLIENT_KEPT_S afterwards, unless its subject has presented another one since. */
#ifndef TLS_CLIENTS_H
#define TLS_CLIENTS_H

#include "base/buf.h"
#include "tls/tls.h"

enum {
    TLS_CLIENTS_MAX = 16,         /* subjects that are reported */
    TLS_CLIENT_KEPT_S = 25 * 3600 /* covers a daily job */
};

/* Appends a sample of the metric `name` for each of the subjects whose chains expire first, with
 * the labels `listener` and `subject`. A NULL `t` has none. Borrows all. Any thread.
 * Errors: as buf_put(). */
int tls_clients_put_expiry(struct tls_context *t, const char *name, const char *listener,
                           int64_t now_s, struct buf *out);

#endif
