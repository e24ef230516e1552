/* Warns of each setting that the other settings leave without effect.
 *
 * A setting counts only if it differs from its default, since many files spell the defaults out.
 * Settings that never have an effect here are marked in config.def instead. A combination that
 * would skip a security check is an error (config_tls.c). */
#include "config/ineffective.h"

#include <string.h>

#include "config/compaction.h"

enum { RULE_SETTINGS_MAX = 16 };

static bool is_empty(const char *text)
{
    return text[0] == '\0';
}

/* --- the store -------------------------------------------------------------------------------- */

static bool lacks_quota(const struct config *c)
{
    return c->quota_backend_bytes < 0;
}

/* The flags have been checked. */
static struct auto_compact compaction_of(const struct config *c)
{
    struct auto_compact a = {.retention = 0};
    (void)auto_compact_parse(c->auto_compaction_mode, c->auto_compaction_retention, &a, NULL);
    return a;
}

static bool lacks_retention(const struct config *c)
{
    return compaction_of(c).retention == 0;
}

static bool retains_a_duration(const struct config *c)
{
    return compaction_of(c).mode_ignored;
}

static bool reclaims_nothing(const struct config *c)
{
    return !c->auto_defrag && !c->auto_disarm;
}

static bool lacks_hash_check(const struct config *c)
{
    return !config_gate(c, "CompactHashCheck");
}

/* --- the cluster ------------------------------------------------------------------------------ */

static bool does_not_force(const struct config *c)
{
    return !c->force_new_cluster;
}

static bool lacks_srv(const struct config *c)
{
    return is_empty(c->discovery_srv);
}

static bool lacks_registry(const struct config *c)
{
    return c->discovery_endpoints.count == 0;
}

static bool has_registry(const struct config *c)
{
    return !lacks_registry(c);
}

static bool lacks_registry_user(const struct config *c)
{
    return is_empty(c->discovery_user);
}

static bool has_registry_token(const struct config *c)
{
    return !is_empty(c->discovery_auth_token);
}

static bool trusts_any_registry(const struct config *c)
{
    return c->discovery_insecure_skip_tls_verify;
}

/* --- TLS -------------------------------------------------------------------------------------- */

static bool has_client_files(const struct config *c)
{
    return !is_empty(c->cert_file) || !is_empty(c->key_file);
}

static bool has_peer_files(const struct config *c)
{
    return !is_empty(c->peer_cert_file) || !is_empty(c->peer_key_file);
}

static bool generates_for_peers(const struct config *c)
{
    return c->peer_auto_tls && !has_peer_files(c);
}

static bool generates_nothing(const struct config *c)
{
    return !generates_for_peers(c) && (!c->auto_tls || has_client_files(c));
}

static bool lacks_client_tls(const struct config *c)
{
    return config__client_tls_url(c) == NULL;
}

/* A member with a plain listener may still dial peers that have TLS. */
static bool lacks_peer_tls(const struct config *c)
{
    return config__tls_url(&c->listen_peer_urls) == NULL &&
           config__tls_url(&c->initial_advertise_peer_urls) == NULL &&
           strstr(c->initial_cluster, "s://") == NULL && !config_discovers(c) &&
           !c->peer_auto_tls && !has_peer_files(c) && is_empty(c->peer_trusted_ca_file);
}

static bool lacks_tls(const struct config *c)
{
    return lacks_client_tls(c) && lacks_peer_tls(c);
}

static bool has_only_tls_13(const struct config *c)
{
    return strcmp(c->tls_min_version, "TLS1.3") == 0;
}

static bool verifies_no_scraper(const struct config *c)
{
    return config__tls_url(&c->listen_metrics_urls) == NULL || is_empty(c->trusted_ca_file);
}

static bool verifies_no_peer(const struct config *c)
{
    return config__tls_url(&c->listen_peer_urls) == NULL || is_empty(c->peer_trusted_ca_file);
}

static bool all_have_tls(const struct config_list *urls)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (config__tls_url(&(struct config_list){&urls->items[i], 1}) == NULL) return false;
    }
    return true;
}

static bool lacks_plain_http(const struct config *c)
{
    const bool apart = c->listen_client_http_urls.count > 0;
    return all_have_tls(apart ? &c->listen_client_http_urls : &c->listen_client_urls) &&
           all_have_tls(&c->listen_metrics_urls);
}

