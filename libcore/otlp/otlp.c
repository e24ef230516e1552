/* The export request is built by hand around the encoded spans:
 *
 *   1: ResourceSpans { 1: Resource, 2: ScopeSpans { 1: InstrumentationScope, 2: Span ... } }
 */
#include "otlp/otlp.h"

#include <stdatomic.h>

#include "base/backoff.h"
#include "base/err.h"
#include "client/client.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/rand.h"
#include "os/seed.h"
#include "os/thread.h"
#include "otlp/retry_int.h"
#include "otlp/variables_int.h"
#include "pb/wire.h"
#include "pb/writer.h"

static const char EXPORT_PATH[] = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
static const char SCOPE[] = "go.etcd.io/etcd"; /* as upstream, for queries that name it */
static const uint64_t MS = 1000000;

enum {
    BATCH_DELAY_MS = 1000,
    EXPORT_TIMEOUT_MS = 5000,
    PAUSE_MS_MIN = 4000, /* after the collector has refused an export; about as upstream */
    PAUSE_MS_MAX = 30000,
    ATTEMPTS_MAX = 5, /* for one batch */
    STOP_TIMEOUT_MS = 2000,
    RESOURCE_BYTES_MAX = 64 * 1024,
    VARIABLES_BYTES_MAX = 1024 * 1024,
    RESPONSE_BYTES_MAX = 64 * 1024,
    REQUEST_BYTES_MAX = TRACE_QUEUE_BYTES_MAX + 2 * RESOURCE_BYTES_MAX
};

struct otlp {
    struct otlp_opts opts;
    struct tracer *tracer;
    struct client *client;
    struct buf resource;
    struct otlp_pairs headers;
    struct arena variables;
    struct thread thread;
    struct latch stopping, finished;
    atomic_bool failing;   /* the last export failed */
    atomic_bool abandoned; /* the stop no longer waits */
    /* The thread's own: */
    struct backoff pauses;
    struct otlp_retry retry; /* of the last attempt */
    struct buf spans;
    struct buf request;
    struct buf response;
};

/* --- messages --------------------------------------------------------------------------------- */

/* Appends a KeyValue with a string to a Resource. */
static int put_attribute(struct buf *resource, struct bytes key, struct bytes value)
{
    if (!pb_utf8_valid(value)) return E_CONFIG;
    struct pb_writer w = pb_writer_take(resource);
    const size_t pair = pb_begin(&w, 1);
    pb_add_bytes(&w, 1, key);
    const size_t any = pb_begin(&w, 2);
    pb_add_bytes(&w, 1, value);
    pb_end(&w, any);
    pb_end(&w, pair);
    return pb_writer_give(&w, resource);
}

static int make_resource(struct otlp *o, const struct otlp_pairs *attributes, struct errmsg *em)
{
    int rc = 0;
    for (size_t i = 0; i < attributes->count && rc == 0; i++)
        rc = put_attribute(&o->resource, attributes->items[i].name, attributes->items[i].value);
    if (rc == 0 || rc == E_NOMEM) return rc;
    errmsg_set(em, "the service name and instance ID for tracing must be short and valid UTF-8");
    return E_CONFIG;
}

static int make_request(struct otlp *o)
{
    buf_reset(&o->request);
    struct pb_writer w = pb_writer_take(&o->request);
    const size_t resource_spans = pb_begin(&w, 1);
    pb_add_bytes(&w, 1, buf_bytes(&o->resource));
    const size_t scope_spans = pb_begin(&w, 2);
    const size_t scope = pb_begin(&w, 1);
    pb_add_bytes(&w, 1, bytes_str(SCOPE));
    pb_end(&w, scope);
    pb_add_raw(&w, buf_bytes(&o->spans));
    pb_end(&w, scope_spans);
    pb_end(&w, resource_spans);
    return pb_writer_give(&w, &o->request);
}

/* --- the thread ------------------------------------------------------------------------------- */

