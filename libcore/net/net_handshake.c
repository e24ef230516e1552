/* TLS handshakes, bounded in time, in number and in CPU time.
 *
 * Accepted connections queue for their steps. A thread beside the loop does one at a time
 * (net_step.c) and works at most half of the time, however many clients connect. Our own dials are
 * few; they do not queue, and their steps run on the loop. */
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "net/net_int.h"
#include "os/clock.h"
#include "os/sock_lookup.h"

enum {
    NS_PER_MS = 1000 * 1000,
    BURST_NS = 20 * NS_PER_MS, /* of credit that a quiet time saves up */
    FAVOURED_STEPS = 3         /* a handshake that has begun goes before new ones this often */
};

struct net_handshake {
    struct list link;       /* in the net's `all`, oldest first */
    struct list ready_link; /* alone unless it waits for its step */
    struct net_conn *conn;
    uint64_t deadline_ns;
    unsigned step_count;
    bool plain_too;
    struct sock_lookup *lookup;       /* while the client's DNS names are checked */
    char host[TLS_HOST_BYTES_MAX];    /* see tls_session_opts */
    char remote[SOCK_TEXT_BYTES_MAX]; /* of a client; the kernel forgets it at a reset */
};

/* A lookup's job, which is copied and compared as bytes. A name_result follows the names. */
struct name_check {
    size_t names_len;
    char ip[TLS_HOST_BYTES_MAX];
    char names[];
};

struct name_result {
    bool confirmed;
    struct errmsg em;
};
_Static_assert(_Alignof(struct name_result) == 1, "it follows a text of any length");

static uint64_t now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

static uint64_t ms_until(uint64_t due_ns)
{
    uint64_t now = now_ns();
    return due_ns > now ? (due_ns - now) / NS_PER_MS + 1 : 1;
}

/* --- outcomes --------------------------------------------------------------------------------- */

void net__handshake_free(struct net_conn *c)
{
    struct net_handshake *h = c->handshake;
    if (h == NULL) return;
    struct net_stepper *stepper = &c->net->handshakes.stepper;
    if (stepper->conn == c) net__step_end(net__stepper_take(stepper));
    if (!list_empty(&h->link)) c->net->handshakes.count--;
    list_remove(&h->link);
    list_remove(&h->ready_link);
    sock_lookup_close(h->lookup);
    alloc_free(c->net->alloc, h, sizeof *h);
    c->handshake = NULL;
}

static void succeed(struct net_conn *c)
{
    net__handshake_free(c);
    c->state = NET_STARTING;
    net__schedule(c);
}

static void fail(struct net_conn *c, int rc, const char *why)
{
    char remote[SOCK_TEXT_BYTES_MAX];
    memcpy(remote, c->handshake->remote, sizeof remote);
    net__handshake_free(c); /* first: a step may be using the socket */
    (void)net__fail(c, rc, why);
    if (c->accepted) net__refuse(c, remote, rc, why);
}

/* --- the client's address --------------------------------------------------------------------- */

static bool check_names(void *job)
{
    struct name_check *check = job;
    struct name_result *result = (void *)(check->names + check->names_len);
    const struct tls_names names = {check->names, check->names_len};
    result->confirmed = tls_names_resolve_to(&names, check->ip, &result->em);
    return result->confirmed;
}

static void on_names_checked(void *arg, const void *job)
{
    const struct name_check *check = job;
    const struct name_result *result = (const void *)(check->names + check->names_len);
    if (result->confirmed) {
        succeed(arg);
    } else {
        net__send_hint(arg, result->em.text); /* it is too late for an alert */
        fail(arg, E_PROTO, result->em.text);
    }
}

static int start_name_check(struct net_handshake *h, const struct tls_names *names)
{
    const struct net *net = h->conn->net;
    const size_t query_bytes = offsetof(struct name_check, names) + names->len;
    const size_t job_bytes = query_bytes + sizeof(struct name_result);
    struct name_check *check = alloc_zero(net->alloc, job_bytes);
    if (check == NULL) return E_NOMEM;
    check->names_len = names->len;
    memcpy(check->names, names->text, names->len);
    memcpy(check->ip, h->host, strlen(h->host));
    const struct sock_lookup_opts opts = {check,       job_bytes,        query_bytes,
                                          check_names, on_names_checked, h->conn};
    int rc = sock_lookup_start(net->loop, &opts, &h->lookup);
    alloc_free(net->alloc, check, job_bytes);
    return rc;
}

static void finish(struct net_handshake *h)
{
    const struct tls_names *names = tls_session_unconfirmed_names(h->conn->tls->session);
    if (names == NULL) {
        succeed(h->conn);
        return;
    }
    int rc = start_name_check(h, names);
    if (rc < 0) fail(h->conn, rc, "cannot start a lookup of the certificate's DNS names");
}

