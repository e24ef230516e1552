/* Inside tls: the records behind tls/clients.h. Any thread. */
#ifndef TLS_CLIENTS_INT_H
#define TLS_CLIENTS_INT_H

#include "base/list.h"
#include "tls/clients.h"

struct tls_client {
    struct list link; /* in tls_context.connected */
    char subject[TLS_SUBJECT_BYTES_MAX];
    int64_t expires_s; /* as in struct tls_verdict */
    int64_t seen_s;
};

/* At most one row for each subject. */
struct tls_client_table {
    struct tls_client rows[TLS_CLIENTS_MAX];
    size_t count;
};

/* Records a client that has proved to hold its key. Borrows `c` until tls__client_leaves(). */
void tls__client_arrives(struct tls_context *t, struct tls_client *c, int64_t now_s);
void tls__client_leaves(struct tls_context *t, struct tls_client *c, int64_t now_s);

#endif
