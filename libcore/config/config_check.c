/* What must hold between flags and inside values, with upstream's words (server-flags.tsv). */
#include "config/config.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>

#include "backend/encoding.h"
#include "base/err.h"
#include "base/limits.h"
#include "base/text.h"
#include "base/url.h"
#include "config/cluster.h"
#include "config/compaction.h"
#include "config/ineffective.h"
#include "config/size.h"
#include "maintenance/quota.h"
#include "maintenance/reclaim.h"
#include "sandbox/sandbox.h"

enum {
    QUOTA_WARN_GIB = 8, /* upstream never tested more */
    REQUEST_WARN_BYTES = 10 * 1024 * 1024,
    ELECTION_MS_MAX = 50000,
    REQUEST_BYTES_MAX = WAL_RECORD_BYTES_MAX - 1024 * 1024, /* with room for the entry's own head */
    IO_THREADS_FLAG_MAX = 64,
    SAMPLING_RATE_MAX = 1000000,
    QUOTA_RESERVE_PERCENT_MAX = 50
};

static bool is_set(const struct config *c, enum config_id id)
{
    return c->origin[id] != CONFIG_FROM_DEFAULT;
}

/* The host of a listening URL must be an address: a name could mean several. */
static bool host_is_address(struct bytes host)
{
    char text[INET6_ADDRSTRLEN + 1];
    unsigned char address[16];
    if (bytes_eq(host, bytes_str("localhost"))) return true;
    if (host.len == 0 || host.len >= sizeof text) return host.len == 0;
    memcpy(text, host.data, host.len);
    text[host.len] = '\0';
    return inet_pton(AF_INET, text, address) == 1 || inet_pton(AF_INET6, text, address) == 1;
}

/* The items as they were given. */
static void join(const struct config_list *list, char *out, size_t size)
{
    size_t len = 0;
    out[0] = '\0';
    for (size_t i = 0; i < list->count && len < size; i++) {
        int n = snprintf(out + len, size - len, "%s%s", i > 0 ? "," : "", list->items[i]);
        len += n < 0 ? size : (size_t)n;
    }
}

/* Says which list is wrong, and why. */
static int bad_list(const struct config *c, enum config_id id, const struct config_list *list,
                    const char *why, struct errmsg *em)
{
    char text[ERRMSG_BYTES_MAX];
    if (c->origin[id] == CONFIG_FROM_FILE) {
        errmsg_set(em, "unexpected error setting up %s: %s", config_flags()[id].name, why);
        return E_CONFIG;
    }
    join(list, text, sizeof text);
    return config__bad_value(id, c->origin[id], text, why, em);
}

static int check_urls(const struct config *c, enum config_id id, const struct config_list *urls,
                      bool listens, struct errmsg *em)
{
    for (size_t i = 0; i < urls->count; i++) {
        struct url u;
        struct errmsg why = {""};
        if (url_parse(&u, bytes_str(urls->items[i]), &why) < 0)
            return bad_list(c, id, urls, why.text, em);
        if (u.unix_socket) continue;
        if (listens && !host_is_address(u.host)) {
            errmsg_set(em, "expected IP in URL for binding (%s)", urls->items[i]);
            return E_CONFIG;
        }
        if (!listens && u.host.len == 0) {
            errmsg_set(em, "--%s [\"%s\"] must be \"host:port\" (unexpected empty host (%s))",
                       config_flags()[id].name, urls->items[i], urls->items[i]);
            return E_CONFIG;
        }
    }
    return 0;
}

static int check_all_urls(const struct config *c, struct errmsg *em)
{
    const struct {
        const struct config_list *urls;
        enum config_id id;
        bool listens;
        bool needed;
    } rows[] = {{&c->listen_peer_urls, CONFIG_listen_peer_urls, true, true},
                {&c->listen_client_urls, CONFIG_listen_client_urls, true, true},
                {&c->listen_client_http_urls, CONFIG_listen_client_http_urls, true, false},
                {&c->listen_metrics_urls, CONFIG_listen_metrics_urls, true, false},
                {&c->initial_advertise_peer_urls, CONFIG_initial_advertise_peer_urls, false, true},
                {&c->advertise_client_urls, CONFIG_advertise_client_urls, false, false}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        if (rows[i].needed && rows[i].urls->count == 0) {
            errmsg_set(em, "--%s must name at least one URL", config_flags()[rows[i].id].name);
            return E_CONFIG;
        }
        int rc = check_urls(c, rows[i].id, rows[i].urls, rows[i].listens, em);
        if (rc < 0) return rc;
    }
    return 0;
}

