/* Opening the store: one walk over the file validates it and loads leases, meta and all revisions (see load.h). */
#include "server/server_int.h"

#include <stdio.h>

#include "alarm/alarm.h"
#include "base/endian.h"
#include "base/err.h"
#include "server/load.h"

enum { META_ROW_BYTES_MAX = 64 * 1024, CONF_STATE_BYTES_MAX = 1024 * 1024 };

/* How often what is left of long leases is replicated, as upstream. */
#define CHECKPOINT_NS INT64_C(300000000000)

/* What the walk picks up on its way. */
struct loader {
    struct server *s;
    struct store_start *out;
    struct load *rows;                           /* of the walk; NULL: it is over */
    struct buf scheduled, finished, index, term; /* values of meta; spans of the walk do not stay */
    struct errmsg *em;
    int (*walked)(void *arg);
    void *walked_arg;
};

static uint64_t number_of(const struct buf *b)
{
    uint64_t v = 0;
    for (size_t i = 0; i < b->len && b->len == 8; i++)
        v = v << 8 | b->data[i];
    return v;
}

static int end_rows(struct loader *l)
{
    struct load *rows = l->rows;
    l->rows = NULL;
    return load_end(rows, l->em);
}

/* Nothing is changed before the rows are in the index, for they may still turn out to be damaged. */
static int on_end(void *arg)
{
    struct loader *l = arg;
    load_close(l->rows);
    l->out->consistent_index = number_of(&l->index); /* for `walked` */
    int rc = l->walked == NULL ? 0 : l->walked(l->walked_arg);
    return rc < 0 ? rc : end_rows(l);
}

static int keep(struct buf *to, struct bytes value)
{
    buf_reset(to);
    return buf_put_bytes(to, value);
}

static int on_meta(struct loader *l, struct bytes key, struct bytes value)
{
    if (bytes_eq(key, bytes_str("scheduledCompactRev"))) return keep(&l->scheduled, value);
    if (bytes_eq(key, bytes_str("finishedCompactRev"))) return keep(&l->finished, value);
    if (bytes_eq(key, bytes_str("consistent_index"))) return keep(&l->index, value);
    if (bytes_eq(key, bytes_str("term"))) return keep(&l->term, value);
    if (bytes_eq(key, bytes_str("confState"))) return keep(&l->out->conf_state, value);
    if (bytes_eq(key, bytes_str("storageVersion"))) {
        snprintf(l->out->storage_version, sizeof l->out->storage_version, "%.*s", (int)value.len,
                 (const char *)value.data);
    }
    return 0;
}

static int on_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct loader *l = arg;
    if (t == TABLE_KEY) return load_row(l->rows, key, value, l->em);
    if (t == TABLE_LEASE) return lease_load(l->out->tables->leases, value, l->em);
    if (t == TABLE_META) return on_meta(l, key, value);
    return 0;
}

/* While loading: the lease of a key's newest row holds the key; one that does not exist is passed over. */
static void on_lease(void *arg, struct bytes key, int64_t lease)
{
    struct store_tables *t = arg;
    struct server *s = t->s;
    if (lease == LEASE_NONE) {
        lease_detach(t->leases, key);
        return;
    }
    int rc = lease_attach(t->leases, lease, key);
    if (rc == E_NOMEM) (void)server__need(s, SIZE_MAX);
    if (rc == E_LEASE_NOT_FOUND) {
        LOG(s->log, LOG_WARN, "a stored key refers to a lease that does not exist",
            LOGF_HEX("lease", (uint64_t)lease));
    }
}

