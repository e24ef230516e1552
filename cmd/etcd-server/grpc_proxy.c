/* `etcd-server grpc-proxy start`: the flags of the gRPC proxy, which is libcore/proxy. */
#include <signal.h>

#include "base/err.h"
#include "base/size.h"
#include "config/size.h"
#include "config/suites.h"
#include "discovery/endpoints.h"
#include "os/heap.h"
#include "os/proc.h"
#include "os/signal.h"
#include "proxy/proxy.h"
#include "subcommands.h"

enum {
    SEND_BYTES_IF_ZERO = 2 * 1024 * 1024, /* the defaults of upstream's client */
    RECV_BYTES_IF_ZERO = INT32_MAX,
    SPARE_DESCRIPTORS = 64 /* for the loop, the log, name lookups and connections to the cluster */
};

struct flags {
    struct subcommand_flags common;
    struct bytes advertise_client_url;
    bool auto_tls;
    struct bytes cacert;
    struct bytes cert;
    struct bytes cert_file;
    struct bytes client_crl_file;
    struct bytes data_dir;
    bool debug;
    int64_t dial_keepalive_time_ns;
    int64_t dial_keepalive_timeout_ns;
    struct bytes discovery_srv;
    struct bytes discovery_srv_name;
    bool enable_pprof;
    struct cli_words endpoints;
    int64_t sync_interval_ns;
    bool grpc_logging;
    struct bytes leasing_prefix;
    bool ordering;
    int64_t keepalive_interval_ns;
    int64_t keepalive_min_time_ns;
    int64_t keepalive_timeout_ns;
    bool insecure_discovery;
    bool skip_verify;
    struct bytes key;
    struct bytes key_file;
    struct bytes listen_addr;
    struct cli_words cipher_suites;
    int64_t max_concurrent_streams;
    int64_t max_recv_bytes;
    int64_t max_send_bytes;
    struct bytes memory_limit;
    struct bytes metrics_addr;
    struct bytes key_prefix;
    struct bytes password;
    struct bytes password_file;
    bool permit_without_stream;
    struct bytes resolver_prefix;
    int64_t resolver_ttl_s;
    int64_t validity_years;
    struct bytes tls_max_version;
    struct bytes tls_min_version;
    struct bytes trusted_ca_file;
    struct bytes user;
};

#define FLAG(name, kind, field, def, help)                                                         \
    {                                                                                              \
        name, CLI_##kind, 0, offsetof(struct flags, field), def, help, NULL                        \
    }