/* Returns whether `text` is an origin as browsers send it for a default port: "https://host". */
static bool is_origin_without_port(const char *text)
{
    char with_port[ERRMSG_BYTES_MAX];
    struct url u;
    (void)snprintf(with_port, sizeof with_port, "%s:80", text);
    return url_parse(&u, bytes_str(with_port), NULL) == 0 && u.host.len > 0;
}

/* All origins, "*", or URLs. */
static int check_cors(const struct config *c, struct errmsg *em)
{
    if (c->cors.count == 1 && strcmp(c->cors.items[0], "*") == 0) return 0;
    for (size_t i = 0; i < c->cors.count; i++) {
        struct url u;
        struct errmsg why = {""};
        if (is_origin_without_port(c->cors.items[i])) continue;
        if (url_parse(&u, bytes_str(c->cors.items[i]), &why) < 0)
            return bad_list(c, CONFIG_cors, &c->cors, why.text, em);
    }
    return 0;
}

static int check_times(const struct config *c, struct errmsg *em)
{
    uint64_t h = c->heartbeat_interval;
    uint64_t e = c->election_timeout;
    if (h == 0) {
        errmsg_set(em, "--heartbeat-interval must be >0 (set to 0ms)");
    } else if (e == 0) {
        errmsg_set(em, "--election-timeout must be >0 (set to 0ms)");
    } else if (e > ELECTION_MS_MAX) {
        errmsg_set(
            em, "--election-timeout[%" PRIu64 "ms] is too long, and should be set less than %dms",
            e, ELECTION_MS_MAX);
    } else if (h > e / 5) {
        errmsg_set(em,
                   "--election-timeout[%" PRIu64
                   "ms] should be at least as 5 times as --heartbeat-interval[%" PRIu64 "ms]",
                   e, h);
    } else if (c->compact_hash_check_time <= 0) {
        char text[TEXT_DURATION_BYTES_MAX];
        (void)text_duration(c->compact_hash_check_time, text);
        errmsg_set(em, "--compact-hash-check-time must be >0 (set to %s)", text);
    } else if (c->corrupt_check_time < 0) {
        char text[TEXT_DURATION_BYTES_MAX];
        (void)text_duration(c->corrupt_check_time, text);
        errmsg_set(em, "--corrupt-check-time must be >=0 (set to %s)", text);
    } else {
        return 0;
    }
    return E_CONFIG;
}

static bool one_of(const char *value, const char *const *words)
{
    for (; *words != NULL; words++) {
        if (strcmp(value, *words) == 0) return true;
    }
    return false;
}

/* The first of those that the command line itself would refuse. */
static int check_phases(const struct config *c, struct errmsg *em)
{
    static const char *const STATES[] = {"new", "existing", NULL};
    static const char *const PHASES[] = {"write-only", "write-only-skip-check",
                                         "write-only-drop-data", "gone", NULL};
    enum config_origin state_from = c->origin[CONFIG_initial_cluster_state];
    if (!one_of(c->initial_cluster_state, STATES)) {
        if (state_from != CONFIG_FROM_FILE)
            return config__bad_value(CONFIG_initial_cluster_state, state_from,
                                     c->initial_cluster_state, "invalid value", em);
        errmsg_set(em, "unexpected initial-cluster-state \"%s\"", c->initial_cluster_state);
        return E_CONFIG;
    }
    if (!one_of(c->v2_deprecation, PHASES)) {
        struct errmsg why;
        errmsg_set(&why, "invalid value \"%s\"", c->v2_deprecation);
        return config__bad_value(CONFIG_v2_deprecation, c->origin[CONFIG_v2_deprecation],
                                 c->v2_deprecation, why.text, em);
    }
    return 0;
}

static int check_fallback(const struct config *c, struct errmsg *em)
{
    if (strcmp(c->discovery_fallback, "exit") == 0) return 0;
    if (strcmp(c->discovery_fallback, "proxy") != 0)
        return config__bad_value(CONFIG_discovery_fallback, c->origin[CONFIG_discovery_fallback],
                                 c->discovery_fallback, "invalid value", em);
    errmsg_set(em, "v2 proxy is deprecated, and --discovery-fallback can't be configured as \"%s\"",
               c->discovery_fallback);
    return E_CONFIG;
}