/* Logs only changes, so that a dead collector does not fill the log. */
static void log_change(struct otlp *o, int rc, const struct client_status *st)
{
    if (atomic_exchange(&o->failing, rc < 0) == (rc < 0)) return;
    if (rc == 0) {
        LOG(o->opts.log, LOG_INFO, "exporting spans again", LOGF_STR("address", o->opts.address));
        return;
    }
    const char *why = client_connect_failure(o->client);
    if (why[0] == '\0') why = st->code != GRPC_OK ? st->text : err_text(rc);
    LOG(o->opts.log, LOG_WARN, "cannot export spans; dropping them until the collector is back",
        LOGF_STR("address", o->opts.address), LOGF_STR("error", why));
}

static void on_status(void *arg, const struct grpc_status *status)
{
    struct otlp *o = arg;
    o->retry = otlp__retry_of(status);
}

/* Sends the request. The client paces its attempts to connect; those of a collector that is
 * overloaded are paced here, also from one batch to the next. */
static int send_request(struct otlp *o)
{
    const struct client_request req = {
        .path = EXPORT_PATH, .body = buf_bytes(&o->request), .timeout_ns = EXPORT_TIMEOUT_MS * MS};
    for (int attempt = 1;; attempt++) {
        struct client_status st = {GRPC_OK, ""};
        buf_reset(&o->response);
        o->retry = (struct otlp_retry){.allowed = false};
        int rc = client_unary(o->client, &req, &o->response, &st);
        if (rc != E_INTR) log_change(o, rc, &st);
        if (rc == 0) backoff_reset(&o->pauses);
        if (rc == 0 || !o->retry.allowed || o->retry.delay_ms > PAUSE_MS_MAX) return rc;
        uint64_t pause_ms = backoff_next_ms(&o->pauses);
        if (pause_ms < o->retry.delay_ms) pause_ms = o->retry.delay_ms;
        if (latch_wait_for(&o->stopping, pause_ms * MS)) return rc;
        if (attempt == ATTEMPTS_MAX) return rc;
    }
}

static void export_batch(struct otlp *o, size_t count)
{
    int rc = make_request(o);
    if (rc == 0) rc = send_request(o);
    /* The response's partial_success.rejected_spans. */
    const struct bytes partial = pb_first(buf_bytes(&o->response), 1).data;
    uint64_t lost = rc < 0 ? count : pb_first(partial, 1).value;
    if (lost > count) lost = count;
    tracer_count(o->tracer, (struct tracer_counts){.exported = count - lost, .dropped = lost});
}

static void run(void *arg)
{
    struct otlp *o = arg;
    bool closed = false;
    while (!closed) {
        size_t count = tracer_take(o->tracer, BATCH_DELAY_MS * MS, &o->spans, &closed);
        if (count > 0 && !atomic_load(&o->abandoned)) export_batch(o, count);
    }
    latch_open(&o->finished);
}

/* --- life ------------------------------------------------------------------------------------- */

static void otlp_free(struct otlp *o)
{
    client_free(o->client);
    tracer_free(o->tracer);
    arena_deinit(&o->variables);
    buf_deinit(&o->resource);
    buf_deinit(&o->spans);
    buf_deinit(&o->request);
    buf_deinit(&o->response);
    latch_deinit(&o->stopping);
    latch_deinit(&o->finished);
    alloc_free(&os_heap, o, sizeof *o);
}

enum { OWN_FILES = 1, CA_FILE = 2 };

static unsigned files_of(const struct tls_opts *tls)
{
    return (tls->ca_file != NULL ? CA_FILE : 0U) | (tls->cert_file != NULL ? OWN_FILES : 0U);
}

/* Creates the client with the CA file of `tls`, with its certificate and key, with both or with
 * neither. Spans have the names of keys, so TLS stays on in any case. */