/* --- the rest --------------------------------------------------------------------------------- */

static bool lacks_ping_interval(const struct config *c)
{
    return c->grpc_keepalive_interval <= 0 && c->grpc_keepalive_timeout > 0;
}

static bool lacks_ping_timeout(const struct config *c)
{
    return c->grpc_keepalive_timeout <= 0 && c->grpc_keepalive_interval > 0;
}

static bool uses_jwts(const struct config *c)
{
    return strncmp(c->auth_token, "jwt", strlen("jwt")) == 0;
}

static bool hashes_with_argon2id(const struct config *c)
{
    return strcmp(c->auth_password_hash, "argon2id") == 0;
}

static bool rotates_nothing(const struct config *c)
{
    return !c->enable_log_rotation;
}

static bool lacks_log_file(const struct config *c)
{
    return config__log_file_count(c) == 0 && is_empty(c->audit_log);
}

static bool traces_nothing(const struct config *c)
{
    return !c->enable_distributed_tracing;
}

#define BECAUSE ", because "

/* The first rule that holds for a setting gives its warning. */
static const struct rule {
    bool (*holds)(const struct config *c);
    const char *cause; /* follows "has no effect" */
    /* The list ends at the first zero, which is --config-file. */
    enum config_id settings[RULE_SETTINGS_MAX];
} RULES[] = {
    {lacks_quota, BECAUSE "there is no quota", {CONFIG_quota_compaction, CONFIG_quota_reserve}},
    {lacks_retention, BECAUSE "--auto-compaction-retention is 0", {CONFIG_auto_compaction_mode}},
    {retains_a_duration,
     BECAUSE "--auto-compaction-retention is a duration, so compaction is periodic",
     {CONFIG_auto_compaction_mode}},
    {reclaims_nothing,
     BECAUSE "--auto-defrag and --auto-disarm are off",
     {CONFIG_auto_defrag_delay}},
    {lacks_hash_check,
     BECAUSE "the feature gate CompactHashCheck is off",
     {CONFIG_compact_hash_check_time}},
    {does_not_force, BECAUSE "--force-new-cluster is not set", {CONFIG_allow_repeated_force}},
    {lacks_srv, BECAUSE "--discovery-srv is not set", {CONFIG_discovery_srv_name}},
    {lacks_registry,
     BECAUSE "--discovery-endpoints is not set",
     {CONFIG_discovery_dial_timeout, CONFIG_discovery_request_timeout,
      CONFIG_discovery_keepalive_time, CONFIG_discovery_keepalive_timeout,
      CONFIG_discovery_insecure_transport, CONFIG_discovery_insecure_skip_tls_verify,
      CONFIG_discovery_cert, CONFIG_discovery_key, CONFIG_discovery_cacert,
      CONFIG_discovery_server_name, CONFIG_discovery_max_request_bytes,
      CONFIG_discovery_max_recv_bytes, CONFIG_discovery_auth_token, CONFIG_discovery_user,
      CONFIG_discovery_password}},
    {has_registry, BECAUSE "--discovery-token takes its place", {CONFIG_initial_cluster_token}},
    {has_registry_token,
     BECAUSE "--discovery-auth-token takes its place",
     {CONFIG_discovery_user, CONFIG_discovery_password}},
    {lacks_registry_user, BECAUSE "--discovery-user is not set", {CONFIG_discovery_password}},
    {trusts_any_registry,
     BECAUSE "--discovery-insecure-skip-tls-verify is set",
     {CONFIG_discovery_cacert}},
    {has_client_files, BECAUSE "--cert-file and --key-file take its place", {CONFIG_auto_tls}},
    {has_peer_files,
     BECAUSE "--peer-cert-file and --peer-key-file take its place",
     {CONFIG_peer_auto_tls}},
    {generates_for_peers,
     BECAUSE "--peer-auto-tls uses its own certificate, and verifies none",
     {CONFIG_peer_client_cert_file, CONFIG_peer_client_key_file,
      CONFIG_peer_insecure_skip_tls_verify}},
    {generates_nothing,
     BECAUSE "the member generates no certificate",
     {CONFIG_self_signed_cert_validity}},
    {lacks_tls,
     BECAUSE "no URL has TLS",
     {CONFIG_tls_min_version, CONFIG_tls_max_version, CONFIG_cipher_suites}},
    {lacks_client_tls, BECAUSE "no listener for clients has TLS", {CONFIG_client_cipher_suites}},
    {lacks_peer_tls,
     BECAUSE "no peer URL has TLS",
     {CONFIG_peer_cipher_suites, CONFIG_peer_server_name, CONFIG_peer_insecure_skip_tls_verify,
      CONFIG_peer_client_cert_file, CONFIG_peer_client_key_file}},
    {has_only_tls_13,
     BECAUSE "TLS 1.3 has its own cipher suites",
     {CONFIG_client_cipher_suites, CONFIG_peer_cipher_suites}},
    {verifies_no_scraper,
     BECAUSE "--listen-metrics-urls asks for no certificate",
     {CONFIG_client_skip_client_san_verification}},
    {verifies_no_peer,
     BECAUSE "--listen-peer-urls asks for no certificate",
     {CONFIG_peer_skip_client_san_verification}},
    {lacks_plain_http, BECAUSE "every listener for HTTP has TLS", {CONFIG_host_whitelist}},
    {lacks_ping_interval,
     BECAUSE "--grpc-keepalive-interval turns pings off",
     {CONFIG_grpc_keepalive_timeout}},
    {lacks_ping_timeout,
     BECAUSE "--grpc-keepalive-timeout turns pings off",
     {CONFIG_grpc_keepalive_interval}},
    {uses_jwts, " on JWTs; give their ttl in --auth-token", {CONFIG_auth_token_ttl}},
    {hashes_with_argon2id, BECAUSE "--auth-password-hash is argon2id", {CONFIG_bcrypt_cost}},
    {rotates_nothing,
     BECAUSE "--enable-log-rotation is not set",
     {CONFIG_log_rotation_config_json}},
    {lacks_log_file,
     BECAUSE "no log goes to a file",
     {CONFIG_enable_log_rotation, CONFIG_log_rotation_config_json}},
    {traces_nothing,
     BECAUSE "--enable-distributed-tracing is not set",
     {CONFIG_distributed_tracing_address, CONFIG_distributed_tracing_service_name,
      CONFIG_distributed_tracing_instance_id, CONFIG_distributed_tracing_sampling_rate}},
};