static int tables_new(struct server *s, struct store_tables *t)
{
    uint64_t ticks = s->config->election_timeout / s->config->heartbeat_interval;
    uint64_t ttl_ms = ticks * 3 / 2 * s->config->heartbeat_interval;
    struct lease_config lc = {.ttl_s_min = (int64_t)((ttl_ms + 999) / 1000),
                              .retry_ns = (int64_t)(5000 + 2 * s->config->election_timeout) *
                                          1000000};
    if (config_gate(s->config, "LeaseCheckpoint")) lc.checkpoint_interval_ns = CHECKPOINT_NS;
    os_rand.fill(os_rand.arg, lc.hash_seed, sizeof lc.hash_seed);
    int rc = lease_new(&lc, s->alloc, &t->leases);
    struct mvcc_opts mo = {.alloc = s->alloc,
                           .index_lock = &s->index_lock.face,
                           .backend = &t->backend,
                           .log = s->log,
                           .portion_rows = s->config->compaction_batch_limit > 0
                                               ? (size_t)s->config->compaction_batch_limit
                                               : 0,
                           .on_lease = on_lease,
                           .arg = t};
    os_rand.fill(os_rand.arg, &mo.seed, sizeof mo.seed);
    return rc < 0 ? rc : mvcc_load_begin(&mo, &t->mvcc);
}

static int load_versions(struct server *s, struct store_start *out, struct errmsg *em)
{
    const struct backend *b = &out->tables->backend;
    struct backend_read *read = NULL;
    int rc = b->read_begin(b->arg, &read, em);
    if (rc < 0) return rc;
    rc = membership_load(s->alloc, b, read, &out->members, em);
    if (rc == 0) rc = alarm_load(s->alloc, b, read, &out->alarms, em);
    if (rc == 0) rc = auth_load(s->alloc, b, read, &out->auth, em);
    b->read_end(read);
    return rc;
}

static int load_tables(struct loader *l, struct errmsg *em)
{
    struct mvcc_meta meta = {.scheduled_compact_rev = buf_bytes(&l->scheduled),
                             .finished_compact_rev = buf_bytes(&l->finished),
                             .consistent_index = buf_bytes(&l->index),
                             .term = buf_bytes(&l->term)};
    l->out->consistent_term = number_of(&l->term);
    return mvcc_load_end(l->out->tables->mvcc, &meta, em);
}

static void note_size(struct server *s)
{
    struct backend_size size = {0, 0};
    (void)s->store.backend.size(s->store.backend.arg, &size);
    atomic_store(&s->store.db_bytes, size.total_bytes);
    atomic_store(&s->store.db_in_use_bytes, size.in_use_bytes);
}

static int open_and_load(struct server *s, const char *path, bool create, struct loader *l,
                         struct errmsg *em)
{
    struct store_tables *t = l->out->tables;
    int64_t quota = s->config->quota_backend_bytes;
    struct backend_lmdb_opts o = {
        .alloc = s->alloc,
        .disk = s->disk,
        .path = path,
        .create = create,
        .map_bytes = backend_map_bytes(quota > 0 ? (uint64_t)quota : APPLY_QUOTA_BYTES_DEFAULT),
        .walk = {.row = on_row,
                 .end = on_end,
                 .arg = l,
                 .tables = 1U << TABLE_KEY | 1U << TABLE_LEASE | 1U << TABLE_META}};
    int rc = tables_new(s, t);
    if (rc == 0) rc = load_new(t->mvcc, s->alloc, &s->clock, s->log, &l->rows);
    if (rc == 0) rc = backend_lmdb_open(&o, &t->lmdb, em);
    if (rc == 0) rc = end_rows(l);
    if (rc < 0) return rc;
    t->backend = backend_lmdb_face(t->lmdb);
    rc = load_tables(l, em);
    if (rc == 0) rc = load_versions(s, l->out, em);
    return rc;
}

static int load_file(struct loader l, const char *path, bool create)
{
    struct server *s = l.s;
    struct store_start *out = l.out;
    struct buf *const bufs[] = {&l.scheduled, &l.finished, &l.index, &l.term};
    for (size_t i = 0; i < 4; i++)
        buf_init(bufs[i], s->alloc, META_ROW_BYTES_MAX);
    memset(out, 0, sizeof *out);
    buf_init(&out->conf_state, s->alloc, CONF_STATE_BYTES_MAX);
    out->tables = server__need(s, sizeof *out->tables);
    out->tables->s = s;
    int rc = open_and_load(s, path, create, &l, l.em);
    struct errmsg of_rows = {""};
    l.em = &of_rows; /* a walk that failed: what the rows say of it comes too late */
    (void)end_rows(&l);
    for (size_t i = 0; i < 4; i++)
        buf_deinit(bufs[i]);
    if (rc < 0) server__store_start_deinit(out);
    return rc;
}