static int check_compaction(const struct config *c, struct errmsg *em)
{
    struct auto_compact a;
    return auto_compact_parse(c->auto_compaction_mode, c->auto_compaction_retention, &a, em);
}

/* A file may spell out the default of --initial-cluster beside discovery, as in upstream. */
static bool names_initial_cluster(const struct config *c)
{
    const char *usual = config_flags()[CONFIG_initial_cluster].default_text;
    if (!is_set(c, CONFIG_initial_cluster) || c->initial_cluster[0] == '\0') return false;
    return c->origin[CONFIG_initial_cluster] != CONFIG_FROM_FILE ||
           strcmp(c->initial_cluster, usual) != 0;
}

static bool has_blank_item(const struct config_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        if (text_trim(bytes_str(list->items[i])).len == 0) return true;
    }
    return false;
}

bool config_discovers(const struct config *c)
{
    return c->discovery_srv[0] != '\0' || c->discovery_endpoints.count > 0;
}

static int check_discovery(const struct config *c, struct errmsg *em)
{
    bool has_endpoints = c->discovery_endpoints.count > 0;
    if (names_initial_cluster(c) + has_endpoints + (c->discovery_srv[0] != '\0') > 1) {
        errmsg_set(em, "multiple discovery or bootstrap flags are set. Choose one of "
                       "\"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\"");
    } else if (has_endpoints != (c->discovery_token[0] != '\0')) {
        errmsg_set(em, "both --discovery-token and --discovery-endpoints must be set");
    } else if (has_blank_item(&c->discovery_endpoints)) {
        errmsg_set(em, "--discovery-endpoints must not contain empty endpoints");
    } else {
        return 0;
    }
    return E_CONFIG;
}

static int check_tracing(const struct config *c, struct errmsg *em)
{
    int64_t rate = c->distributed_tracing_sampling_rate;
    if (!c->enable_distributed_tracing || (rate >= 0 && rate <= SAMPLING_RATE_MAX)) return 0;
    /* The spelling is upstream's. */
    errmsg_set(em,
               "distributed tracing configurition is not valid: (tracing sampling rate must be %s)",
               rate < 0 ? "positive" : "less than 1000000");
    return E_CONFIG;
}

/* A first member is no learner, but a limit below 0 refuses it, too. */
static int check_learners(const struct config *c, struct errmsg *em)
{
    if (c->max_learners >= 0) return 0;
    errmsg_set(em, "membership: too many learner members in cluster");
    return E_CONFIG;
}

static int check_io_threads(const struct config *c, struct errmsg *em)
{
    if (c->io_threads <= IO_THREADS_FLAG_MAX) return 0;
    errmsg_set(em, "--io-threads=%" PRIu64 " is too large; the maximum is %d", c->io_threads,
               IO_THREADS_FLAG_MAX);
    return E_CONFIG;
}

static int check_sandbox(const struct config *c, struct errmsg *em)
{
    enum sandbox_mode ignored;
    return sandbox_mode_parse(c->sandbox, &ignored, em);
}

static int check_store(const struct config *c, struct errmsg *em)
{
    enum backend_compression ignored;
    if (backend_compression_parse("--store-compression", c->store_compression, &ignored, em) < 0)
        return E_INVAL;
    if (c->scrub_interval < 0) {
        errmsg_set(em, "--scrub-interval is negative; use 0 to turn the scrubber off");
    } else if (c->quota_reserve > QUOTA_RESERVE_PERCENT_MAX) {
        errmsg_set(em, "--quota-reserve=%" PRIu64 " is too large; give a percentage from 0 to %d",
                   c->quota_reserve, QUOTA_RESERVE_PERCENT_MAX);
    } else if (c->quota_compaction > MAINTENANCE_QUOTA_PERCENT_MAX) {
        errmsg_set(em,
                   "--quota-compaction=%" PRIu64 " is too large; give a percentage from 0 to %d",
                   c->quota_compaction, MAINTENANCE_QUOTA_PERCENT_MAX);
    } else if (c->auto_defrag_delay < MAINTENANCE_DELAY_NS_MIN ||
               c->auto_defrag_delay > MAINTENANCE_DELAY_NS_MAX) {
        errmsg_set(em, "--auto-defrag-delay must be between 1s and 8760h; to turn the "
                       "defragmentation off, use --auto-defrag=false");
    } else {
        return 0;
    }
    return E_CONFIG;
}

