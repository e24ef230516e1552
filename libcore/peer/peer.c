/* The life of a transport. A stop has three steps, all on the peer thread: flush, close
 * everything, and then refuse further tasks and run those that were already posted. */
#include <inttypes.h>
#include <stdio.h>

#include "net/source.h"
#include "os/clock.h"
#include "peer/server_int.h"
#include "tls/tls.h"

enum {
    TIMEOUT_DEFAULT_MS = 5000,
    PIPELINE_CONNS = 4, /* as upstream */
    STOP_POLL_MS = 1
};

bool peer__post(struct peer_transport *t, struct task *task)
{
    mutex_lock(&t->post_lock);
    bool open = !t->closed;
    if (open) loop_post(t->dialer.loop, task);
    mutex_unlock(&t->post_lock);
    return open;
}

uint64_t peer__mono_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

uint64_t peer__renewals(const struct peer_transport *t)
{
    uint64_t count = tls_context_renewals(t->opts.dial_tls);
    for (size_t i = 0; i < t->opts.listener_count; i++) {
        count += tls_context_renewals(t->acceptors[i].of.tls);
    }
    return count;
}

void peer__id_text(uint64_t id, char out[PEER_ID_TEXT_BYTES])
{
    (void)snprintf(out, PEER_ID_TEXT_BYTES, "%" PRIx64, id);
}

size_t peer__fields(struct peer_transport *t, const char *name, const char *value,
                    struct http1_field out[PEER_FIELDS_MAX])
{
    enum { COMMON = PEER_FIELDS_MAX - PEER_LINEAGE_FIELDS };
    const char *const texts[COMMON][2] = {
        {"X-Server-From", t->id_text},
        {"X-Server-Version", t->version},
        {"X-Min-Cluster-Version", "3.0.0"},
        {"X-Etcd-Cluster-ID", t->cluster_text},
        {"X-PeerURLs", (const char *)t->urls.data},
        {name, value},
    };
    for (size_t i = 0; i < COMMON; i++) {
        out[i] = (struct http1_field){bytes_str(texts[i][0]), bytes_str(texts[i][1])};
    }
    return COMMON + peer__lineage_fields(t, &out[COMMON]);
}

int peer__urls_join(struct buf *out, const struct alloc *alloc, const char *const *urls,
                    size_t count)
{
    buf_init(out, alloc, (size_t)PEER_URLS_MAX * PEER_URL_BYTES_MAX + 1);
    int rc = 0;
    for (size_t i = 0; i < count && i < PEER_URLS_MAX && rc == 0; i++) {
        rc = buf_printf(out, "%s%.*s", i > 0 ? "," : "", PEER_URL_BYTES_MAX - 1, urls[i]);
    }
    return rc < 0 ? rc : buf_put_u8(out, 0);
}

/* --- stopping --------------------------------------------------------------------------------- */

static void close_all(struct peer_transport *t)
{
    t->down = true;
    peer__members_close(t);
    peer__server_close(t);
    peer__pool_close(&t->pipeline);
    peer__pool_close(&t->requests);
    loop_timer_close(t->stop_timer);
    mutex_lock(&t->post_lock);
    t->closed = true;
    mutex_unlock(&t->post_lock);
}

static void on_stop_timer(void *arg)
{
    struct peer_transport *t = arg;
    bool flushed = peer__server_flushed(t) && t->pipeline.call_count == 0;
    if (flushed || peer__mono_ns() >= t->stop_ns) loop_stop(t->dialer.loop);
}

static void on_stop(struct task *task)
{
    struct peer_transport *t = LIST_OBJECT(task, struct peer_transport, stop_task);
    t->stop_ns = peer__mono_ns() + (uint64_t)PEER_STOP_FLUSH_MS * 1000000;
    loop_timer_start(t->stop_timer, STOP_POLL_MS, STOP_POLL_MS);
}

static void finish(struct peer_transport *t)
{
    close_all(t);
    loop_run_once(t->dialer.loop);
}

static void run(void *arg)
{
    struct peer_transport *t = arg;
    loop_run(t->dialer.loop);
    finish(t);
}

