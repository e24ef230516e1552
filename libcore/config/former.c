/* Other names of settings, and their successors. */
#include "config/former.h"

#include <stdio.h>

#include "base/err.h"
#include "base/text.h"

static const struct config_former FORMER[] = {
    {"experimental-backend-bbolt-freelist-type", CONFIG_backend_bbolt_freelist_type, NULL},
    {"experimental-bootstrap-defrag-threshold-megabytes",
     CONFIG_bootstrap_defrag_threshold_megabytes, NULL},
    {"experimental-compact-hash-check-enabled", CONFIG_feature_gates, "CompactHashCheck"},
    {"experimental-compact-hash-check-time", CONFIG_compact_hash_check_time, NULL},
    {"experimental-compaction-batch-limit", CONFIG_compaction_batch_limit, NULL},
    {"experimental-compaction-sleep-interval", CONFIG_compaction_sleep_interval, NULL},
    {"experimental-corrupt-check-time", CONFIG_corrupt_check_time, NULL},
    {"experimental-distributed-tracing-address", CONFIG_distributed_tracing_address, NULL},
    {"experimental-distributed-tracing-instance-id", CONFIG_distributed_tracing_instance_id, NULL},
    {"experimental-distributed-tracing-sampling-rate", CONFIG_distributed_tracing_sampling_rate,
     NULL},
    {"experimental-distributed-tracing-service-name", CONFIG_distributed_tracing_service_name,
     NULL},
    {"experimental-downgrade-check-time", CONFIG_downgrade_check_time, NULL},
    {"experimental-enable-distributed-tracing", CONFIG_enable_distributed_tracing, NULL},
    {"experimental-enable-lease-checkpoint", CONFIG_feature_gates, "LeaseCheckpoint"},
    {"experimental-enable-lease-checkpoint-persist", CONFIG_feature_gates,
     "LeaseCheckpointPersist"},
    {"experimental-initial-corrupt-check", CONFIG_feature_gates, "InitialCorruptCheck"},
    {"experimental-max-learners", CONFIG_max_learners, NULL},
    {"experimental-memory-mlock", CONFIG_memory_mlock, NULL},
    {"experimental-peer-skip-client-san-verification", CONFIG_peer_skip_client_san_verification,
     NULL},
    {"experimental-snapshot-catchup-entries", CONFIG_snapshot_catchup_entries, NULL},
    /* The spelling of 3.6's key. */
    {"experimental-snapshot-catch-up-entries", CONFIG_snapshot_catchup_entries, NULL},
    {"experimental-stop-grpc-service-on-defrag", CONFIG_feature_gates, "StopGRPCServiceOnDefrag"},
    {"experimental-txn-mode-write-with-shared-buffer", CONFIG_feature_gates,
     "TxnModeWriteWithSharedBuffer"},
    {"experimental-warning-apply-duration", CONFIG_warning_apply_duration, NULL},
    {"experimental-warning-unary-request-duration", CONFIG_warning_unary_request_duration, NULL},
    {"experimental-watch-progress-notify-interval", CONFIG_watch_progress_notify_interval, NULL},
    {"ClientTLSInfo: AllowedCN", CONFIG_client_cert_allowed_cn, NULL},
    {"ClientTLSInfo: AllowedHostname", CONFIG_client_cert_allowed_hostname, NULL},
    {"ClientTLSInfo: CRLFile", CONFIG_client_crl_file, NULL},
    {"PeerTLSInfo: AllowedCN", CONFIG_peer_cert_allowed_cn, NULL},
    {"PeerTLSInfo: AllowedHostname", CONFIG_peer_cert_allowed_hostname, NULL},
    {"PeerTLSInfo: CRLFile", CONFIG_peer_crl_file, NULL}};

enum { FORMER_COUNT = sizeof FORMER / sizeof *FORMER, SUCCESSOR_BYTES_MAX = 128 };

struct config_former_value {
    const char *text; /* NULL: not given */
    enum config_origin origin;
};

const struct config_former *config__former_at(size_t i)
{
    return i < FORMER_COUNT ? &FORMER[i] : NULL;
}

bool config__former_is_flag(const struct config_former *f)
{
    return strchr(f->name, ':') == NULL;
}