static int limit_size(struct config *c, const char *flag, uint64_t *value, uint64_t max)
{
    uint64_t given = *value;
    if (given <= max) return 0;
    *value = max;
    return config__warn(c, "--%s=%" PRIu64 " is above this server's limit; using %" PRIu64, flag,
                        given, max);
}

/* Upstream starts with any value. Here a request must fit into one WAL record. */
static int limit_sizes(struct config *c)
{
    int rc = limit_size(c, "max-request-bytes", &c->max_request_bytes, REQUEST_BYTES_MAX);
    return rc < 0 ? rc : limit_size(c, "max-txn-ops", &c->max_txn_ops, INT32_MAX);
}

/* Both runs of the store, its pages of a commit, and buffers need some 40 MiB at the most, whatever is deleted. */
static int check_memory_limit(const struct config *c, struct errmsg *em)
{
    if (c->memory_limit == 0 || c->memory_limit >= MEMORY_LIMIT_BYTES_MIN) return 0;
    errmsg_set(em, "--memory-limit=%" PRIu64 " is too small; the minimum is %d", c->memory_limit,
               (int)MEMORY_LIMIT_BYTES_MIN);
    return E_CONFIG;
}

static int resolve_memory_limit(struct config *c)
{
    if (c->memory_limit != CONFIG_SIZE_AUTO) return 0;
    c->memory_limit_follows = true;
    c->memory_limit = config_auto_memory_limit(MEMORY_LIMIT_BYTES_MIN);
    if (c->memory_limit > 0) return 0;
    return config__warn(c, "--memory-limit=auto has no effect: the cgroup has no memory limit; "
                           "set one, or give a size");
}

static int warn_sizes(struct config *c)
{
    enum { BCRYPT_COST_MIN = 4, BCRYPT_COST_MAX = 31 };
    int rc = 0;
    if (c->bcrypt_cost < BCRYPT_COST_MIN || c->bcrypt_cost > BCRYPT_COST_MAX)
        rc = config__warn(c, "--bcrypt-cost must be from 4 to 31; using 10");
    if (rc == 0 && c->quota_backend_bytes > ((int64_t)QUOTA_WARN_GIB << 30)) {
        rc = config__warn(c, "quota exceeds the maximum value: %" PRId64 " bytes",
                          c->quota_backend_bytes);
    }
    if (rc == 0 && c->max_request_bytes == 0)
        rc = config__warn(c, "--max-request-bytes=0 rejects every write; give the largest size");
    if (rc == 0 && c->max_request_bytes > REQUEST_WARN_BYTES) {
        rc = config__warn(c, "exceeded recommended request limit: %" PRIu64 " bytes",
                          c->max_request_bytes);
    }
    return rc;
}

/* What upstream will drop is taken with a warning, wherever it was given. */
static int warn_deprecated(struct config *c)
{
    int rc = 0;
    if (is_set(c, CONFIG_max_snapshots)) {
        rc = config__warn(
            c, "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.");
    }
    if (rc == 0 && c->enable_pprof) {
        rc = config__warn(c, "--enable-pprof has no effect: this server has no Go runtime; "
                             "profile it with perf");
    }
    if (rc == 0 && is_set(c, CONFIG_v2_deprecation)) {
        rc = config__warn(c,
                          "--v2-deprecation is deprecated and scheduled for removal in v3.8. The "
                          "default value is enforced, ignoring user input.");
    }
    return rc;
}

/* The member's entry in --initial-cluster has to equal these URLs, so it is their default. An
 * invalid value is left to the start, which needs it only while the member has no data. */