/* --- steps ------------------------------------------------------------------------------------ */

/* The first step is the expensive one, and no client ends its output before it has the answer. */
static bool has_caller_left(const struct net_handshake *h)
{
    struct pollfd p = {.fd = h->conn->fd, .events = POLLRDHUP};
    return h->conn->accepted && h->step_count == 0 && poll(&p, 1, 0) > 0;
}

/* Returns whether a step can begin; otherwise the handshake has failed. */
static bool prepare_step(struct net_handshake *h)
{
    struct net_conn *c = h->conn;
    struct errmsg em = {""};
    if (has_caller_left(h)) {
        fail(c, E_EOF, "connection closed during the TLS handshake");
        return false;
    }
    h->step_count++;
    int rc = c->tls->session == NULL ? net__tls_start(c, h->host, &em) : 0;
    if (rc < 0) fail(c, rc, em.text[0] != '\0' ? em.text : err_text(rc));
    return rc == 0;
}

/* Sends the records of a step that has run, and acts on its result. */
static void conclude_step(struct net_conn *c)
{
    struct net_step *s = c->tls->step;
    int rc = s->io_error != 0 ? s->io_error : s->rc;
    if (buf_put_bytes(&c->net->tls_output, buf_bytes(&s->output)) < 0) rc = E_NOMEM;
    net__step_end(c);
    if (rc == E_PROTO) net__tls_transmit_last(c); /* the alert */
    net__tls_transmit(c);
    if (rc == E_EOF || rc == E_CLOSED) {
        errmsg_set(&s->em, "connection closed during the TLS handshake%s",
                   c->accepted ? "" : "; check that the server uses TLS on this address");
    }
    if (rc == 0) {
        finish(c->handshake);
    } else if (rc != E_AGAIN) {
        fail(c, rc, s->em.text[0] != '\0' ? s->em.text : err_text(rc));
    }
    net__arm(c);
}

static void step_here(struct net_handshake *h)
{
    struct net_step s;
    if (!prepare_step(h)) return;
    net__step_begin(&s, h->conn);
    net__step_run(&s);
    conclude_step(h->conn);
}

static void post_turn(struct net *n)
{
    if (n->handshakes.turn_pending || list_empty(&n->handshakes.ready)) return;
    n->handshakes.turn_pending = true;
    loop_post_end(n->loop, &n->handshakes.turn);
}

static void on_pause_end(void *arg)
{
    struct net *n = arg;
    n->handshakes.turn_pending = false;
    post_turn(n);
}

/* Time earns credit, and a step spends twice the CPU time that it takes. */
static void on_turn(struct task *task)
{
    struct net *n = LIST_OBJECT(task, struct net, handshakes.turn);
    struct net_handshakes *all = &n->handshakes;
    uint64_t start = now_ns();
    all->credit_ns += (int64_t)(start - all->credited_ns);
    if (all->credit_ns > BURST_NS) all->credit_ns = BURST_NS;
    all->credited_ns = start;
    if (all->credit_ns < 0) {
        loop_timer_start(all->pause, ms_until(start + (uint64_t)-all->credit_ns), 0);
        return;
    }
    struct list *next = list_pop_front(&all->ready);
    struct net_handshake *h = next == NULL ? NULL
                                           : LIST_OBJECT(next, struct net_handshake, ready_link);
    if (h != NULL && prepare_step(h)) {
        net__stepper_start(&all->stepper, h->conn);
        return;
    }
    all->turn_pending = false;
    post_turn(n);
}

static void on_step_done(struct task *task)
{
    struct net *n = LIST_OBJECT(task, struct net, handshakes.stepper.done);
    struct net_handshakes *all = &n->handshakes;
    struct net_conn *c = net__stepper_take(&all->stepper);
    if (c != NULL) conclude_step(c);
    all->credit_ns -= 2 * (int64_t)all->stepper.step.cpu_ns;
    all->turn_pending = false;
    post_turn(n);
}

/* Looks at a client's first byte; returns whether a TLS handshake has begun. */
static bool begins_with_tls(struct net_handshake *h)
{
    struct net_conn *c = h->conn;
    uint8_t first = 0;
    int rc = sock_peek(c->fd, &first);
    if (rc == 0 && first == NET_TLS_FIRST_BYTE) return true;
    if (rc == 0 && h->plain_too) {
        net__tls_free(c);
        succeed(c);
    } else if (rc == 0) {
        net__send_hint(c, "Client sent an HTTP request to an HTTPS server.");
        fail(c, E_PROTO,
             "tls: first record does not look like a TLS handshake; the client sent "
             "plain text to a TLS address and must use https://");
    } else if (rc != E_AGAIN) {
        fail(c, rc, "connection closed before the TLS handshake");
    }
    return false;
}

