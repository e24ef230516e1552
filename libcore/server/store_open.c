/* Opening the store: one walk over the file validates it and loads leases, meta and all revisions (see load.h). */
#include "server/server_int.h"

#include <stdio.h>

#include "base/err.h"
#include "base/limits.h"
#include "os/meter.h"
#include "server/load.h"
#include "server/role.h"
#include "server/upkeep/store_format.h"

/* How often what is left of long leases is replicated, as upstream. */
#define CHECKPOINT_NS INT64_C(300000000000)

/* Below one such part of the quota, only the values that gain most are compressed. */
enum { ROOMY_PART = 8 };

#define STORE_STAND_IN_SUFFIX ".tmp.empty"

/* What the walk picks up on its way. */
struct loader {
    struct server *s;
    struct store_start *out;
    struct storage_load load;
    struct load *rows; /* of the walk; NULL: it is over */
    struct errmsg *em;
    int (*walked)(void *arg);
    void *walked_arg;
    bool trusts_values;
};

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
    int rc = l->walked == NULL ? 0 : l->walked(l->walked_arg);
    return rc < 0 ? rc : end_rows(l);
}

static int on_revision(void *arg, struct bytes key, const struct backend_brief *value)
{
    struct loader *l = arg;
    return load_row(l->rows, key, value, l->em);
}

static int on_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct loader *l = arg;
    return storage_load_row(&l->load, t, key, value, l->em);
}

static int tables_new(struct server *s, struct loader *l)
{
    const struct config *c = s->config;
    struct store_tables *t = l->out->tables;
    size_t portion_rows = c->compaction_batch_limit > 0 ? (size_t)c->compaction_batch_limit : 0;
    struct storage_load_opts o = {
        .mvcc = {.alloc = s->alloc,
                 .index_lock = &s->index_lock.face,
                 .backend = &t->backend,
                 .run_bytes_max = node_buffer_bytes(s->config->memory_limit, RUN_BYTES_MAX),
                 .log = s->log,
                 .portion_rows = portion_rows},
        .heartbeat_ms = c->heartbeat_interval,
        .election_ms = c->election_timeout};
    /* The check is meant to find what has changed in the file, and the limit counts all rows. */
    o.mvcc.compaction_reads_all = config_gate(c, "CompactHashCheck") || portion_rows != 0;
    if (config_gate(c, "LeaseCheckpoint")) o.leases.checkpoint_interval_ns = CHECKPOINT_NS;
    os_rand.fill(os_rand.arg, o.leases.hash_seed, sizeof o.leases.hash_seed);
    os_rand.fill(os_rand.arg, &o.mvcc.seed, sizeof o.mvcc.seed);
    int rc = storage_load_begin(&l->load, &o, &l->out->state);
    t->mvcc = l->load.mvcc;
    t->leases = l->load.leases;
    return rc;
}

static int open_and_load(struct server *s, const char *path, bool create, struct loader *l,
                         struct errmsg *em)
{
    struct store_tables *t = l->out->tables;
    int64_t quota = s->config->quota_backend_bytes;
    const uint64_t quota_bytes = quota > 0 ? (uint64_t)quota : APPLY_QUOTA_BYTES_DEFAULT;
    struct backend_lmdb_opts o = {.alloc = s->alloc,
                                  .disk = s->disk,
                                  .path = path,
                                  .create = create,
                                  .map_bytes = backend_map_bytes(quota_bytes),
                                  .quota = server__store_quota(s),
                                  .dense_bytes = server__dense_bytes(s),
                                  .roomy_bytes = quota_bytes / ROOMY_PART,
                                  .lengthens = true,
                                  .pages_freed = &s->pressure.store_closed,
                                  .map_blocked = &s->space.readers.map_blocked,
                                  .walk = {.row = on_row,
                                           .revision = on_revision,
                                           .end = on_end,
                                           .arg = l,
                                           .tables = STORAGE_LOADED_TABLES,
                                           .brief = true,
                                           .trusts_values = l->trusts_values},
                                  .encoding = {BACKEND_FORMAT_MAX, server__store_compression(s)},
                                  .damaged = server__store_damaged,
                                  .damaged_arg = t,
                                  .log = s->log};
    int rc = tables_new(s, l);
    if (rc == 0) rc = load_new(t->mvcc, s->alloc, &s->clock, s->log, &l->rows);
    if (rc == 0) rc = backend_lmdb_open(&o, &t->lmdb, em);
    if (rc == 0) rc = end_rows(l);
    if (rc < 0) return rc;
    t->backend = backend_lmdb_face(t->lmdb);
    meter_wrap(&t->backend);
    return storage_load_end(&l->load, em);
}