static int default_peer_urls(struct config *c)
{
    struct config_cluster all;
    struct errmsg ignored = {""};
    if (is_set(c, CONFIG_initial_advertise_peer_urls) || !is_set(c, CONFIG_initial_cluster))
        return 0;
    const int rc = config_cluster_parse(c->initial_cluster, "", &c->arena, &all, &ignored);
    if (rc < 0) return rc == E_NOMEM ? rc : 0;
    const struct member *own = config_cluster_named(&all, bytes_str(c->name));
    if (own == NULL || config_cluster_check_new(&all, &ignored) < 0) return 0;
    const char **items = arena_new(&c->arena, own->peer_url_count * sizeof *items);
    if (items == NULL) return E_NOMEM;
    for (size_t i = 0; i < own->peer_url_count; i++) {
        items[i] = (const char *)arena_copy(&c->arena, own->peer_urls[i]).data;
        if (items[i] == NULL) return E_NOMEM;
    }
    c->initial_advertise_peer_urls = (struct config_list){items, own->peer_url_count};
    return 0;
}

/* With only --name given, the member stands in its own cluster under that name. */
static int default_cluster(struct config *c)
{
    const char *usual = config_flags()[CONFIG_initial_cluster].default_text;
    bool spelled_out = strcmp(c->initial_cluster, usual) == 0 && strcmp(c->name, "default") != 0;
    if (c->name[0] == '\0' || (is_set(c, CONFIG_initial_cluster) && !spelled_out)) return 0;
    char text[4096];
    size_t len = 0;
    for (size_t i = 0; i < c->initial_advertise_peer_urls.count; i++) {
        int n = snprintf(text + len, sizeof text - len, "%s%s=%s", i > 0 ? "," : "", c->name,
                         c->initial_advertise_peer_urls.items[i]);
        if (n < 0 || (size_t)n >= sizeof text - len) return E_TOOBIG;
        len += (size_t)n;
    }
    struct bytes copy = arena_copy(&c->arena, bytes_of(text, len));
    if (copy.data == NULL) return E_NOMEM;
    c->initial_cluster = (const char *)copy.data;
    return 0;
}

static int default_data_dir(struct config *c)
{
    if (c->data_dir[0] != '\0') return 0;
    char text[4096];
    int n = snprintf(text, sizeof text, "%s.etcd", c->name);
    if (n < 0 || (size_t)n >= sizeof text) return E_TOOBIG;
    struct bytes copy = arena_copy(&c->arena, bytes_of(text, (size_t)n));
    if (copy.data == NULL) return E_NOMEM;
    c->data_dir = (const char *)copy.data;
    return 0;
}

/* A compaction under NOSPACE would be of no use if the alarm stayed. */
static void default_auto_disarm(struct config *c)
{
    if (c->quota_compaction > 0 && c->quota_backend_bytes >= 0 && !is_set(c, CONFIG_auto_disarm))
        c->auto_disarm = true;
}

/* Who listens for clients at places of its own choice must say where they find it. */
static int check_advertised(const struct config *c, struct errmsg *em)
{
    if (!is_set(c, CONFIG_listen_client_urls) || is_set(c, CONFIG_advertise_client_urls)) return 0;
    if (c->origin[CONFIG_listen_client_urls] == CONFIG_FROM_FILE) return 0;
    errmsg_set(em,
               "--advertise-client-urls is required when --listen-client-urls is set explicitly");
    return E_CONFIG;
}

static int check_all(const struct config *c, struct errmsg *em)
{
    static int (*const CHECKS[])(const struct config *c, struct errmsg *em) = {
        check_phases,      check_all_urls,     check_cors,       check_fallback,
        config__check_log, check_times,        check_advertised, config__check_gates,
        check_compaction,  config__check_tls,  check_discovery,  check_tracing,
        check_io_threads,  check_memory_limit, check_learners,   check_store,
        check_sandbox};
    int rc = 0;
    for (size_t i = 0; i < sizeof CHECKS / sizeof *CHECKS && rc == 0; i++)
        rc = CHECKS[i](c, em);
    return rc;
}

int config__check(struct config *c, struct errmsg *em)
{
    int rc = config__clean(c);
    if (rc == 0) rc = check_all(c, em);
    config__sort_urls(c);
    if (rc == 0) rc = limit_sizes(c);
    if (rc == 0) rc = resolve_memory_limit(c);
    default_auto_disarm(c);
    if (rc == 0) rc = config__warn_ineffective(c);
    if (rc == 0) rc = warn_sizes(c);
    if (rc == 0) rc = warn_deprecated(c);
    if (rc == 0) rc = default_peer_urls(c);
    if (rc == 0) rc = default_cluster(c);
    return rc == 0 ? default_data_dir(c) : rc;
}