static int try_client(struct otlp *o, struct tls_opts tls, unsigned files, struct errmsg *em)
{
    if ((files & CA_FILE) == 0) tls.ca_file = NULL;
    if ((files & OWN_FILES) == 0) tls.cert_file = tls.key_file = NULL;
    const struct client_opts client = {.endpoints = &o->opts.address,
                                       .endpoint_count = 1,
                                       .user_agent = "etcd-server",
                                       .metadata = o->headers.items,
                                       .metadata_count = o->headers.count,
                                       .tls = tls.verify ? &tls : NULL,
                                       .send_bytes_max = REQUEST_BYTES_MAX,
                                       .recv_bytes_max = RESPONSE_BYTES_MAX,
                                       .alloc = &os_heap,
                                       .on_status = on_status,
                                       .status_arg = o,
                                       .log = o->opts.log};
    return client_new(&client, &o->client, em);
}

/* Leaves out only the files that cannot be used. */
static int make_client(struct otlp *o, struct errmsg *em)
{
    static const char *const WARNINGS[] = {
        [0] = "tracing continues with the system's CAs, and without a client certificate",
        [OWN_FILES] = "tracing continues with the system's CAs",
        [CA_FILE] = "tracing continues without its client certificate"};
    const struct tls_opts tls = otlp__read_tls();
    const unsigned named = files_of(&tls);
    int rc = try_client(o, tls, named, em);
    if (rc != E_CONFIG || named == 0) return rc;
    const struct errmsg why = *em;
    unsigned files = named;
    do {
        files = (files - 1) & named; /* the next smaller subset */
        rc = try_client(o, tls, files, em);
    } while (rc == E_CONFIG && files != 0);
    LOG(o->opts.log, LOG_WARN, WARNINGS[files], LOGF_STR("error", why.text),
        LOGF_STR("advice", "correct the file that an OTEL_ variable names, and restart"));
    return rc;
}

int otlp_start(const struct otlp_opts *opts, struct otlp **out, struct errmsg *em)
{
    struct otlp *o = alloc_zero(&os_heap, sizeof *o);
    if (o == NULL) return E_NOMEM;
    o->opts = *opts;
    latch_init(&o->stopping);
    latch_init(&o->finished);
    backoff_init(&o->pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    buf_init(&o->resource, &os_heap, RESOURCE_BYTES_MAX);
    buf_init(&o->spans, &os_heap, TRACE_QUEUE_BYTES_MAX);
    buf_init(&o->request, &os_heap, REQUEST_BYTES_MAX);
    buf_init(&o->response, &os_heap, RESPONSE_BYTES_MAX);
    struct tracer_opts tracer = {
        .rate_per_million = opts->rate_per_million, .clock = &os_clock, .alloc = &os_heap};
    os_rand.fill(os_rand.arg, tracer.seed, sizeof tracer.seed);
    struct otlp_pairs attributes = {.count = 0};
    arena_init(&o->variables, &os_heap, VARIABLES_BYTES_MAX);
    int rc = otlp__read_variables(opts, &o->variables, &attributes, &o->headers);
    if (rc == 0) rc = make_resource(o, &attributes, em);
    if (rc == 0) rc = tracer_new(&tracer, &o->tracer);
    if (rc == 0) rc = make_client(o, em);
    if (rc == 0) rc = thread_start(&o->thread, "otlp", run, o, em);
    if (rc < 0) {
        otlp_free(o);
        return rc;
    }
    *out = o;
    return 0;
}

struct tracer *otlp_tracer(const struct otlp *o)
{
    return o == NULL ? NULL : o->tracer;
}

void otlp_stop(struct otlp *o)
{
    if (o == NULL) return;
    tracer_close(o->tracer);
    if (atomic_load(&o->failing) || !latch_wait_for(&o->finished, STOP_TIMEOUT_MS * MS)) {
        atomic_store(&o->abandoned, true);
        client_interrupt(o->client);
        latch_open(&o->stopping);
    }
    thread_join(&o->thread);
    otlp_free(o);
}
