/* The life of a connection, and its input.
 *
 * Handlers are called from serve() alone, which runs for a socket event or at the end of the round.
 * Everything else only records what happened and schedules the connection; that is why no public
 * function calls back, and why a handler may close its connection. */
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/poison.h"
#include "base/unzeroed.h"
#include "net/half_close.h"
#include "net/net_int.h"
#include "os/heap.h"

enum { READS_PER_EVENT = 4 }; /* then other connections have their turn */

/* --- state ------------------------------------------------------------------------------------ */

void net__schedule(struct net_conn *c)
{
    struct net *n = c->net;
    if (list_empty(&c->due_link)) list_push_back(&n->due, &c->due_link);
    if (n->round_end_posted) return;
    n->round_end_posted = true;
    loop_post_end(n->loop, &n->round_end);
}

int net__fail(struct net_conn *c, int rc, const char *why)
{
    ASSERT(rc < 0);
    if (c->error != 0 || c->state == NET_ENDED) return rc;
    c->error = rc;
    c->why = why == NULL ? NULL : alloc_new(c->net->alloc, strlen(why) + 1);
    if (c->why != NULL) memcpy(c->why, why, strlen(why) + 1);
    net__schedule(c);
    return rc;
}

static void forget_failure(struct net_conn *c)
{
    if (c->why != NULL) alloc_free(c->net->alloc, c->why, strlen(c->why) + 1);
    c->why = NULL;
    c->error = 0;
}

static bool wants_input(const struct net_conn *c)
{
    return c->state == NET_OPEN && c->reading && !c->eof;
}

void net__arm(struct net_conn *c)
{
    if (c->watch == NULL) return;
    bool reads = wants_input(c) || net__handshake_wants_input(c);
    loop_watch_set(c->watch, (reads ? LOOP_READABLE : 0U) | (c->blocked ? LOOP_WRITABLE : 0U));
}

/* Releases the socket and the queue; the handle stays. */
static void end(struct net_conn *c)
{
    if (c->tls != NULL && !c->output_ended) net__tls_shutdown(c);
    if (c->state != NET_ENDED) net__judge_route(c);
    c->state = NET_ENDED;
    net__dial_free(c);
    net__handshake_free(c);
    loop_watch_close(c->watch);
    sock_close(c->fd);
    c->watch = NULL;
    c->fd = -1;
    net__queue_drop(&c->queue, c->net->alloc, c->queue.bytes);
    list_remove(&c->due_link);
}

static void conn_free(struct net_conn *c)
{
    struct net *n = c->net;
    net__tls_free(c);
    forget_failure(c);
    alloc_free(n->alloc, c, sizeof *c);
    n->conn_count--;
}

/* --- events ----------------------------------------------------------------------------------- */

static void end_input(struct net_conn *c, int rc, const char *why)
{
    c->eof = true;
    if (rc == E_EOF && c->handler->eof != NULL && c->error == 0) {
        c->handler->eof(c->arg);
        return;
    }
    if (rc == E_PROTO) forget_failure(c); /* an alert explains more than the reset after it */
    (void)net__fail(c, rc, why[0] != '\0' ? why : NULL);
}

static void deliver(struct net_conn *c, struct bytes data)
{
    bool first = !c->has_input;
    c->has_input = true;
    if (first && c->accepted && c->tls == NULL && net__refuse_if_tls(c, data)) {
        c->eof = true;
        return;
    }
    /* In the loop's one buffer, AddressSanitizer would miss a parser that reads beyond its input,
     * or keeps a pointer to it. */
    uint8_t *copy = POISON_ON ? alloc_new(&os_heap, data.len) : NULL;
    if (copy != NULL) data.data = memcpy(copy, data.data, data.len);
    c->handler->received(c->arg, data);
    if (copy != NULL) alloc_free(&os_heap, copy, data.len);
}

static void read_input(struct net_conn *c)
{
    uint8_t *buffer = c->net->read_buffer;
    bool more = true;
    for (int i = 0; i < READS_PER_EVENT && more && wants_input(c); i++) {
        struct errmsg em UNZEROED;
        em.text[0] = '\0';
        size_t got = 0;
        int rc = c->tls != NULL ? net__tls_read(c, &got, &more, &em)
                                : sock_read(c->fd, buffer, NET_READ_BYTES, &got);
        if (rc == E_AGAIN) return;
        if (c->tls == NULL) more = got == NET_READ_BYTES;
        /* A session that has failed must not be written to by the handler. */
        if (rc == E_PROTO) end_input(c, rc, em.text);
        if (got > 0) deliver(c, bytes_of(buffer, got));
        if (rc < 0 && rc != E_PROTO && c->state == NET_OPEN) end_input(c, rc, em.text);
    }
}

static void write_output(struct net_conn *c)
{
    if (c->fd < 0 || c->error != 0 || net_queued(c) == 0) return;
    net__flush(c);
    if (c->state == NET_OPEN && c->error == 0 && !c->blocked && c->handler->drained != NULL)
        c->handler->drained(c->arg);
}

static const char *failure_text(const struct net_conn *c)
{
    if (c->why != NULL) return c->why;
    if (c->error == E_EOF) return "EOF";
    if (c->error == E_CLOSED) return "connection reset by peer";
    if (c->error == E_DEADLINE_EXCEEDED) return "connection timed out";
    return err_text(c->error);
}

static void report_failure(struct net_conn *c)
{
    /* A write can fail before the other side's last message, which explains why, has been read. */
    if (c->error == E_CLOSED) read_input(c);
    if (c->state == NET_ENDED) return;
    end(c);
    c->handler->closed(c->arg, c->error, failure_text(c));
}