void peer_transport_stop(struct peer_transport *t)
{
    if (t->stopped) return;
    t->stopped = true;
    if (!t->started) {
        finish(t);
        return;
    }
    t->stop_task.run = on_stop;
    loop_post(t->dialer.loop, &t->stop_task);
    thread_join(&t->thread);
}

/* --- creating and freeing --------------------------------------------------------------------- */

static void release(struct peer_transport *t)
{
    peer__members_free(t);
    net_free(t->dialer.net);
    loop_free(t->dialer.loop);
    buf_deinit(&t->urls);
    mutex_deinit(&t->post_lock);
    mutex_deinit(&t->members_lock);
    alloc_free(t->opts.alloc, t, sizeof *t);
}

void peer_transport_free(struct peer_transport *t)
{
    if (t == NULL) return;
    peer_transport_stop(t);
    ASSERT(atomic_load(&t->held_bytes) == 0);
    release(t);
}

static void configure(struct peer_transport *t, const struct peer_opts *opts)
{
    t->opts = *opts;
    t->opts.urls = NULL;
    t->opts.version = NULL;
    t->opts.listeners = NULL;
    if (opts->read_timeout_ms == 0) t->opts.read_timeout_ms = TIMEOUT_DEFAULT_MS;
    if (opts->write_timeout_ms == 0) t->opts.write_timeout_ms = TIMEOUT_DEFAULT_MS;
    if (opts->dial_timeout_ms == 0) t->opts.dial_timeout_ms = TIMEOUT_DEFAULT_MS;
    t->dialer = (struct peer_dialer){.alloc = opts->alloc,
                                     .tls = opts->dial_tls,
                                     .timeout_ms = t->opts.dial_timeout_ms,
                                     .log = opts->log};
    peer__id_text(opts->id, t->id_text);
    peer__id_text(opts->cluster_id, t->cluster_text);
    (void)snprintf(t->version, sizeof t->version, "%s", opts->version);
    for (size_t i = 0; i < opts->listener_count; i++) {
        t->acceptors[i] = (struct peer_acceptor){t, opts->listeners[i]};
    }
    mutex_init(&t->post_lock);
    mutex_init(&t->members_lock);
    list_init(&t->members);
    list_init(&t->conns);
    list_init(&t->snapshots_out);
    peer__pool_init(&t->pipeline, &t->dialer, PIPELINE_CONNS, false);
    peer__pool_init(&t->requests, &t->dialer, PEER_REQUEST_CONNS_MAX, true);
}

int peer_transport_new(const struct peer_opts *opts, struct peer_transport **out, struct errmsg *em)
{
    if (opts->listener_count > PEER_LISTENERS_MAX) {
        errmsg_set(em, "--listen-peer-urls has more than %d URLs; list fewer", PEER_LISTENERS_MAX);
        return E_INVAL;
    }
    struct peer_transport *t = alloc_zero(opts->alloc, sizeof *t);
    if (t == NULL) return E_NOMEM;
    configure(t, opts);
    int rc = peer__urls_join(&t->urls, opts->alloc, opts->urls, opts->url_count);
    if (rc == 0) rc = loop_new(opts->alloc, &t->dialer.loop, em);
    if (rc == 0) rc = net_new(t->dialer.loop, opts->alloc, &t->dialer.net);
    if (rc == 0) net_set_source(t->dialer.net, opts->source);
    if (rc == 0) net_log_refusals(t->dialer.net, opts->log, "rejected connection on peer endpoint");
    if (rc == 0) rc = loop_timer_open(t->dialer.loop, on_stop_timer, t, &t->stop_timer);
    if (rc == 0) {
        *out = t;
    } else {
        release(t);
    }
    return rc;
}

int peer_transport_start(struct peer_transport *t, struct errmsg *em)
{
    ASSERT(!t->started);
    ASSERT(!t->stopped);
    int rc = peer__server_start(t);
    if (rc < 0) errmsg_set(em, "cannot accept peer connections: %s", err_text(rc));
    if (rc == 0) rc = thread_start(&t->thread, "peer", run, t, em);
    t->started = rc == 0;
    return rc;
}