int server__store_load(struct server *s, const char *path, struct store_start *out,
                       struct errmsg *em)
{
    return load_file((struct loader){.s = s, .out = out, .em = em}, path, false);
}

int server__store_open(struct server *s, bool create, struct store_start *out,
                       int (*walked)(void *arg), void *arg, struct errmsg *em)
{
    const struct loader l = {.s = s, .out = out, .em = em, .walked = walked, .walked_arg = arg};
    int rc = load_file(l, s->dir.db, create);
    if (rc < 0) return rc;
    server__store_use(s, out);
    note_size(s);
    s->mvcc = out->tables->mvcc;
    s->apply.tables = out->tables;
    out->tables = NULL;
    return 0;
}

void server__store_use(struct server *s, const struct store_start *store)
{
    mutex_lock(&s->face.versions_mutex);
    s->store.lmdb = store->tables->lmdb;
    mutex_unlock(&s->face.versions_mutex);
    s->store.backend = store->tables->backend;
    atomic_store(&s->store.storage_version, server__storage_version(store));
}

unsigned server__store_open_reads(struct server *s)
{
    mutex_lock(&s->face.versions_mutex);
    unsigned count = backend_lmdb_open_reads(s->store.lmdb);
    mutex_unlock(&s->face.versions_mutex);
    return count;
}

struct apply_start server__apply_start(const struct store_start *store)
{
    return (struct apply_start){.consistent_index = store->consistent_index,
                                .consistent_term = store->consistent_term,
                                .conf_state_json = buf_bytes(&store->conf_state),
                                .members = store->members,
                                .alarms = store->alarms,
                                .auth = store->auth};
}

node_version server__storage_version(const struct store_start *store)
{
    return node_version_parse(bytes_str(store->storage_version));
}

/* Versions that this server can open: 3.5 (no storage version), 3.6, 3.7; and no newer cluster. */
int server__check_versions(const struct store_start *store, struct errmsg *em)
{
    const char *v = store->storage_version;
    if (v[0] != '\0' && strncmp(v, "3.5.", 4) != 0 && strncmp(v, "3.6.", 4) != 0 &&
        strncmp(v, "3.7.", 4) != 0) {
        errmsg_set(em, "version \"%s\" is not supported", v);
        return E_UNSUPPORTED;
    }
    struct bytes cluster = membership_version(store->members);
    unsigned major = 0;
    unsigned minor = 0;
    char text[32];
    snprintf(text, sizeof text, "%.*s", (int)cluster.len, (const char *)cluster.data);
    if (sscanf(text, "%u.%u", &major, &minor) == 2 && (major > 3 || (major == 3 && minor > 7))) {
        errmsg_set(em,
                   "invalid downgrade: the cluster has version %s and this server has version 3.7",
                   text);
        return E_UNSUPPORTED;
    }
    return 0;
}

static void tables_free(struct store_tables *t)
{
    while (t != NULL) {
        struct store_tables *older = t->older;
        mvcc_free(t->mvcc);
        lease_free(t->leases);
        backend_lmdb_close(t->lmdb);
        alloc_free(t->s->alloc, t, sizeof *t);
        t = older;
    }
}

void server__store_start_deinit(struct store_start *st)
{
    tables_free(st->tables);
    st->tables = NULL;
    membership_unref(st->members);
    alarm_unref(st->alarms);
    auth_unref(st->auth);
    buf_deinit(&st->conf_state);
    st->members = NULL;
    st->alarms = NULL;
    st->auth = NULL;
}

void server__store_close(struct server *s)
{
    tables_free(s->apply.tables);
    s->mvcc = NULL;
    s->apply.tables = NULL;
    s->store.lmdb = NULL;
}