_Static_assert(CONFIG_config_file == 0, "it ends a rule's list");

static const char *cause_for(const struct config *c, enum config_id id)
{
    for (const struct rule *r = RULES; r < RULES + sizeof RULES / sizeof *RULES; r++) {
        for (size_t i = 0; i < RULE_SETTINGS_MAX && r->settings[i] != CONFIG_config_file; i++) {
            if (r->settings[i] == id && r->holds(c)) return r->cause;
        }
    }
    return NULL;
}

/* An empty text or list counts as unset. Each list that a rule names is empty by default. */
static bool differs_from_default(const struct config *c, enum config_id id)
{
    const struct config_flag *f = &config_flags()[id];
    const void *field = (const char *)c + f->offset;
    if (f->kind == CONFIG_STRING) {
        const char *text = *(const char *const *)field;
        return !is_empty(text) && strcmp(text, f->default_text) != 0;
    }
    if (f->kind > CONFIG_STRING) {
        const struct config_list *list = field;
        return list->count > 0 && !is_empty(list->items[0]);
    }
    struct config usual = {.former = NULL};
    (void)config__set(&usual, id, f->default_text, CONFIG_FROM_DEFAULT, NULL); /* no allocation */
    const size_t bytes = f->kind == CONFIG_BOOL ? sizeof(bool) : sizeof(uint64_t);
    return memcmp(field, (const char *)&usual + f->offset, bytes) != 0;
}

int config__warn_ineffective(struct config *c)
{
    int rc = 0;
    for (enum config_id id = 0; id < CONFIG_COUNT && rc == 0; id++) {
        const char *cause = cause_for(c, id);
        if (cause == NULL || !differs_from_default(c, id)) continue;
        rc = config__warn(c, "--%s has no effect%s", config_flags()[id].name, cause);
    }
    return rc;
}