bool net__handshake_wants_input(const struct net_conn *c)
{
    const struct net_handshake *h = c->handshake;
    return h != NULL && h->lookup == NULL && list_empty(&h->ready_link) && c->tls->step == NULL;
}

void net__handshake_input(struct net_conn *c)
{
    struct net_handshake *h = c->handshake;
    struct list *ready = &c->net->handshakes.ready;
    if (!net__handshake_wants_input(c)) return;
    if (!c->accepted) {
        step_here(h);
        return;
    }
    if (h->step_count == 0 && !begins_with_tls(h)) return;
    if (h->step_count > 0 && h->step_count <= FAVOURED_STEPS) {
        list_push_front(ready, &h->ready_link);
    } else {
        list_push_back(ready, &h->ready_link);
    }
    post_turn(c->net);
}

/* --- beginning, and limits -------------------------------------------------------------------- */

static struct net_handshake *oldest(const struct net *n)
{
    const struct list *all = &n->handshakes.all;
    return list_empty(all) ? NULL : LIST_OBJECT(all->next, struct net_handshake, link);
}

static void on_deadline(void *arg)
{
    struct net *n = arg;
    struct net_handshake *h = NULL;
    while ((h = oldest(n)) != NULL && h->deadline_ns <= now_ns()) {
        fail(h->conn, E_DEADLINE_EXCEEDED,
             h->lookup != NULL ? "timeout while looking up the certificate's DNS names"
                               : "TLS handshake timeout");
    }
    if (h != NULL) loop_timer_start(n->handshakes.deadline, ms_until(h->deadline_ns), 0);
}

/* Drops the oldest client: one that stays silent must not keep out those that come later. */
static void evict(struct net *n)
{
    struct list *at = NULL;
    LIST_EACH(&n->handshakes.all, at)
    {
        struct net_conn *c = LIST_OBJECT(at, struct net_handshake, link)->conn;
        if (!c->accepted) continue;
        fail(c, E_BUSY, "too many TLS handshakes in progress");
        return;
    }
}

int net__handshake_new(struct net_conn *c, struct tls_context *context, struct bytes host,
                       bool plain_too)
{
    struct net_handshake *h = alloc_new(c->net->alloc, sizeof *h);
    if (h == NULL) return E_NOMEM;
    *h = (struct net_handshake){.conn = c, .plain_too = plain_too};
    list_init(&h->link);
    list_init(&h->ready_link);
    if (host.len > 0)
        (void)snprintf(h->host, sizeof h->host, "%.*s", (int)host.len, (const char *)host.data);
    c->handshake = h;
    return net__tls_new(c, context);
}

void net__handshake_begin(struct net_conn *c)
{
    struct net_handshakes *all = &c->net->handshakes;
    struct net_handshake *h = c->handshake;
    struct sock_addr remote;
    c->state = NET_HANDSHAKING;
    if (all->count >= all->count_max) evict(c->net);
    if (all->count++ == 0) loop_timer_start(all->deadline, all->timeout_ms, 0);
    h->deadline_ns = now_ns() + all->timeout_ms * NS_PER_MS;
    list_push_back(&all->all, &h->link);
    if (!c->accepted) {
        step_here(h);
    } else if (sock_peer_addr(c->fd, &remote) < 0) {
        fail(c, E_CLOSED, "connection closed before the TLS handshake");
    } else {
        sock_addr_text(&remote, h->remote);
        sock_addr_ip_text(&remote, h->host);
        net__arm(c);
    }
}

int net__handshakes_init(struct net *n)
{
    struct net_handshakes *all = &n->handshakes;
    *all = (struct net_handshakes){.turn.run = on_turn,
                                   .stepper = {.loop = n->loop, .done.run = on_step_done},
                                   .count_max = NET_HANDSHAKES_MAX,
                                   .timeout_ms = NET_HANDSHAKE_TIMEOUT_MS};
    list_init(&all->all);
    list_init(&all->ready);
    int rc = loop_timer_open(n->loop, on_deadline, n, &all->deadline);
    return rc < 0 ? rc : loop_timer_open(n->loop, on_pause_end, n, &all->pause);
}

void net__handshakes_deinit(struct net *n)
{
    net__stepper_deinit(&n->handshakes.stepper);
    loop_timer_close(n->handshakes.deadline);
    loop_timer_close(n->handshakes.pause);
}
