/* TLS records between a connection's socket and its session.
 *
 * Once established, input is read in large pieces and decrypted completely, and output is encrypted
 * in pieces of several records: TLS adds no system calls, and no plain text waits inside OpenSSL,
 * where the loop would not see it. During the handshake the session reads from the socket itself,
 * exactly what it needs, so whatever follows stays in the kernel. */
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "net/net_int.h"

enum {
    /* With the rest of a record from the previous read, the plain text fits the read buffer. */
    RECORDS_READ_BYTES = NET_READ_BYTES - 2 * TLS_RECORD_BYTES_MAX,
    SEAL_BYTES = 4 * TLS_RECORD_BYTES_MAX /* of plain text per write */
};

/* --- the session's transport ------------------------------------------------------------------ */

static size_t take_records(void *arg, uint8_t *out, size_t cap)
{
    struct net_conn *c = arg;
    struct net_tls *t = c->tls;
    size_t got = 0;
    if (t->step != NULL) {
        int rc = sock_read(t->step->fd, out, cap, &got);
        if (rc < 0 && rc != E_AGAIN) t->step->io_error = rc;
        return got;
    }
    got = t->input.len < cap ? t->input.len : cap;
    if (got == 0) return 0;
    memcpy(out, t->input.data, got);
    t->input = bytes_of(t->input.data + got, t->input.len - got);
    return got;
}

static void put_records(void *arg, struct bytes records)
{
    struct net_conn *c = arg;
    struct net_step *step = c->tls->step;
    int rc = buf_put_bytes(step != NULL ? &step->output : &c->net->tls_output, records);
    if (rc < 0 && step != NULL) {
        step->io_error = rc;
    } else if (rc < 0) {
        (void)net__fail(c, rc, NULL);
    }
}

static void send_or_queue(struct net_conn *c, struct bytes out)
{
    struct net_queue *sealed = &c->tls->sealed;
    if (out.len == 0 || c->error != 0) return;
    size_t done = sealed->bytes == 0 ? net__transmit(c, &out, 1) : 0;
    if (done == out.len || c->error != 0) return;
    int rc = net__queue_put(sealed, c->net->alloc, NULL, bytes_of(out.data + done, out.len - done));
    if (rc < 0) (void)net__fail(c, rc, NULL);
    c->blocked = true;
}

void net__tls_transmit(struct net_conn *c)
{
    send_or_queue(c, buf_bytes(&c->net->tls_output));
    buf_reset(&c->net->tls_output);
}

void net__tls_transmit_last(struct net_conn *c)
{
    size_t done = 0;
    (void)sock_write(c->fd, buf_bytes(&c->net->tls_output), &done);
    buf_reset(&c->net->tls_output);
}

/* --- life ------------------------------------------------------------------------------------- */

int net__tls_new(struct net_conn *c, struct tls_context *context)
{
    struct net *n = c->net;
    if (n->tls_scratch == NULL) {
        n->tls_scratch = alloc_new(n->alloc, NET_READ_BYTES);
        if (n->tls_scratch == NULL) return E_NOMEM;
        buf_init(&n->tls_output, n->alloc, NET_TLS_OUTPUT_BYTES_MAX);
    }
    c->tls = alloc_new(n->alloc, sizeof *c->tls);
    if (c->tls == NULL) return E_NOMEM;
    *c->tls = (struct net_tls){.context = context};
    net__queue_init(&c->tls->sealed);
    return 0;
}

int net__tls_start(struct net_conn *c, const char *host, struct errmsg *em)
{
    const struct tls_session_opts opts = {host, take_records, put_records, c};
    return tls_session_new(c->tls->context, &opts, &c->tls->session, em);
}

void net__tls_shutdown(struct net_conn *c)
{
    if (c->state != NET_OPEN || c->error != 0 || net_queued(c) > 0) return;
    tls_session_shutdown(c->tls->session);
    net__tls_transmit_last(c);
}

void net__tls_free(struct net_conn *c)
{
    struct net_tls *t = c->tls;
    if (t == NULL) return;
    tls_session_free(t->session);
    net__queue_drop(&t->sealed, c->net->alloc, t->sealed.bytes);
    alloc_free(c->net->alloc, t, sizeof *t);
    c->tls = NULL;
}

/* --- plain text ------------------------------------------------------------------------------- */

int net__tls_read(struct net_conn *c, size_t *got, bool *more, struct errmsg *em)
{
    struct net *n = c->net;
    struct net_tls *t = c->tls;
    size_t len = 0;
    int rc = sock_read(c->fd, n->tls_scratch, RECORDS_READ_BYTES, &len);
    if (rc < 0) return rc;
    *more = len == RECORDS_READ_BYTES;
    t->input = bytes_of(n->tls_scratch, len);
    /* The buffer has space for a whole record each time, so the session keeps no plain text. */
    while (rc == 0 && t->input.len > 0) {
        size_t part = 0;
        ASSERT(NET_READ_BYTES - *got >= TLS_RECORD_BYTES_MAX);
        rc = tls_session_read(t->session, n->read_buffer + *got, NET_READ_BYTES - *got, &part, em);
        if (rc == 0) *got += part;
    }
    t->input = BYTES_EMPTY;
    net__tls_transmit(c); /* an alert, or the response to a key update */
    return rc == E_AGAIN ? 0 : rc;
}

size_t net__tls_write(struct net_conn *c, const struct bytes *parts, size_t count)
{
    struct errmsg em;
    struct bytes plain = parts[0];
    if (plain.len > SEAL_BYTES) plain.len = SEAL_BYTES;
    if (count > 1 && plain.len < SEAL_BYTES) { /* small pieces share records */
        plain = bytes_of(c->net->tls_scratch, 0);
        for (size_t i = 0; i < count && plain.len < SEAL_BYTES; i++) {
            size_t space = SEAL_BYTES - plain.len;
            size_t len = parts[i].len < space ? parts[i].len : space;
            memcpy(c->net->tls_scratch + plain.len, parts[i].data, len);
            plain.len += len;
        }
    }
    int rc = tls_session_write(c->tls->session, plain, &em);
    if (rc < 0) (void)net__fail(c, rc, em.text);
    net__tls_transmit(c);
    return plain.len;
}