enum config_kind config__former_kind(const struct config_former *f)
{
    return f->gate != NULL ? CONFIG_BOOL : config_flags()[f->id].kind;
}

int config__former_note(struct config *c, const struct config_former *f, const char *value,
                        enum config_origin origin, struct errmsg *em)
{
    if (c->former == NULL) c->former = arena_zero(&c->arena, FORMER_COUNT * sizeof *c->former);
    if (c->former == NULL) return E_NOMEM;
    struct config_former_value *v = &c->former[f - FORMER];
    if (origin == CONFIG_FROM_VARIABLE && v->origin == CONFIG_FROM_FLAG)
        return config__shadowed(f->name, em);
    v->text = (const char *)arena_copy(&c->arena, bytes_str(value)).data;
    v->origin = origin;
    return v->text == NULL ? E_NOMEM : 0;
}

static int set_gate(struct config *c, const char *gate, struct config_former_value v,
                    struct errmsg *em)
{
    bool on = false;
    if (text_parse_bool(bytes_str(v.text), &on, NULL) < 0) {
        errmsg_set(em, "invalid boolean value \"%s\"", v.text);
        return v.origin == CONFIG_FROM_FLAG ? E_INVAL : E_CONFIG;
    }
    size_t size = strlen(gate) + sizeof "=false," + strlen(c->feature_gates);
    char *all = arena_new(&c->arena, size);
    if (all == NULL) return E_NOMEM;
    (void)snprintf(all, size, "%s=%s%s%s", gate, on ? "true" : "false",
                   c->feature_gates[0] != '\0' ? "," : "", c->feature_gates);
    c->feature_gates = all;
    return 0;
}

static int set_successor(struct config *c, const struct config_former *f,
                         struct config_former_value v, struct errmsg *em)
{
    if (f->gate != NULL) return set_gate(c, f->gate, v, em);
    if (config__former_kind(f) != CONFIG_LIST) return config__set(c, f->id, v.text, v.origin, em);
    /* One name, which may hold commas. */
    return v.text[0] == '\0' ? 0 : config__append(c, f->id, v.text, em);
}

/* Sample files spell out every key with an empty value, which must not hide the other name. */
static bool successor_is_set(const struct config *c, const struct config_former *f)
{
    const void *field = (const char *)c + config_flags()[f->id].offset;
    enum config_kind kind = config__former_kind(f);
    if (f->gate != NULL) return config__gate_is_named(c, f->gate);
    if (kind == CONFIG_LIST) return ((const struct config_list *)field)->count > 0;
    if (kind == CONFIG_STRING && (*(const char *const *)field)[0] == '\0') return false;
    return c->origin[f->id] != CONFIG_FROM_DEFAULT;
}

static int apply_one(struct config *c, const struct config_former *f, struct config_former_value v,
                     struct errmsg *em)
{
    char successor[SUCCESSOR_BYTES_MAX];
    const char *dashes = config__former_is_flag(f) ? "--" : "";
    if (successor_is_set(c, f)) {
        return config__warn(c, "%s%s is ignored, because --%s sets the same", dashes, f->name,
                            config_flags()[f->id].name);
    }
    int rc = set_successor(c, f, v, em);
    if (rc == E_INVAL || rc == E_CONFIG) errmsg_prefix(em, "%s%s", dashes, f->name);
    if (rc < 0 || !config__former_is_flag(f)) return rc;
    if (f->gate != NULL) {
        (void)snprintf(successor, sizeof successor, "feature-gates=%.*s",
                       (int)strcspn(c->feature_gates, ","), c->feature_gates);
    } else {
        (void)snprintf(successor, sizeof successor, "%s", config_flags()[f->id].name);
    }
    return config__warn(c, "--%s is deprecated; use --%s instead", f->name, successor);
}

bool config__former_is_given(const struct config *c, enum config_id id)
{
    for (size_t i = 0; c->former != NULL && i < FORMER_COUNT; i++) {
        if (FORMER[i].id == id && c->former[i].text != NULL) return true;
    }
    return false;
}

int config__former_apply(struct config *c, struct errmsg *em)
{
    int rc = 0;
    for (size_t i = 0; c->former != NULL && i < FORMER_COUNT && rc == 0; i++) {
        if (c->former[i].text != NULL) rc = apply_one(c, &FORMER[i], c->former[i], em);
    }
    return rc;
}
