/* /proxy/metrics in Prometheus' text format, with upstream's names and types. */
#include "proxy/proxy_int.h"

#include "base/prom.h"
#include "client/client.h"
#include "os/clock.h"
#include "os/proc.h"
#include "tls/clients.h"

struct sample {
    const char *name;
    const char *type;
    const char *help;
    double value;
};

static int put_samples(const struct proxy *p, struct buf *out)
{
    struct proc_stats process = {0};
    uint64_t watchers = 0;
    uint64_t events = 0;
    (void)proc_stats_read(&process);
    proxy__watches_count(p, &watchers, &events);
    const struct sample samples[] = {
        {"etcd_grpc_proxy_cache_hits_total", "gauge", "Serializable reads served from the cache.",
         (double)p->cache_hits},
        {"etcd_grpc_proxy_cache_keys_total", "gauge", "Responses in the cache.",
         (double)p->cache.entries.count},
        {"etcd_grpc_proxy_cache_misses_total", "gauge", "Serializable reads that were forwarded.",
         (double)p->cache_misses},
        {"etcd_grpc_proxy_client_connections", "gauge", "Open connections of clients.",
         (double)p->conn_count},
        {"etcd_grpc_proxy_events_coalescing_total", "counter",
         "Watch responses that the cluster did not have to send.", (double)events},
        {"etcd_grpc_proxy_held_bytes", "gauge", "Memory that counts against the limit.",
         (double)proxy__memory_used(p)},
        {"etcd_grpc_proxy_memory_limit_bytes", "gauge", "The memory limit.",
         (double)proxy__memory_limit(p)},
        {"etcd_grpc_proxy_slowed_resets_total", "counter",
         "Stream resets for which reading from a client was paused.", (double)p->resets_slowed},
        {"etcd_grpc_proxy_watchers_coalescing_total", "gauge",
         "Watchers that share the watch of another.", (double)watchers},
        {"process_cpu_seconds_total", "counter", "User and system CPU time.", process.cpu_s},
        {"process_max_fds", "gauge", "Limit of open file descriptors.", (double)process.max_fds},
        {"process_open_fds", "gauge", "Open file descriptors.", (double)process.open_fds},
        {"process_resident_memory_bytes", "gauge", "Resident memory.",
         (double)process.resident_bytes},
        {"process_start_time_seconds", "gauge", "Start time since the Unix epoch.",
         process.start_time_s},
        {"process_virtual_memory_bytes", "gauge", "Virtual memory.",
         (double)process.virtual_bytes}};
    int rc = 0;
    for (size_t i = 0; i < sizeof samples / sizeof *samples && rc == 0; i++) {
        rc = prom_put_head(out, samples[i].name, samples[i].type, samples[i].help);
        if (rc == 0) rc = prom_put_value(out, samples[i].name, NULL, samples[i].value);
    }
    return rc;
}

/* A NULL `code` is left out. */
static int put_count(struct buf *out, const char *name, const char *code, const struct method *m,
                     uint64_t count)
{
    static const char *const TYPES[] = {[GRPC_UNARY] = "unary",
                                        [GRPC_SERVER_STREAM] = "server_stream",
                                        [GRPC_CLIENT_STREAM] = "client_stream",
                                        [GRPC_BIDI] = "bidi_stream"};
    const char *const *labels = PROM_LABELS("grpc_code", code, "grpc_method", m->name,
                                            "grpc_service", m->service, "grpc_type",
                                            TYPES[m->kind]);
    return prom_put_count(out, name, code != NULL ? labels : labels + 2, count);
}

static int put_handled(const struct proxy *p, struct buf *out)
{
    static const char NAME[] = "grpc_server_handled_total";
    int rc = prom_put_head(out, NAME, "counter", "Calls that have ended, by status.");
    for (const struct method *m = p->methods; m < p->methods + p->method_count; m++) {
        for (int code = 0; code < PROXY_CODES && rc == 0; code++) {
            if (m->handled[code] == 0) continue;
            rc = put_count(out, NAME, client_code_name((enum grpc_code)code), m, m->handled[code]);
        }
    }
    return rc;
}

static int put_client_expiry(const struct proxy *p, struct buf *out)
{
    static const char NAME[] = "etcd_grpc_proxy_tls_client_certificate_expiry_timestamp_seconds";
    const int64_t now_s = (int64_t)(os_clock.wall_ns(os_clock.arg) / 1000000000);
    if (p->listen_tls == NULL) return 0;
    int rc = prom_put_head(out, NAME, "gauge", "The Unix time at which a client's chain expires.");
    return rc < 0 ? rc : tls_clients_put_expiry(p->listen_tls, NAME, "client", now_s, out);
}

int proxy__put_metrics(const struct proxy *p, struct buf *out)
{
    static const char *const COUNTERS[][2] = {
        {"grpc_server_msg_received_total", "Messages received from clients."},
        {"grpc_server_msg_sent_total", "Messages sent to clients."},
        {"grpc_server_started_total", "Calls that have begun."}};
    int rc = put_samples(p, out);
    if (rc == 0) rc = put_client_expiry(p, out);
    if (rc == 0) rc = put_handled(p, out);
    for (size_t i = 0; i < sizeof COUNTERS / sizeof *COUNTERS && rc == 0; i++) {
        rc = prom_put_head(out, COUNTERS[i][0], "counter", COUNTERS[i][1]);
        for (const struct method *m = p->methods; m < p->methods + p->method_count; m++) {
            const uint64_t counts[] = {m->received, m->sent, m->started};
            if (m->started == 0) continue;
            if (rc == 0) rc = put_count(out, COUNTERS[i][0], NULL, m, counts[i]);
        }
    }
    return rc;
}
