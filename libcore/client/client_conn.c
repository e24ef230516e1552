/* Connections: one per endpoint, made when needed, made again after a pause that doubles. */
#include "client/client_int.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "client/endpoint.h"
#include "os/clock.h"
#include "os/seed.h"
#include "tls/tls.h"

enum {
    PAUSE_MS_MIN = 100,
    PAUSE_MS_MAX = 1000,   /* a lease of a few seconds must survive the restart of its member */
    QUIET_FAILURES_MAX = 3 /* about 0.5 s of pauses */
};

/* How long a refusal counts: longer than the pauses of a try at each of many endpoints. */
#define REFUSAL_NS (5 * UINT64_C(1000000000))

static void endpoint_lost(struct endpoint *e, const char *reason);

uint64_t client__now(const struct client *c)
{
    (void)c;
    return os_clock.mono_ns(os_clock.arg);
}

void client__wake(struct client *c)
{
    loop_stop(c->loop);
}

static void arm(struct endpoint *e, uint64_t due_ns)
{
    if (due_ns == GRPC_NEVER) {
        loop_timer_stop(e->timer);
        return;
    }
    uint64_t now = client__now(e->c);
    loop_timer_start(e->timer, due_ns > now ? (due_ns - now) / 1000000 + 1 : 0, 0);
}

/* --- writing and reading ------------------------------------------------------------------------------ */

void client__flush(struct endpoint *e)
{
    uint8_t *out = e->c->pull_buffer;
    if (e->conn == NULL) return;
    for (;;) {
        /* on_drained() continues; a failed write is reported by on_closed(). */
        if (net_queued(e->socket) > 0) return;
        size_t len = grpc_client_conn_pull(e->conn, out, GRPC_PULL_BYTES, client__now(e->c));
        if (len == 0) break;
        if (net_write(e->socket, bytes_of(out, len)) < 0) return;
    }
    if (grpc_client_conn_done(e->conn)) {
        endpoint_lost(e, "the connection is draining");
        return;
    }
    arm(e, grpc_client_conn_tick(e->conn, client__now(e->c)));
}

static void report_failure(struct endpoint *e, const char *why)
{
    uint32_t sum = crc32c(bytes_str(why));
    if (sum == e->reported || e->c->opts.on_failure == NULL) return;
    e->reported = sum;
    e->c->opts.on_failure(e->address.place, why);
}

static void on_drained(void *arg)
{
    client__flush(arg);
}

static void on_received(void *arg, struct bytes data)
{
    struct endpoint *e = arg;
    bool was_ready = e->state == ENDPOINT_READY;
    e->silent_ns = 0;
    if (!was_ready && data.len >= 5 && memcmp(data.data, "HTTP/", 5) == 0) {
        report_failure(e, e->address.tls
                              ? "the server responded with HTTP/1, not gRPC; use a client URL, "
                                "not a peer URL"
                              : "the server responded with HTTP/1, not gRPC; if it uses TLS, use "
                                "https:// and --cacert");
        endpoint_lost(e, "protocol error from the server");
        return;
    }
    if (grpc_client_conn_feed(e->conn, data.data, data.len, client__now(e->c)) < 0) {
        endpoint_lost(e, "protocol error from the server");
        return;
    }
    if (!was_ready && grpc_client_conn_ready(e->conn)) {
        e->state = ENDPOINT_READY;
        e->failures = 0;
        e->failure.text[0] = '\0';
        e->c->was_connected = true;
        client__wake(e->c);
    }
    client__flush(e);
}

/* --- connecting ---------------------------------------------------------------------------------------- */