/* Does all that is due on a connection. `c` may be gone afterwards. */
static void serve(struct net_conn *c, unsigned events)
{
    c->in_event = true;
    if (c->state == NET_STARTING && c->error == 0) {
        c->state = NET_OPEN;
        if (c->handler->opened != NULL) c->handler->opened(c->arg);
    }
    if ((events & LOOP_READABLE) != 0 && c->error == 0) {
        net__handshake_input(c);
        read_input(c);
    }
    if ((events & LOOP_WRITABLE) != 0) write_output(c);
    if (c->error != 0 && c->state != NET_ENDED) report_failure(c);
    c->in_event = false;
    if (c->released) {
        conn_free(c);
        return;
    }
    /* Always: the loop disarms a watch whose socket has an error, and the read that followed may
     * have returned data instead of that error. */
    net__arm(c);
}

static void on_event(void *arg, unsigned events)
{
    serve(arg, events);
}

static void on_round_end(struct task *task)
{
    struct net *n = LIST_OBJECT(task, struct net, round_end);
    struct list due;
    list_init(&due);
    list_splice_back(&due, &n->due); /* what handlers schedule waits for the next round */
    n->round_end_posted = false;
    while (!list_empty(&due)) {
        serve(LIST_OBJECT(list_pop_front(&due), struct net_conn, due_link), LOOP_WRITABLE);
    }
}

/* --- connections ------------------------------------------------------------------------------ */

struct net_conn *net__conn_new(struct net *n, const struct net_handler *handler, void *arg)
{
    struct net_conn *c = alloc_new(n->alloc, sizeof *c);
    if (c == NULL) return NULL;
    *c = (struct net_conn){.net = n, .fd = -1, .reading = true};
    net_set_handler(c, handler, arg);
    list_init(&c->due_link);
    net__queue_init(&c->queue);
    n->conn_count++;
    return c;
}

int net__attach(struct net_conn *c, int fd)
{
    ASSERT(c->fd < 0);
    c->fd = fd;
    int rc = loop_watch_open(c->net->loop, fd, on_event, c, &c->watch);
    if (rc < 0) return rc;
    if (c->handshake != NULL) {
        net__handshake_begin(c);
        return 0;
    }
    c->state = NET_STARTING;
    net__schedule(c);
    return 0;
}

int net_accept(struct net *n, int fd, const struct net_accept_opts *opts,
               const struct net_handler *handler, void *arg, struct net_conn **out)
{
    struct net_conn *c = net__conn_new(n, handler, arg);
    int rc = c == NULL ? E_NOMEM : 0;
    if (rc == 0 && opts != NULL && opts->tls != NULL)
        rc = net__handshake_new(c, opts->tls, BYTES_EMPTY, opts->plain_too);
    if (rc < 0) {
        sock_close(fd);
    } else {
        c->accepted = true;
        c->has_input = opts != NULL && opts->opaque; /* the first bytes are then not inspected */
        rc = net__attach(c, fd);
    }
    if (rc < 0) {
        net_close(c);
        return rc;
    }
    *out = c;
    return 0;
}

void net_half_close(struct net_conn *c)
{
    ASSERT(net_queued(c) == 0);
    if (c->state != NET_OPEN || c->output_ended) return;
    if (c->tls != NULL) net__tls_shutdown(c);
    c->output_ended = true;
    (void)shutdown(c->fd, SHUT_WR); /* a connection that is broken fails at its next read */
}

void net_close(struct net_conn *c)
{
    if (c == NULL) return;
    ASSERT(!c->released);
    end(c);
    c->released = true;
    if (!c->in_event) conn_free(c);
}

void net_set_handler(struct net_conn *c, const struct net_handler *handler, void *arg)
{
    ASSERT(handler->received != NULL);
    ASSERT(handler->closed != NULL);
    c->handler = handler;
    c->arg = arg;
}

void net_set_reading(struct net_conn *c, bool reading)
{
    if (reading == c->reading) return;
    c->reading = reading;
    if (!c->in_event) net__arm(c);
}

void net_remote_text(const struct net_conn *c, char out[SOCK_TEXT_BYTES_MAX])
{
    sock_peer_text(c->fd, out);
}

bool net_is_connected(const struct net_conn *c)
{
    return c->fd >= 0;
}

bool net_is_tls(const struct net_conn *c)
{
    return c->tls != NULL;
}

struct bytes net_common_name(const struct net_conn *c)
{
    bool has_session = c->tls != NULL && c->tls->session != NULL && c->tls->step == NULL;
    return has_session ? tls_session_common_name(c->tls->session) : BYTES_EMPTY;
}

bool net_server_certificate(const struct net_conn *c, struct tls_certificate *out)
{
    bool has_session = c->tls != NULL && c->tls->session != NULL;
    return has_session && tls_session_server_certificate(c->tls->session, out);
}

/* --- the loop's state ------------------------------------------------------------------------- */

int net_new(struct loop *loop, const struct alloc *alloc, struct net **out)
{
    struct net *n = alloc_new(alloc, sizeof *n);
    if (n == NULL) return E_NOMEM;
    *n = (struct net){.loop = loop, .alloc = alloc, .round_end.run = on_round_end};
    list_init(&n->due);
    n->read_buffer = alloc_new(alloc, NET_READ_BYTES);
    if (n->read_buffer == NULL || net__handshakes_init(n) < 0) {
        net_free(n);
        return E_NOMEM;
    }
    *out = n;
    return 0;
}

void net_free(struct net *n)
{
    if (n == NULL) return;
    ASSERT(n->conn_count == 0);
    net__handshakes_deinit(n);
    buf_deinit(&n->tls_output);
    alloc_free(n->alloc, n->tls_scratch, NET_READ_BYTES);
    alloc_free(n->alloc, n->read_buffer, NET_READ_BYTES);
    alloc_free(n->alloc, n, sizeof *n);
}
