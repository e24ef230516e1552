/* Loading a store's tables (storage/tables.h). */
#include "storage/tables.h"

#include <stdio.h>

#include "alarm/alarm.h"
#include "base/endian.h"
#include "base/err.h"

enum { META_ROW_BYTES_MAX = 64 * 1024, CONF_STATE_BYTES_MAX = 1024 * 1024 };

static void no_other_thread(void *arg)
{
}

const struct rwlock storage_unshared = {no_other_thread, no_other_thread, no_other_thread,
                                        no_other_thread, NULL};

static uint64_t number_of(struct bytes value)
{
    return value.len == 8 ? endian_load_be64(value.data) : 0;
}

static int keep(struct buf *to, struct bytes value)
{
    buf_reset(to);
    return buf_put_bytes(to, value);
}

static int on_meta(struct storage_load *l, struct bytes key, struct bytes value)
{
    struct storage_state *state = l->state;
    if (bytes_eq(key, bytes_str("scheduledCompactRev"))) return keep(&l->scheduled, value);
    if (bytes_eq(key, bytes_str("finishedCompactRev"))) return keep(&l->finished, value);
    if (bytes_eq(key, bytes_str("confState"))) return keep(&state->conf_state, value);
    if (bytes_eq(key, bytes_str("consistent_index"))) {
        state->consistent_index = number_of(value);
        return keep(&l->index, value);
    }
    if (bytes_eq(key, bytes_str("term"))) {
        state->consistent_term = number_of(value);
        return keep(&l->term, value);
    }
    if (bytes_eq(key, bytes_str("storageVersion"))) {
        (void)snprintf(state->storage_version, sizeof state->storage_version, "%.*s",
                       (int)value.len, (const char *)value.data);
    }
    return 0;
}

int storage_load_row(struct storage_load *l, enum table t, struct bytes key, struct bytes value,
                     struct errmsg *em)
{
    if (t == TABLE_KEY) return mvcc_load_row(l->mvcc, key, value, em);
    if (t == TABLE_LEASE) return lease_load(l->leases, value, em);
    return t == TABLE_META ? on_meta(l, key, value) : 0;
}

/* Attaches a key to the lease of its newest row, if that lease exists. */
static void on_lease(void *arg, struct bytes key, int64_t lease)
{
    struct storage_load *l = arg;
    if (lease == LEASE_NONE) {
        lease_detach(l->leases, key);
        return;
    }
    int rc = lease_attach(l->leases, lease, key);
    if (rc == E_NOMEM) l->attach_rc = rc;
    if (rc == E_LEASE_NOT_FOUND) {
        LOG(l->opts.log, LOG_WARN, "a stored key refers to a lease that does not exist",
            LOGF_HEX("lease", (uint64_t)lease));
    }
}

int storage_load_begin(struct storage_load *l, const struct storage_load_opts *opts,
                       struct storage_state *state)
{
    const struct alloc *alloc = opts->mvcc.alloc;
    *l = (struct storage_load){.opts = opts->mvcc, .state = state};
    l->opts.on_lease = on_lease;
    l->opts.arg = l;
    struct buf *const bufs[] = {&l->scheduled, &l->finished, &l->index, &l->term};
    for (size_t i = 0; i < sizeof bufs / sizeof *bufs; i++)
        buf_init(bufs[i], alloc, META_ROW_BYTES_MAX);
    *state = (struct storage_state){.members = NULL};
    buf_init(&state->conf_state, alloc, CONF_STATE_BYTES_MAX);
    uint64_t ttl_ms = opts->election_ms / opts->heartbeat_ms * 3 / 2 * opts->heartbeat_ms;
    struct lease_config leases = opts->leases;
    leases.ttl_s_min = (int64_t)((ttl_ms + 999) / 1000);
    leases.retry_ns = (int64_t)(5000 + 2 * opts->election_ms) * 1000000;
    int rc = lease_new(&leases, alloc, &l->leases);
    return rc < 0 ? rc : mvcc_load_begin(&l->opts, &l->mvcc);
}

int storage_load_small(const struct alloc *alloc, const struct backend *b,
                       struct backend_read *read, struct storage_state *state, struct errmsg *em)
{
    int rc = membership_load(alloc, b, read, &state->members, em);
    if (rc == 0) rc = alarm_load(alloc, b, read, &state->alarms, em);
    return rc < 0 ? rc : auth_load(alloc, b, read, &state->auth, em);
}

static int load_small_tables(struct storage_load *l, struct errmsg *em)
{
    const struct backend *b = l->opts.backend;
    struct backend_read *read = NULL;
    int rc = b->read_begin(b->arg, &read, em);
    if (rc < 0) return rc;
    rc = storage_load_small(l->opts.alloc, b, read, l->state, em);
    b->read_end(read);
    return rc;
}

int storage_load_end(struct storage_load *l, struct errmsg *em)
{
    const struct mvcc_meta meta = {.scheduled_compact_rev = buf_bytes(&l->scheduled),
                                   .finished_compact_rev = buf_bytes(&l->finished),
                                   .consistent_index = buf_bytes(&l->index),
                                   .term = buf_bytes(&l->term)};
    int rc = mvcc_load_end(l->mvcc, &meta, em);
    if (rc == 0) rc = l->attach_rc;
    if (rc == 0) l->state->has_keys = mvcc_revision(l->mvcc) > 1;
    return rc < 0 ? rc : load_small_tables(l, em);
}

void storage_load_deinit(struct storage_load *l)
{
    buf_deinit(&l->scheduled);
    buf_deinit(&l->finished);
    buf_deinit(&l->index);
    buf_deinit(&l->term);
}

struct apply_start storage_apply_start(const struct storage_state *state)
{
    return (struct apply_start){.consistent_index = state->consistent_index,
                                .consistent_term = state->consistent_term,
                                .conf_state_json = buf_bytes(&state->conf_state),
                                .members = state->members,
                                .alarms = state->alarms,
                                .auth = state->auth};
}

etcd_version storage_version(const struct storage_state *state)
{
    return etcd_version_parse(bytes_str(state->storage_version));
}

int storage_check_versions(struct bytes storage, struct bytes cluster, struct errmsg *em)
{
    const etcd_version stored = etcd_version_parse(storage);
    if (storage.len > 0 && (stored < ETCD_VERSION_UNSTORED || stored > ETCD_VERSION_OWN)) {
        errmsg_set(em, "version \"%.*s\" is not supported; " STORAGE_DOWNGRADE_ADVICE,
                   (int)storage.len, (const char *)storage.data);
        return E_UNSUPPORTED;
    }
    if (etcd_version_parse(cluster) <= ETCD_VERSION_OWN) return 0;
    errmsg_set(em,
               "invalid downgrade: the cluster has version %.*s and this server has "
               "version " UPSTREAM_API_VERSION "; " STORAGE_DOWNGRADE_ADVICE,
               (int)cluster.len, (const char *)cluster.data);
    return E_UNSUPPORTED;
}

int storage_state_check(const struct storage_state *state, struct errmsg *em)
{
    return storage_check_versions(bytes_str(state->storage_version),
                                  membership_version(state->members), em);
}

void storage_state_deinit(struct storage_state *state)
{
    membership_unref(state->members);
    alarm_unref(state->alarms);
    auth_unref(state->auth);
    buf_deinit(&state->conf_state);
    state->members = NULL;
    state->alarms = NULL;
    state->auth = NULL;
}