static void pause_endpoint(struct endpoint *e)
{
    if (e->failures++ == 0) backoff_init(&e->pause, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    e->state = ENDPOINT_WAITING;
    loop_timer_start(e->timer, backoff_next_ms(&e->pause), 0);
}

static void close_socket(struct endpoint *e)
{
    net_close(e->socket);
    e->socket = NULL;
}

/* Ends all calls of the connection with the reason; the next use connects anew. */
static void endpoint_lost(struct endpoint *e, const char *reason)
{
    struct grpc_client_conn *conn = e->conn;
    bool was_ready = e->state == ENDPOINT_READY;
    e->conn = NULL;
    close_socket(e);
    loop_timer_stop(e->timer);
    e->state = ENDPOINT_IDLE;
    if (conn != NULL) {
        grpc_client_conn_lost(conn, reason);
        grpc_client_conn_free(conn);
    }
    if (!was_ready) pause_endpoint(e);
    client__wake(e->c);
}

const char *client_endpoint_authority(const struct net_address *a)
{
    const char *slash = a->unix_socket ? strrchr(a->place, '/') : NULL;
    return slash != NULL ? slash + 1 : a->place;
}

static void on_opened(void *arg)
{
    struct endpoint *e = arg;
    struct grpc_client_opts o = grpc_client_opts_default();
    const struct client_opts *co = &e->c->opts;
    o.pool = e->c->pool;
    o.authority = client_endpoint_authority(&e->address);
    o.user_agent = co->user_agent;
    o.scheme = e->address.tls ? "https" : "http";
    o.recv_bytes_max = co->recv_bytes_max;
    o.send_bytes_max = co->send_bytes_max;
    if (co->keepalive_time_ns > 0) o.keepalive_time_ns = co->keepalive_time_ns;
    if (co->keepalive_timeout_ns > 0) o.keepalive_timeout_ns = co->keepalive_timeout_ns;
    e->conn = grpc_client_conn_new(&o, client__now(e->c));
    if (e->conn == NULL) {
        endpoint_lost(e, "out of memory");
        return;
    }
    client__flush(e);
}

static void on_closed(void *arg, int rc, const char *why)
{
    struct endpoint *e = arg;
    char reason[ERRMSG_BYTES_MAX];
    bool cut_short = e->state == ENDPOINT_CONNECTING && (rc == E_EOF || rc == E_CLOSED);
    if (rc == E_PROTO || (cut_short && e->address.tls)) report_failure(e, why);
    if (e->state == ENDPOINT_CONNECTING) errmsg_set(&e->failure, "%s", why);
    (void)snprintf(reason, sizeof reason, "error reading from server: %s", why);
    endpoint_lost(e, reason);
}

static void on_proxy_failed(void *arg, const char *proxy, const char *why)
{
    const struct endpoint *e = arg;
    struct errmsg em;
    errmsg_set(&em, "proxy: %s; connected to %s directly", why, e->address.place);
    if (e->c->opts.on_failure != NULL) e->c->opts.on_failure(proxy, em.text);
    net_log_proxy_failure(e->c->opts.log, proxy, why);
}

static void begin_connect(struct endpoint *e)
{
    static const struct net_handler handler = {.opened = on_opened,
                                               .received = on_received,
                                               .drained = on_drained,
                                               .closed = on_closed,
                                               .proxy_failed = on_proxy_failed};
    const struct net_dial_opts opts = {.address = &e->address, .tls = e->c->tls};
    /* A client that runs for long picks up renewed files; bad ones leave the old in force. */
    if (e->dialled && e->address.tls && e->c->tls_has_files)
        (void)tls_context_load(e->c->tls, NULL);
    e->dialled = true;
    e->state = ENDPOINT_CONNECTING;
    int rc = net_dial(e->c->net, &opts, &handler, e, &e->socket);
    if (rc == 0) return;
    errmsg_set(&e->failure, "%s", err_text(rc));
    pause_endpoint(e);
}

static void on_timer(void *arg)
{
    struct endpoint *e = arg;
    if (e->state == ENDPOINT_WAITING) {
        begin_connect(e);
    } else {
        (void)grpc_client_conn_tick(e->conn, client__now(e->c));
        client__flush(e);
    }
}

void client__connect_all(struct client *c)
{
    for (size_t i = 0; i < c->endpoint_count; i++) {
        struct endpoint *e = &c->endpoints[(c->next + i) % c->endpoint_count];
        if (e->state == ENDPOINT_IDLE) begin_connect(e);
    }
}

static bool only_lookups_run(const struct client *c)
{
    bool resolving = false;
    for (const struct endpoint *e = c->endpoints; e < c->endpoints + c->endpoint_count; e++) {
        if (e->state == ENDPOINT_READY) return false;
        resolving = resolving || (e->socket != NULL && net_is_resolving(e->socket));
    }
    return resolving;
}

void client__await_lookups(struct client *c)
{
    const uint64_t poll_ns = 20 * UINT64_C(1000000); /* the end of a lookup is not an event */
    uint64_t began_ns = client__now(c);
    client__connect_all(c);
    while (!c->interrupted && only_lookups_run(c) &&
           client__now(c) - began_ns < c->opts.lookup_wait_ns)
        (void)client__wait(c, client__now(c) + poll_ns);
}

bool client__wait_for_endpoint(struct client *c, uint64_t deadline_ns)
{
    bool in_time = client__wait(c, deadline_ns);
    bool endless = deadline_ns == GRPC_NEVER && !c->was_connected;
    if (in_time && !endless) return true;
    for (size_t i = 0; i < c->endpoint_count; i++) {
        if (in_time && c->endpoints[i].failures <= QUIET_FAILURES_MAX) return true;
    }
    for (size_t i = 0; i < c->endpoint_count; i++) {
        struct endpoint *e = &c->endpoints[i];
        if (e->failure.text[0] != '\0') {
            report_failure(e, e->failure.text);
        } else if (e->reported == 0) {
            report_failure(e, "no response to the attempt to connect");
        }
    }
    return in_time;
}

/* Returns when `e` was last in trouble, or 0. Refusals count, or a learner, which is never silent,
 * would get every try once each voter has been late. */
static uint64_t trouble_ns(const struct endpoint *e)
{
    bool refuses = e->refused_ns > e->silent_ns && client__now(e->c) - e->refused_ns < REFUSAL_NS;
    return refuses ? e->refused_ns : e->silent_ns;
}

struct endpoint *client__pick(struct client *c)
{
    struct endpoint *best = NULL;
    for (size_t i = 0; i < c->endpoint_count; i++) {
        struct endpoint *e = &c->endpoints[c->next++ % c->endpoint_count];
        if (e->state != ENDPOINT_READY || grpc_client_conn_draining(e->conn)) continue;
        if (trouble_ns(e) == 0) return e;
        if (best == NULL || trouble_ns(e) < trouble_ns(best)) best = e;
    }
    return best;
}

/* --- endpoints ------------------------------------------------------------------------------------------- */

static bool cut_prefix(const char **text, const char *prefix)
{
    size_t n = strlen(prefix);
    if (strncasecmp(*text, prefix, n) != 0) return false;
    *text += n;
    return true;
}

/* Takes the scheme off `*text`; an endpoint without one, or with "unix", keeps `a->tls`. */
static void cut_scheme(const char **text, struct net_address *a)
{
    if (cut_prefix(text, "https://")) {
        a->tls = true;
    } else if (cut_prefix(text, "http://")) {
        a->tls = false;
    } else if (cut_prefix(text, "unixs:")) {
        a->tls = a->unix_socket = true;
    } else if (cut_prefix(text, "unix-abstract:")) {
        a->unix_socket = true;
        a->place[0] = '@';
    } else if (cut_prefix(text, "unix:")) {
        a->unix_socket = true;
    }
    if (a->unix_socket) (void)cut_prefix(text, "//");
}

/* Takes the scheme of one of gRPC's resolvers off `*text`, with its authority. Returns the port of
 * an endpoint without one. */
static const char *cut_resolver(const char **text)
{
    bool dns = cut_prefix(text, "dns://");
    if (!dns && !cut_prefix(text, "passthrough://")) return "";
    *text += strcspn(*text, "/");
    (void)cut_prefix(text, "/");
    return dns ? ":443" : "";
}

int client__tls_init(struct client *c, struct errmsg *em)
{
    struct tls_opts opts = c->opts.tls != NULL ? *c->opts.tls : (struct tls_opts){.verify = true};
    bool wanted = c->opts.tls != NULL;
    c->opts.tls = NULL; /* it was only lent */
    for (size_t i = 0; i < c->endpoint_count; i++)
        wanted = wanted || c->endpoints[i].address.tls;
    if (!wanted) return 0;
    opts.http2 = true;
    c->tls_has_files = opts.cert_file != NULL || opts.ca_file != NULL;
    int rc = tls_context_new(&opts, &c->tls, em);
    if (rc == 0 && c->tls_has_files) rc = tls_context_load(c->tls, em);
    return rc < 0 && rc != E_NOMEM ? E_CONFIG : rc;
}

void client_first_endpoint(const struct client *c, struct net_dial_opts *out)
{
    ASSERT(c->endpoint_count > 0);
    *out = (struct net_dial_opts){.address = &c->endpoints[0].address, .tls = c->tls};
}

const char *client_connect_failure(const struct client *c)
{
    ASSERT(c->endpoint_count > 0);
    return c->endpoints[0].failure.text;
}

bool client_server_certificate(const struct client *c, struct tls_certificate *out)
{
    ASSERT(c->endpoint_count > 0);
    const struct endpoint *e = &c->endpoints[0];
    return e->state == ENDPOINT_READY && net_server_certificate(e->socket, out);
}

int client_endpoint_parse(struct net_address *out, const char *text, bool tls, struct errmsg *em)
{
    const char *rest = text;
    struct net_address a = {.tls = tls, .proxy = NET_PROXY_GRPC};
    struct bytes host;
    struct bytes port;
    const char *default_port = cut_resolver(&rest);
    cut_scheme(&rest, &a);
    /* Of a URL only the host counts. */
    size_t len = a.unix_socket ? strlen(rest) : strcspn(rest, "/?#");
    for (size_t at; !a.unix_socket && (at = strcspn(rest, "@")) < len; len -= at + 1)
        rest += at + 1;
    if (len + strlen(default_port) + 1 >= sizeof a.place) {
        errmsg_set(em, "endpoint \"%.32s...\" is too long", text);
        return E_INVAL;
    }
    if (a.unix_socket || sock_split_host_port(bytes_of(rest, len), &host, &port, NULL) == 0)
        default_port = "";
    (void)snprintf(a.place + strlen(a.place), sizeof a.place - 1, "%.*s%s", (int)len, rest,
                   default_port);
    *out = a;
    return 0;
}

int client__endpoint_init(struct client *c, struct endpoint *e, const char *text, struct errmsg *em)
{
    *e = (struct endpoint){.c = c};
    bool tls = e == c->endpoints ? c->opts.tls != NULL : c->endpoints[0].address.tls;
    int rc = client_endpoint_parse(&e->address, text, tls, em);
    return rc < 0 ? rc : loop_timer_open(c->loop, on_timer, e, &e->timer);
}

void client__endpoint_deinit(struct endpoint *e)
{
    if (e->conn != NULL) grpc_client_conn_free(e->conn);
    e->conn = NULL;
    close_socket(e);
    if (e->timer != NULL) loop_timer_close(e->timer);
}