static const struct cli_flag FLAGS[] = {
    FLAG("advertise-client-url", STRING, advertise_client_url, "127.0.0.1:23790",
         "address of the proxy to return in the member list; if empty, the cluster's own members "
         "are listed"),
    FLAG("auto-tls", BOOL, auto_tls, NULL, "serve TLS with a generated certificate"),
    FLAG("cacert", STRING, cacert, NULL, "CA bundle for verifying the members"),
    FLAG(
        "cert", STRING, cert, NULL,
        "client certificate that the proxy presents to the members; it must not have a CommonName"),
    FLAG("cert-file", STRING, cert_file, NULL, "certificate that the proxy presents to clients"),
    FLAG("client-crl-file", STRING, client_crl_file, NULL,
         "revocation list for client certificates"),
    FLAG("data-dir", STRING, data_dir, "default.proxy",
         "directory for the certificate of --auto-tls"),
    FLAG("debug", BOOL, debug, NULL, "log at the debug level"),
    FLAG("dial-keepalive-time", DURATION, dial_keepalive_time_ns, NULL,
         "idle time after which a member is pinged; at least 10s"),
    FLAG("dial-keepalive-timeout", DURATION, dial_keepalive_timeout_ns, "20s",
         "wait this long for a member's response to a ping"),
    FLAG("discovery-srv", STRING, discovery_srv, NULL,
         "domain whose SRV records list the endpoints"),
    FLAG("discovery-srv-name", STRING, discovery_srv_name, NULL, "suffix of the SRV service names"),
    SUBCOMMAND_CORE_DUMPS_FLAG(offsetof(struct flags, common)),
    FLAG("enable-pprof", BOOL, enable_pprof, NULL,
         "has no effect: there is no Go runtime, so /debug/pprof returns 501"),
    FLAG("endpoints", LIST, endpoints, "127.0.0.1:2379", "members to forward to"),
    FLAG("endpoints-auto-sync-interval", DURATION, sync_interval_ns, NULL,
         "interval at which the endpoints are updated from the member list"),
    FLAG("experimental-enable-grpc-logging", BOOL, grpc_logging, NULL,
         "log each request and response, without values"),
    FLAG("experimental-leasing-prefix", STRING, leasing_prefix, NULL,
         "serve linearizable reads from a cache, and record the ownership of cached keys under "
         "this prefix"),
    FLAG("experimental-serializable-ordering", BOOL, ordering, NULL,
         "never let a serializable read return a lower revision than an earlier read"),
    FLAG("grpc-keepalive-interval", DURATION, keepalive_interval_ns, "2h0m0s",
         "idle time after which a client is pinged"),
    FLAG("grpc-keepalive-min-time", DURATION, keepalive_min_time_ns, "5s",
         "shortest interval at which a client may ping"),
    FLAG("grpc-keepalive-timeout", DURATION, keepalive_timeout_ns, "20s",
         "wait this long for a client's response to a ping"),
    FLAG("insecure-discovery", BOOL, insecure_discovery, NULL,
         "accept http endpoints from SRV records if none has https, and do not verify the "
         "discovered endpoints"),
    FLAG("insecure-skip-tls-verify", BOOL, skip_verify, NULL,
         "do not verify the members' certificates"),
    FLAG("key", STRING, key, NULL, "private key of --cert"),
    FLAG("key-file", STRING, key_file, NULL, "private key of --cert-file"),
    FLAG("listen-addr", STRING, listen_addr, "127.0.0.1:23790", "address to listen on"),
    FLAG("listen-cipher-suites", LIST, cipher_suites, NULL, "TLS 1.2 cipher suites for clients"),
    FLAG("max-concurrent-streams", INT, max_concurrent_streams, "4294967295",
         "maximum number of concurrent calls on a client connection"),
    FLAG("max-recv-bytes", INT, max_recv_bytes, "2147483647",
         "maximum size of a member's response, in bytes"),
    FLAG("max-send-bytes", INT, max_send_bytes, "1572864",
         "maximum size of a request to a member, in bytes"),
    FLAG("memory-limit", STRING, memory_limit, NULL,
         "memory limit, such as 1GiB, or auto; by default 512MiB, plus 64KiB for each connection"),
    FLAG("metrics-addr", STRING, metrics_addr, NULL,
         "URL of an additional listener for /metrics and /health"),
    FLAG("namespace", STRING, key_prefix, NULL,
         "prefix that is added to all keys, and hidden from clients"),
    FLAG("password", STRING, password, NULL, "password of --user"),
    FLAG("password-file", STRING, password_file, NULL,
         "file with the password of --user, which is read at each login"),
    FLAG("permit-without-stream", BOOL, permit_without_stream, NULL,
         "ping members even when no call is open"),
    FLAG("resolver-prefix", STRING, resolver_prefix, NULL, "register the proxy under this prefix"),
    FLAG("resolver-ttl", INT, resolver_ttl_s, NULL, "TTL of the registration, in seconds"),
    SUBCOMMAND_SANDBOX_FLAG(offsetof(struct flags, common)),
    FLAG("self-signed-cert-validity", INT, validity_years, "1",
         "years for which --auto-tls certificates are valid"),
    {"tls-max-version", CLI_STRING, 0, offsetof(struct flags, tls_max_version), NULL,
     "highest TLS version for clients", "TLS1.2 TLS1.3"},
    {"tls-min-version", CLI_STRING, 0, offsetof(struct flags, tls_min_version), "TLS1.2",
     "lowest TLS version for clients", "TLS1.2 TLS1.3"},
    FLAG("trusted-ca-file", STRING, trusted_ca_file, NULL,
         "CA bundle for verifying clients, which must then present a certificate"),
    FLAG("user", STRING, user, NULL,
         "name[:password] for the proxy's own requests: registration, updates of the endpoints, "
         "and leasing")};

/* --- checks, with upstream's messages --------------------------------------------------------- */

