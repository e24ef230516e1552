/* Endpoints and their connections; see client/channel.h. */
#include "client/channel.h"

#include <stdio.h>
#include <string.h>

#include "base/crc32c.h"
#include "client/client.h"
#include "client/endpoint.h"
#include "os/clock.h"
#include "os/seed.h"
#include "tls/tls.h"

enum {
    NS_PER_MS = 1000 * 1000,
    PAUSE_MS_MIN = 50,
    PAUSE_MS_MAX = 1000,   /* a lease of a few seconds must survive the restart of its member */
    REFUSAL_MS = 5 * 1000, /* longer than the pauses of a try at each of many endpoints */
    SILENCE_MS = 20 * 1000 /* long enough for keepalive pings to give up a frozen member */
};

static uint64_t now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

/* --- giving up a connection ------------------------------------------------------------------- */

/* Reports the loss, and has `e` dialled again: at once if the server is well. */
static void redial(struct client_endpoint *e, enum client_loss loss, const char *why)
{
    const struct client_channel_opts *o = &e->channel->opts;
    e->link = NULL;
    e->replacing = loss == CLIENT_SPENT || loss == CLIENT_REFUSED;
    e->sent_away &= e->replacing;
    if (loss == CLIENT_UNREACHABLE || loss == CLIENT_MISMATCH) errmsg_set(&e->failure, "%s", why);
    if (!e->replacing && e->failures++ == 0)
        backoff_init(&e->pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    loop_timer_start(e->pause, e->replacing ? 0 : backoff_next_ms(&e->pauses), 0);
    o->events->down(o->arg, e, loss, why);
}

/* Takes the connection from its endpoint, if it still has one. */
static void retire(struct client_link *l, enum client_loss loss, const char *why)
{
    struct client_endpoint *e = l->endpoint;
    l->endpoint = NULL;
    if (e != NULL) redial(e, loss == CLIENT_LOST && !l->ready ? CLIENT_UNREACHABLE : loss, why);
}

static void link_close(struct client_link *l, enum client_loss loss, const char *why)
{
    struct client_channel_opts *o = &l->channel->opts;
    char reason[ERRMSG_BYTES_MAX];
    if (l->grpc != NULL) {
        if (grpc_client_conn_pinged_too_often(l->grpc) &&
            o->grpc.keepalive_time_ns < GRPC_NEVER / 2)
            o->grpc.keepalive_time_ns *= 2;
        (void)snprintf(reason, sizeof reason, "%s: %s", o->lost_text, why);
        grpc_client_conn_lost(l->grpc, reason);
        grpc_client_conn_free(l->grpc);
    }
    retire(l, loss, why);
    net_close(l->net);
    if (l->timer != NULL) loop_timer_close(l->timer);
    list_remove(&l->link);
    alloc_free(o->alloc, l, sizeof *l);
}

/* --- writing and reading ---------------------------------------------------------------------- */

static void arm(struct client_link *l, uint64_t due_ns, uint64_t from_ns)
{
    if (due_ns >= l->armed_ns) return;
    l->armed_ns = due_ns;
    loop_timer_start(l->timer, due_ns > from_ns ? (due_ns - from_ns) / NS_PER_MS + 1 : 1, 0);
}

/* on_drained() continues after a short write, and on_closed() reports a failed one. */
static void write_out(struct client_link *l)
{
    uint8_t *out = l->channel->opts.pull_buffer;
    const uint64_t now = now_ns();
    l->has_output = false; /* the events of calls may queue more */
    const uint64_t due_ns = grpc_client_conn_tick(l->grpc, now);
    while (net_queued(l->net) == 0) {
        size_t len = grpc_client_conn_pull(l->grpc, out, GRPC_PULL_BYTES, now);
        if (len == 0 || net_write(l->net, bytes_of(out, len)) < 0) break;
    }
    if (grpc_client_conn_spent(l->grpc)) retire(l, CLIENT_SPENT, "");
    const bool idle = grpc_client_conn_call_count(l->grpc) == 0;
    if (grpc_client_conn_done(l->grpc) || (l->endpoint == NULL && idle)) {
        link_close(l, CLIENT_LOST,
                   l->ready ? "the server has closed it or does not respond"
                            : "no response to the attempt to connect");
    } else {
        arm(l, due_ns, now);
    }
}

void client_link_flush(struct client_link *l)
{
    if (l == NULL || l->grpc == NULL) return;
    const struct client_channel_opts *o = &l->channel->opts;
    if (o->events->output == NULL) {
        write_out(l);
    } else {
        l->has_output = true;
        o->events->output(o->arg);
    }
}

void client_channel_flush(struct client_channel *ch)
{
    struct list *at = NULL;
    struct list *next = NULL;
    LIST_EACH_SAFE(&ch->links, at, next)
    {
        struct client_link *l = LIST_OBJECT(at, struct client_link, link);
        if (l->has_output) write_out(l);
    }
}

static void on_drained(void *arg)
{
    client_link_flush(arg);
}

static void on_link_timer(void *arg)
{
    struct client_link *l = arg;
    l->armed_ns = GRPC_NEVER;
    client_link_flush(l);
}

/* Returns what is wrong with the server, or NULL. */
static const char *feed(struct client_link *l, struct bytes data)
{
    if (!l->ready && data.len >= 5 && memcmp(data.data, "HTTP/", 5) == 0) {
        return net_is_tls(l->net)
                   ? "the server responded with HTTP/1, not gRPC; use a client URL, not a peer URL"
                   : "the server responded with HTTP/1, not gRPC; if it uses TLS, use https:// and "
                     "--cacert";
    }
    int rc = grpc_client_conn_feed(l->grpc, data.data, data.len, now_ns());
    if (rc == E_NOMEM) return err_text(rc);
    return rc < 0 ? "it does not speak gRPC; check that this is a client URL, and its scheme"
                  : NULL;
}

static void on_received(void *arg, struct bytes data)
{
    struct client_link *l = arg;
    const struct client_channel_opts *o = &l->channel->opts;
    if (l->endpoint != NULL) l->endpoint->silent_ns = 0;
    const char *problem = feed(l, data);
    if (problem != NULL) {
        link_close(l, l->ready ? CLIENT_LOST : CLIENT_MISMATCH, problem);
        return;
    }
    if (l->endpoint != NULL && grpc_client_conn_sent_away(l->grpc)) {
        l->endpoint->sent_away = true;
        retire(l, CLIENT_REFUSED, "");
    }
    if (grpc_client_conn_draining(l->grpc) && !grpc_client_conn_spent(l->grpc))
        retire(l, CLIENT_LOST, "the server is stopping");
    struct client_endpoint *e = l->endpoint;
    if (!l->ready && e != NULL && grpc_client_conn_ready(l->grpc)) {
        l->ready = true;
        o->events->up(o->arg, e);
        e->failures = 0;
        e->failure.text[0] = '\0';
        e->replacing = e->sent_away = false;
    }
    client_link_flush(l);
}

/* --- dialling --------------------------------------------------------------------------------- */

static void on_opened(void *arg)
{
    struct client_link *l = arg;
    struct grpc_client_opts o = l->channel->opts.grpc;
    o.authority = client_endpoint_authority(&l->endpoint->address);
    o.scheme = l->endpoint->address.tls ? "https" : "http";
    l->grpc = grpc_client_conn_new(&o, now_ns());
    if (l->grpc == NULL) {
        link_close(l, CLIENT_LOST, err_text(E_NOMEM));
    } else {
        client_link_flush(l);
    }
}

/* A server that rejects the client's certificate may just close the connection. */
static void on_closed(void *arg, int rc, const char *why)
{
    struct client_link *l = arg;
    const bool tls = l->endpoint != NULL && l->endpoint->address.tls;
    const bool rejected = rc == E_PROTO || (tls && (rc == E_EOF || rc == E_CLOSED));
    link_close(l, rejected && !l->ready ? CLIENT_MISMATCH : CLIENT_LOST, why);
}

static void on_proxy_failed(void *arg, const char *proxy, const char *why)
{
    const struct client_link *l = arg;
    const struct client_channel_opts *o = &l->channel->opts;
    if (l->endpoint != NULL) o->events->proxy_failed(o->arg, l->endpoint, proxy, why);
}

static void dial(void *arg)
{
    static const struct net_handler HANDLER = {.opened = on_opened,
                                               .received = on_received,
                                               .drained = on_drained,
                                               .closed = on_closed,
                                               .proxy_failed = on_proxy_failed};
    struct client_endpoint *e = arg;
    const struct client_channel_opts *o = &e->channel->opts;
    /* A client that runs for long picks up renewed files; bad ones leave the old in force. */
    if (e->dialled && e->address.tls && o->reloads_tls) (void)tls_context_load(o->tls, NULL);
    e->dialled = true;
    struct client_link *l = e->link = alloc_new(o->alloc, sizeof *l);
    if (l == NULL) {
        redial(e, CLIENT_UNREACHABLE, err_text(E_NOMEM));
        return;
    }
    *l = (struct client_link){.channel = e->channel, .endpoint = e, .armed_ns = GRPC_NEVER};
    list_push_back(&e->channel->links, &l->link);
    const struct net_dial_opts opts = {&e->address, o->tls, o->dial_timeout_ms};
    int rc = loop_timer_open(o->loop, on_link_timer, l, &l->timer);
    if (rc == 0) rc = net_dial(o->net, &opts, &HANDLER, l, &l->net);
    if (rc < 0) link_close(l, CLIENT_LOST, err_text(rc));
}

void client_channel_connect(struct client_channel *ch)
{
    for (size_t i = 0; i < ch->count; i++) {
        struct client_endpoint *e = ch->endpoints[(ch->next + i) % ch->count];
        if (!e->dialled) dial(e);
    }
}

/* --- choosing --------------------------------------------------------------------------------- */

bool client_endpoint_is_up(const struct client_endpoint *e)
{
    return e->link != NULL && e->link->ready && !grpc_client_conn_draining(e->link->grpc);
}

static uint64_t if_recent(uint64_t at_ns, uint64_t within_ms)
{
    return at_ns != 0 && now_ns() - at_ns < within_ms * NS_PER_MS ? at_ns : 0;
}

/* Returns when `e` was last in trouble, or 0. Refusals count, or a learner, which is never silent,
 * would get every try once each voter has been late. */
static uint64_t trouble_ns(const struct client_endpoint *e)
{
    const uint64_t refused_ns = if_recent(e->refused_ns, REFUSAL_MS);
    const uint64_t silent_ns = if_recent(e->silent_ns, SILENCE_MS);
    return refused_ns > silent_ns ? refused_ns : silent_ns;
}

struct client_link *client_channel_pick(struct client_channel *ch)
{
    struct client_link *best = NULL;
    uint64_t best_ns = GRPC_NEVER;
    for (size_t i = 0; i < ch->count && best_ns != 0; i++) {
        const struct client_endpoint *e = ch->endpoints[ch->next++ % ch->count];
        const uint64_t at_ns = client_endpoint_is_up(e) ? trouble_ns(e) : GRPC_NEVER;
        if (at_ns >= best_ns) continue;
        best = e->link;
        best_ns = at_ns;
    }
    return best;
}

void client_link_note_lag(struct client_link *l)
{
    if (l->endpoint != NULL) l->endpoint->refused_ns = now_ns();
}

void client_link_note_silence(struct client_link *l)
{
    if (l->endpoint != NULL) l->endpoint->silent_ns = now_ns();
}

/* A member that has stepped aside ends the connection along with its refusal, so that a balancer
 * can choose another member. Our members also refuse streams while a connection has too many unread
 * responses; those of a few calls must not keep all others out. Both get a new connection. */
bool client_link_note_end(struct client_link *l, const struct grpc_status *status)
{
    if (status->code != GRPC_UNAVAILABLE && !client_try_elsewhere(status->code, status->text))
        return status->unprocessed;
    const bool draining = grpc_client_conn_draining(l->grpc);
    const bool seen_off = draining && client_error(status->code, status->text) == E_STEPPED_ASIDE;
    client_link_note_lag(l);
    if (seen_off || (status->unprocessed && !draining)) retire(l, CLIENT_REFUSED, "");
    return seen_off || status->unprocessed;
}

/* --- the set of endpoints --------------------------------------------------------------------- */

/* Its connection completes the calls that it has. */
static void endpoint_free(struct client_endpoint *e)
{
    struct client_link *l = e->link;
    if (l != NULL) l->endpoint = NULL;
    if (l != NULL && !l->ready) {
        link_close(l, CLIENT_LOST, "");
    } else if (l != NULL) {
        arm(l, 0, 0);
    }
    loop_timer_close(e->pause);
    alloc_free(e->channel->opts.alloc, e, sizeof *e);
}

static struct client_endpoint *endpoint_new(struct client_channel *ch, const struct net_address *a)
{
    struct client_endpoint *e = alloc_new(ch->opts.alloc, sizeof *e);
    if (e == NULL) return NULL;
    *e = (struct client_endpoint){.channel = ch, .address = *a};
    if (loop_timer_open(ch->opts.loop, dial, e, &e->pause) == 0) return e;
    alloc_free(ch->opts.alloc, e, sizeof *e);
    return NULL;
}

/* Of a `set`, these functions use only `endpoints`, `count` and `capacity`. */
static struct client_endpoint *find(const struct client_channel *set, const struct net_address *a)
{
    for (size_t i = 0; i < set->count; i++) {
        const struct net_address *b = &set->endpoints[i]->address;
        if (a->tls == b->tls && a->unix_socket == b->unix_socket && strcmp(a->place, b->place) == 0)
            return set->endpoints[i];
    }
    return NULL;
}

static int set_reserve(struct client_channel *set, const struct alloc *alloc, size_t count)
{
    set->capacity = count + 1;
    set->endpoints = alloc_new(alloc, set->capacity * sizeof(struct client_endpoint *));
    return set->endpoints == NULL ? E_NOMEM : 0;
}

/* Frees `set`, and those of its endpoints that are not in `keep`. */
static void set_free(const struct client_channel *set, const struct alloc *alloc,
                     const struct client_channel *keep)
{
    for (size_t i = 0; i < set->count; i++) {
        struct client_endpoint *e = set->endpoints[i];
        if (find(keep, &e->address) != e) endpoint_free(e);
    }
    alloc_free(alloc, set->endpoints, set->capacity * sizeof(struct client_endpoint *));
}

/* Adds `e` unless it is NULL for lack of memory. */
static int set_add(struct client_channel *set, struct client_endpoint *e)
{
    if (e == NULL) return E_NOMEM;
    set->endpoints[set->count++] = e;
    return 0;
}

int client_channel_open(struct client_channel *ch, const struct client_channel_opts *opts,
                        const char *const *urls, size_t count, struct errmsg *em)
{
    /* The endpoint that is dialled first usually gets the first call, so with a fixed start all
     * short-lived clients would use the same member. */
    const uint64_t now = now_ns();
    *ch = (struct client_channel){.opts = *opts, .next = crc32c(bytes_of(&now, sizeof now))};
    list_init(&ch->links);
    int rc = set_reserve(ch, opts->alloc, count);
    for (size_t i = 0; i < count && rc == 0; i++) {
        struct net_address a;
        rc = client_endpoint_parse(&a, urls[i],
                                   i == 0 ? opts->prefers_tls : ch->endpoints[0]->address.tls, em);
        if (rc == 0) rc = set_add(ch, endpoint_new(ch, &a));
        if (rc == 0 && a.tls) ch->secure = true;
    }
    return rc;
}

static int add_advertised(struct client_channel *ch, struct client_channel *set, const char *url,
                          struct errmsg *em)
{
    struct net_address a;
    int rc = client_endpoint_parse(&a, url, ch->secure, em);
    if (rc < 0 || find(set, &a) != NULL) return rc;
    struct client_endpoint *e = find(ch, &a);
    return set_add(set, e != NULL ? e : endpoint_new(ch, &a));
}

int client_channel_follow(struct client_channel *ch, const char **urls, size_t *count,
                          struct errmsg *em)
{
    struct client_channel wanted = {.count = 0};
    size_t kept = 0;
    for (size_t i = 0; i < *count; i++) {
        if (!ch->secure || !client_endpoint_drops_tls(urls[i])) urls[kept++] = urls[i];
    }
    *count = kept;
    if (kept == 0) {
        errmsg_set(em, "no member advertises a client URL%s", ch->secure ? " with TLS" : "");
        return E_NOTFOUND;
    }
    int rc = set_reserve(&wanted, ch->opts.alloc, kept);
    for (size_t i = 0; i < kept && rc == 0; i++)
        rc = add_advertised(ch, &wanted, urls[i], em);
    if (rc < 0) {
        set_free(&wanted, ch->opts.alloc, ch);
        return rc;
    }
    set_free(ch, ch->opts.alloc, &wanted);
    ch->endpoints = wanted.endpoints;
    ch->count = wanted.count;
    ch->capacity = wanted.capacity;
    client_channel_connect(ch);
    return 0;
}

void client_channel_close(struct client_channel *ch)
{
    if (ch->endpoints == NULL) return;
    set_free(ch, ch->opts.alloc, &(struct client_channel){.count = 0});
    ch->endpoints = NULL;
    ch->count = 0;
    while (!list_empty(&ch->links))
        link_close(LIST_OBJECT(ch->links.next, struct client_link, link), CLIENT_LOST,
                   "the client is stopping");
}
