/* The TLS state of one connection. It owns no socket: records pass through two functions of its
 * owner. A session belongs to one thread. */
#ifndef TLS_SESSION_H
#define TLS_SESSION_H

#include "base/bytes.h"
#include "tls/names.h"
#include "tls/tls.h"

enum { TLS_RECORD_BYTES_MAX = 16 * 1024 }; /* of plain text in one record */

struct tls_session;

struct tls_session_opts {
    /* Dialling: the name or IP address that the server's certificate must be valid for.
     * Accepting: the client's IP address, or "" on a unix socket. Copied. */
    const char *host;
    /* Reads up to `cap` bytes of records; returns how many, 0 if there are none now. */
    size_t (*read)(void *arg, uint8_t *out, size_t cap);
    /* Consumes all of `records`. */
    void (*write)(void *arg, struct bytes records);
    void *arg;
};

/* Gives a session, which tls_session_free() frees; borrows `t` until then.
 * Errors: E_NOMEM, and those of tls_context_load(). */
int tls_session_new(struct tls_context *t, const struct tls_session_opts *opts,
                    struct tls_session **out, struct errmsg *em);
void tls_session_free(struct tls_session *s); /* NULL is allowed */

/* Continues the handshake. Returns 0 when it has succeeded, E_AGAIN when it needs more input,
 * E_EOF when the other side gave up, or E_PROTO with the reason in `em`. */
int tls_session_handshake(struct tls_session *s, struct errmsg *em);

/* After the handshake: returns NULL if the client is admitted. Otherwise its certificate does not
 * list its IP address, and it is admitted only if tls_names_resolve_to() says so of the returned
 * names, which live as long as the session. */
const struct tls_names *tls_session_unconfirmed_names(const struct tls_session *s);

/* Decrypts the next record into `out`. Returns 0 with `*got` > 0; otherwise as the handshake, or
 * E_CLOSED with the reason in `em` if reloaded files reject the other side's certificate. */
int tls_session_read(struct tls_session *s, uint8_t *out, size_t cap, size_t *got,
                     struct errmsg *em);

/* Encrypts and writes all of `data`, which is not empty. Errors: E_PROTO; E_CLOSED as above. */
int tls_session_write(struct tls_session *s, struct bytes data, struct errmsg *em);

/* Writes the notice that nothing follows. Only for a session that has not failed. */
void tls_session_shutdown(struct tls_session *s);

/* Returns the CommonName of the other side's verified certificate, which may be empty. Its `data`
 * is NULL only without such a certificate. */
struct bytes tls_session_common_name(const struct tls_session *s);

/* Describes the certificate that expires first among those that the server sent; `file` is NULL.
 * Returns false if there is none. For a dialled session, after its handshake. */
bool tls_session_server_certificate(const struct tls_session *s, struct tls_certificate *out);

#endif
