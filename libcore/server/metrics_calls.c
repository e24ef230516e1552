/* Metrics with labels that are about requests: by method, by version, by kind. */
#include <ctype.h>

#include "base/err.h"
#include "server/metrics_int.h"

enum { NAME_BYTES_MAX = 48 };

static const char *const BOOLS[2] = {"false", "true"};

static bool is_empty(const struct histogram *h)
{
    for (unsigned i = 0; i <= HISTOGRAM_BUCKETS_MAX; i++) {
        if (counter_get(&h->bucket[i]) > 0) return false;
    }
    return true;
}

/* --- gRPC methods ------------------------------------------------------------------------------------------ */

static const char *const CODES[RPC_CODES] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

static const char *const KINDS[] = {[GRPC_UNARY] = "unary",
                                    [GRPC_SERVER_STREAM] = "server_stream",
                                    [GRPC_CLIENT_STREAM] = "client_stream",
                                    [GRPC_BIDI] = "bidi_stream"};

#define METHOD_LABELS(m)                                                                           \
    "grpc_method", (m).name, "grpc_service", (m).service, "grpc_type", KINDS[(m).kind]

static struct rpc_counts counts_of(const struct server *s, size_t method)
{
    struct rpc_counts sum = {0};
    for (unsigned i = 0; i < s->net.io_count; i++)
        rpc_thread_counts(conn_set_rpc(s->net.io[i].conns), method, &sum);
    return sum;
}

int server__put_handled(const struct scrape *c, const char *name, struct buf *out)
{
    int rc = 0;
    for (size_t m = 0; m < rpc_method_count(); m++) {
        struct rpc_counts n = counts_of(c->s, m);
        const struct rpc_method_name method = rpc_method_name(m);
        for (size_t code = 0; code < RPC_CODES && rc == 0; code++) {
            rc = prom_put_count(out, name,
                                PROM_LABELS("grpc_code", CODES[code], METHOD_LABELS(method)),
                                n.handled[code]);
        }
    }
    return rc;
}

static int put_methods(const struct scrape *c, const char *name, size_t offset, struct buf *out)
{
    int rc = 0;
    for (size_t m = 0; m < rpc_method_count() && rc == 0; m++) {
        struct rpc_counts n = counts_of(c->s, m);
        uint64_t value;
        const struct rpc_method_name method = rpc_method_name(m);
        memcpy(&value, (const char *)&n + offset, sizeof value);
        rc = prom_put_count(out, name, PROM_LABELS(METHOD_LABELS(method)), value);
    }
    return rc;
}

int server__put_received(const struct scrape *c, const char *name, struct buf *out)
{
    return put_methods(c, name, offsetof(struct rpc_counts, received), out);
}

int server__put_sent(const struct scrape *c, const char *name, struct buf *out)
{
    return put_methods(c, name, offsetof(struct rpc_counts, sent), out);
}

int server__put_started(const struct scrape *c, const char *name, struct buf *out)
{
    return put_methods(c, name, offsetof(struct rpc_counts, started), out);
}

/* Methods with a call so far, as upstream shows them. */
int server__put_handling(const struct scrape *c, const char *name, struct buf *out)
{
    int rc = 0;
    for (size_t m = 0; m < rpc_method_count() && rc == 0; m++) {
        struct histogram sum = {0};
        for (unsigned i = 0; i < c->s->net.io_count; i++)
            rpc_thread_handling(conn_set_rpc(c->s->net.io[i].conns), m, &sum);
        if (is_empty(&sum)) continue;
        const struct rpc_method_name method = rpc_method_name(m);
        rc = prom_put_histogram(out, name, PROM_LABELS(METHOD_LABELS(method)), &HISTOGRAM_CALLS,
                                &sum);
    }
    return rc;
}

int server__put_versions(const struct scrape *c, const char *name, struct buf *out)
{
    struct rpc_version_counts sum[RPC_VERSIONS_MAX];
    size_t count = 0;
    int rc = 0;
    for (unsigned i = 0; i < c->s->net.io_count; i++)
        count =
            rpc_thread_versions(conn_set_rpc(c->s->net.io[i].conns), sum, count, RPC_VERSIONS_MAX);
    for (size_t i = 0; i < count; i++) {
        const uint64_t values[] = {sum[i].stream, sum[i].unary};
        for (size_t k = 0; k < 2 && rc == 0; k++) {
            if (values[k] == 0) continue;
            rc = prom_put_count(out, name,
                                PROM_LABELS("client_api_version", sum[i].version, "type",
                                            k == 0 ? "stream" : "unary"),
                                values[k]);
        }
    }
    return rc;
}

/* --- durations --------------------------------------------------------------------------------------------- */

/* "lease_grant" as upstream's metrics have it: "LeaseGrant". */
static void camel_case(const char *field, char out[NAME_BYTES_MAX])
{
    size_t n = 0;
    bool upper = true;
    for (; *field != '\0' && n + 1 < NAME_BYTES_MAX; field++) {
        if (*field != '_') out[n++] = (char)(upper ? toupper((unsigned char)*field) : *field);
        upper = *field == '_';
    }
    out[n] = '\0';
}

int server__put_applies(const struct scrape *c, const char *name, struct buf *out)
{
    int rc = 0;
    for (size_t k = 0; k < apply_kind_count(); k++) {
        char op[NAME_BYTES_MAX];
        camel_case(apply_kind_name(k), op);
        for (size_t ok = 0; ok < 2 && rc == 0; ok++) {
            const struct histogram *h = &c->s->counts.apply[k][ok];
            if (is_empty(h)) continue;
            rc = prom_put_histogram(out, name,
                                    PROM_LABELS("op", op, "success", BOOLS[ok], "version", "v3"),
                                    &HISTOGRAM_100US_20, h);
        }
    }
    return rc;
}

int server__put_ranges(const struct scrape *c, const char *name, struct buf *out)
{
    int rc = 0;
    for (size_t ok = 0; ok < 2 && rc == 0; ok++) {
        if (is_empty(&c->times.range[ok])) continue;
        rc = prom_put_histogram(out, name, PROM_LABELS("success", BOOLS[ok]), &HISTOGRAM_100US_20,
                                &c->times.range[ok]);
    }
    return rc;
}

int server__put_requests(const struct scrape *c, const char *name, struct buf *out)
{
    int rc = 0;
    for (int r = 0; r < RPC_REQUESTS; r++) {
        for (size_t ok = 0; ok < 2 && rc == 0; ok++) {
            const struct histogram *h = &c->times.request[r][ok];
            if (is_empty(h)) continue;
            const char *type = rpc_request_name((enum rpc_request)r);
            rc = prom_put_histogram(out, name, PROM_LABELS("success", BOOLS[ok], "type", type),
                                    &HISTOGRAM_1MS_14, h);
        }
    }
    return rc;
}