static int check_resolver(const struct flags *f, struct errmsg *em)
{
    if (f->resolver_prefix.len > 0 && f->resolver_ttl_s < 1)
        return cli_fail(em, CLI_ERROR, "invalid resolver-ttl %lld", (long long)f->resolver_ttl_s);
    if (f->resolver_prefix.len == 0 && f->resolver_ttl_s > 0)
        return cli_fail(em, CLI_ERROR, "invalid resolver-prefix \"\"");
    if (f->resolver_prefix.len > 0 && f->advertise_client_url.len == 0)
        return cli_fail(em, CLI_ERROR, "invalid advertise-client-url \"\"");
    return CLI_OK;
}

static int check_version(const char *flag, const char *version, struct errmsg *em)
{
    if (version[0] == '\0' || strcmp(version, "TLS1.2") == 0 || strcmp(version, "TLS1.3") == 0)
        return CLI_OK;
    return cli_fail(em, CLI_ERROR,
                    "%s is invalid: unexpected TLS version \"%s\" (must be one of: TLS1.2, TLS1.3)",
                    flag, version);
}

static int check_tls(const struct flags *f, struct errmsg *em)
{
    const char *min = cli_text(f->tls_min_version);
    const char *max = cli_text(f->tls_max_version);
    if (f->auto_tls && f->validity_years < 1)
        return cli_fail(em, CLI_ERROR, "--self-signed-cert-validity must be greater than 0");
    if (check_version("tls-min-version", min, em) != CLI_OK ||
        check_version("tls-max-version", max, em) != CLI_OK)
        return CLI_ERROR;
    if (max[0] != '\0' && strcmp(min, max) > 0)
        return cli_fail(em, CLI_ERROR, "min version (%s) is greater than max version (%s)", min,
                        max);
    if (f->cipher_suites.count > 0 && strcmp(min, "TLS1.3") == 0)
        return cli_fail(em, CLI_ERROR,
                        "cipher suites cannot be configured when only TLS1.3 is enabled");
    for (size_t i = 0; i < f->cipher_suites.count; i++) {
        const char *name = cli_text(f->cipher_suites.items[i]);
        if (!config_knows_suite(name))
            return cli_fail(em, CLI_ERROR, "unexpected TLS cipher suite \"%s\"", name);
    }
    return CLI_OK;
}

static int check(const struct flags *f, struct errmsg *em)
{
    if (f->max_concurrent_streams < 0 || f->max_concurrent_streams > UINT32_MAX)
        return cli_fail(em, CLI_ERROR, "--max-concurrent-streams must be 0 to %u", UINT32_MAX);
    int status = check_resolver(f, em);
    return status == CLI_OK ? check_tls(f, em) : status;
}

/* --- options ---------------------------------------------------------------------------------- */

static uint64_t duration(int64_t ns)
{
    return ns > 0 ? (uint64_t)ns : 0;
}

static uint32_t limit(int64_t value, uint32_t if_zero)
{
    if (value <= 0) return if_zero;
    return value < UINT32_MAX ? (uint32_t)value : UINT32_MAX;
}

static const char **texts_of(struct arena *arena, struct cli_words words)
{
    const char **texts = arena_new(arena, (words.count + 1) * sizeof *texts);
    for (size_t i = 0; texts != NULL && i < words.count; i++)
        texts[i] = cli_text(words.items[i]);
    return texts;
}