static int load_file(struct loader l, const char *path, bool create)
{
    struct server *s = l.s;
    struct store_start *out = l.out;
    out->tables = server__need(s, sizeof *out->tables);
    out->tables->s = s;
    int rc = open_and_load(s, path, create, &l, l.em);
    struct errmsg of_rows = {""};
    l.em = &of_rows; /* a walk that failed: what the rows say of it comes too late */
    (void)end_rows(&l);
    storage_load_deinit(&l.load);
    if (rc < 0) server__store_start_deinit(out);
    return rc;
}

int server__store_load(struct server *s, const char *path, struct store_start *out,
                       struct errmsg *em)
{
    return load_file((struct loader){.s = s, .out = out, .em = em}, path, false);
}

static void adopt(struct server *s, struct store_start *out)
{
    server__store_use(s, out);
    (void)server__store_measure(s);
    s->mvcc = out->tables->mvcc;
    s->apply.tables = out->tables;
    out->tables = NULL;
}

int server__store_open(struct server *s, bool create, struct store_start *out,
                       int (*walked)(void *arg), void *arg, struct errmsg *em)
{
    const struct loader l = {.s = s, .out = out, .em = em, .walked = walked, .walked_arg = arg};
    int rc = load_file(l, s->dir.db, create);
    if (rc == 0) adopt(s, out);
    return rc;
}

int server__store_open_damaged(struct server *s, struct store_start *out, struct errmsg *em)
{
    const struct loader l = {.s = s, .out = out, .em = em, .trusts_values = true};
    int rc = load_file(l, s->dir.db, false);
    if (rc < 0) return rc;
    atomic_store(&out->tables->damaged, true);
    adopt(s, out);
    return 0;
}

int server__store_stand_in(struct server *s, struct store_start *out, struct errmsg *em)
{
    char path[STORAGE_PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s" STORE_STAND_IN_SUFFIX, s->dir.db);
    int rc = load_file((struct loader){.s = s, .out = out, .em = em}, path, true);
    if (rc < 0) return rc;
    atomic_store(&out->tables->damaged, true);
    if (s->disk->open(s->disk->arg, s->dir.db, DISK_WRITE, 0, &out->tables->locked) == 0)
        (void)s->disk->lock(s->disk->arg, out->tables->locked, false);
    adopt(s, out);
    /* Nothing is ever written to it. */
    (void)s->disk->unlink(s->disk->arg, path);
    (void)snprintf(path, sizeof path, "%s" STORE_STAND_IN_SUFFIX "-lock", s->dir.db);
    (void)s->disk->unlink(s->disk->arg, path);
    return 0;
}

void server__store_use(struct server *s, const struct store_start *store)
{
    ASSERT(server__has_role(ROLE_STORE | ROLE_CONTROL));
    mutex_lock(&s->face.versions_mutex);
    s->store.lmdb = store->tables->lmdb;
    s->store.tables = store->tables;
    mutex_unlock(&s->face.versions_mutex);
    s->store.backend = store->tables->backend;
    s->store.synced_index = store->state.consistent_index;
    atomic_store(&s->store.storage_version, storage_version(&store->state));
}

bool server__store_is_damaged(struct server *s)
{
    return atomic_load(&atomic_load(&s->store.tables)->damaged);
}

unsigned server__store_open_reads(struct server *s)
{
    mutex_lock(&s->face.versions_mutex);
    unsigned count = backend_lmdb_open_reads(s->store.lmdb);
    mutex_unlock(&s->face.versions_mutex);
    return count;
}

uint64_t server__store_decompressed_bytes(struct server *s)
{
    mutex_lock(&s->face.versions_mutex);
    uint64_t bytes = backend_lmdb_decompressed_bytes(s->store.lmdb);
    mutex_unlock(&s->face.versions_mutex);
    return bytes;
}

static void tables_free(struct store_tables *t)
{
    while (t != NULL) {
        struct store_tables *older = t->older;
        mvcc_free(t->mvcc);
        lease_free(t->leases);
        backend_lmdb_close(t->lmdb);
        t->s->disk->close(t->s->disk->arg, t->locked);
        alloc_free(t->s->alloc, t, sizeof *t);
        t = older;
    }
}

void server__store_start_deinit(struct store_start *st)
{
    tables_free(st->tables);
    st->tables = NULL;
    storage_state_deinit(&st->state);
}

void server__store_close(struct server *s)
{
    tables_free(s->apply.tables);
    s->mvcc = NULL;
    s->apply.tables = NULL;
    s->store.lmdb = NULL;
}