static struct proxy_opts opts_of(const struct flags *f, struct arena *arena)
{
    uint64_t descriptors = proc_raise_fd_limit();
    uint64_t spare = descriptors / 2 < SPARE_DESCRIPTORS ? descriptors / 2 : SPARE_DESCRIPTORS;
    return (struct proxy_opts){.alloc = &os_heap,
                               .listen = cli_text(f->listen_addr),
                               .metrics_url = cli_text(f->metrics_addr),
                               .listen_tls = {.cert_file = cli_text(f->cert_file),
                                              .key_file = cli_text(f->key_file),
                                              .ca_file = cli_text(f->trusted_ca_file),
                                              .crl_file = cli_text(f->client_crl_file),
                                              .min_version = cli_text(f->tls_min_version),
                                              .max_version = cli_text(f->tls_max_version),
                                              .cipher_suites = {texts_of(arena, f->cipher_suites),
                                                                f->cipher_suites.count}},
                               .auto_tls = f->auto_tls,
                               .data_dir = cli_text(f->data_dir),
                               .auto_tls_years = (uint64_t)f->validity_years,
                               .ping_interval_ns = duration(f->keepalive_interval_ns),
                               .ping_timeout_ns = duration(f->keepalive_timeout_ns),
                               .client_ping_min_ns = duration(f->keepalive_min_time_ns),
                               .streams_max = limit(f->max_concurrent_streams, UINT32_MAX),
                               .connections_max = (size_t)(descriptors - spare),
                               .endpoints = texts_of(arena, f->endpoints),
                               .endpoint_count = f->endpoints.count,
                               .dial_tls = {.cert_file = cli_text(f->cert),
                                            .key_file = cli_text(f->key),
                                            .ca_file = cli_text(f->cacert),
                                            .verify = !f->skip_verify},
                               .sync_interval_ns = duration(f->sync_interval_ns),
                               .dial_ping_interval_ns = duration(f->dial_keepalive_time_ns),
                               .dial_ping_timeout_ns = duration(f->dial_keepalive_timeout_ns),
                               .dial_ping_without_calls = f->permit_without_stream,
                               .send_bytes_max = limit(f->max_send_bytes, SEND_BYTES_IF_ZERO),
                               .recv_bytes_max = limit(f->max_recv_bytes, RECV_BYTES_IF_ZERO),
                               .advertise_url = cli_text(f->advertise_client_url),
                               .resolver_prefix = cli_text(f->resolver_prefix),
                               .resolver_ttl_s = f->resolver_ttl_s,
                               .key_prefix = f->key_prefix,
                               .leasing_prefix = f->leasing_prefix,
                               .ordering = f->ordering,
                               .log_calls = f->grpc_logging,
                               .pprof = f->enable_pprof};
}

static int take_memory_limit(const struct flags *f, struct proxy_opts *o, struct errmsg *em)
{
    const char *text = cli_text(f->memory_limit);
    uint64_t bytes = 0;
    if (text[0] == '\0') return 0;
    if (strcmp(text, "auto") == 0) {
        o->memory_limit = (size_t)config_auto_memory_limit(PROXY_MEMORY_BYTES_MIN);
        return 0;
    }
    if (size_parse(f->memory_limit, &bytes) < 0 || (bytes > 0 && bytes < PROXY_MEMORY_BYTES_MIN)) {
        errmsg_set(em,
                   "--memory-limit=%s is invalid; give 64MiB or more, such as 1GiB, or 0 for none",
                   text);
        return E_CONFIG;
    }
    o->memory_limit = bytes > 0 && bytes < SIZE_MAX ? (size_t)bytes : SIZE_MAX;
    return 0;
}

/* As with etcd-ctl, a name may contain a colon if the password is given separately. */
static int take_user(const struct flags *f, struct proxy_opts *o, struct errmsg *em)
{
    const char *colon = strchr(cli_text(f->user), ':');
    o->user = f->user;
    o->password = f->password;
    o->password_file = cli_text(f->password_file);
    if (colon != NULL && f->password.len == 0 && f->password_file.len == 0) {
        o->user.len = (size_t)(colon - cli_text(f->user));
        o->password = bytes_str(colon + 1);
    }
    int passwords = (o->password.len > 0) + (f->password_file.len > 0);
    if (passwords == (o->user.len > 0) && (o->user.len > 0 || f->user.len == 0)) return 0;
    errmsg_set(
        em, "give --user NAME with one of --password and --password-file, or --user NAME:PASSWORD");
    return E_CONFIG;
}

static int discover(const struct flags *f, struct arena *arena, struct proxy_opts *o,
                    struct errmsg *em)
{
    const struct discovery_endpoints_opts opts = {.domain = cli_text(f->discovery_srv),
                                                  .suffix = cli_text(f->discovery_srv_name),
                                                  .insecure = f->insecure_discovery,
                                                  .ca_file = cli_text(f->cacert),
                                                  .log = o->log};
    struct discovery_endpoints found;
    int rc = discovery_endpoints_find(&opts, arena, &found, em);
    if (rc < 0 || found.count == 0) return rc;
    const char **urls = arena_new(arena, found.count * sizeof *urls);
    if (urls == NULL) return E_NOMEM;
    o->endpoints = urls;
    o->endpoint_count = 0;
    /* Records with TLS come first. If there are any, no client's password goes to the others. */
    for (size_t i = 0; i < found.count; i++) {
        if (found.items[i].tls == found.items[0].tls) {
            urls[o->endpoint_count++] = found.items[i].url;
        } else {
            LOG(o->log, LOG_WARN, "ignoring a discovered endpoint",
                LOGF_STR("endpoint", found.items[i].url),
                LOGF_STR("error", "it does not use TLS, and others do"));
        }
    }
    return 0;
}

static int complete_opts(const struct flags *f, struct arena *arena, struct proxy_opts *o,
                         struct errmsg *em)
{
    int rc = take_memory_limit(f, o, em);
    if (rc == 0) rc = take_user(f, o, em);
    return rc < 0 ? rc : discover(f, arena, o, em);
}

/* --- running ---------------------------------------------------------------------------------- */

struct running {
    struct subcommand *command;
    struct proxy *proxy;
};

static void on_signal(void *arg, int signum)
{
    struct running *r = arg;
    if (signum == SIGHUP) proxy_reload(r->proxy);
    if (signum != SIGTERM && signum != SIGINT) return;
    r->command->stop_signal = signum;
    proxy_stop(r->proxy);
}

static void warn_of_skipped_checks(const struct flags *f, const struct log *log)
{
    if (f->skip_verify) {
        LOG(log, LOG_WARN,
            "--insecure-skip-tls-verify is set, so any server can pose as the cluster");
    }
    if (f->client_crl_file.len > 0 && f->cert_file.len == 0 && !f->auto_tls)
        LOG(log, LOG_WARN, "--client-crl-file has no effect without TLS towards clients");
}

static int serve(struct subcommand *command, const struct flags *f, struct arena *arena,
                 struct errmsg *em)
{
    struct running r = {.command = command};
    struct proxy_opts opts = opts_of(f, arena);
    struct signals *signals = NULL;
    struct loop *loop = NULL;
    opts.log = subcommand_open_log(command, f->debug ? LOG_DEBUG : LOG_INFO);
    if (opts.log == NULL || opts.endpoints == NULL || opts.listen_tls.cipher_suites.items == NULL)
        return E_NOMEM;
    warn_of_skipped_checks(f, opts.log);
    int rc = complete_opts(f, arena, &opts, em);
    if (rc == 0) rc = loop_new(&os_heap, &loop, em);
    if (rc == 0) rc = signals_open(loop, on_signal, &r, &signals, em);
    if (rc == 0) rc = proxy_open(&opts, loop, &r.proxy, em);
    if (rc == 0) loop_run(loop);
    proxy_close(r.proxy);
    signals_close(signals);
    if (loop != NULL) loop_free(loop);
    return rc == 0 && command->stop_signal == 0 ? E_IO : rc;
}

/* Upstream prints these errors without "Error: ". */
static int start(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct flags *f = call->values;
    const char *written = f->auto_tls ? cli_text(f->data_dir) : "";
    struct errmsg why = {""};
    int rc = check(f, &why) == CLI_OK ? 0 : E_CONFIG;
    if (rc == 0) rc = subcommand_confine(arg, &f->common, written, cli_text(f->metrics_addr), &why);
    if (rc == 0) rc = serve(arg, f, call->program->arena, &why);
    if (rc == 0) return CLI_OK;
    cli_printf_visible(call->program->err, "%s\n", why.text[0] != '\0' ? why.text : err_text(rc));
    return CLI_ERROR;
}

static const struct cli_command START = {
    .name = "start",
    .brief = "Start the gRPC proxy",
    .details = "Serves etcd's gRPC API by forwarding it to a cluster. Watchers of the same keys "
               "share one watch at the cluster, and serializable reads are cached.\n\n"
               "Examples:\n"
               "  etcd-server grpc-proxy start --endpoints 10.0.0.1:2379,10.0.0.2:2379\n"
               "  etcd-server grpc-proxy start --endpoints 10.0.0.1:2379 --namespace team-a/",
    .rows = FLAGS,
    .row_count = sizeof FLAGS / sizeof *FLAGS,
    .values_bytes = sizeof(struct flags),
    .run = start};

const struct cli_command grpc_proxy_command = {.name = "grpc-proxy",
                                               .brief = "Proxy the gRPC API of a cluster",
                                               .subs = &START,
                                               .sub_count = 1};
