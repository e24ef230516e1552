/* A member without raft, threads or clients; see db_replay.h.
 *
 * Unless the caller asks for it to be run, a compaction among the entries is left as a scheduled
 * one, which every reader honours. */
#include "offline/db_replay.h"

#include <inttypes.h>
#include <stdio.h>

#include "backend/backend.h"
#include "base/err.h"
#include "base/limits.h"
#include "convert/copy.h"
#include "lease/lease.h"
#include "mvcc/compact.h"
#include "node/node.h"
#include "offline/db_file.h"
#include "os/rand.h"
#include "os/rwlock.h"
#include "os/temp_guard.h"
#include "snap/datadir.h"
#include "storage/tables.h"
#include "wal/wal_conf.h"

enum {
    LEASE_TTL_S_MIN = 2, /* what the default election timeout gives */
    LEARNERS_MAX_DEFAULT = 1,
    STEPS_PER_CALL = 4096
};

struct replay {
    const struct offline_opts *o;
    const struct offline__replay *r;
    struct backend_lmdb *lmdb;
    struct backend backend;
    struct os_rwlock lock;
    struct lease_table *leases;
    struct mvcc *mvcc;
    struct apply *apply;
    bool out_of_memory; /* while keys were attached to leases */
    struct errmsg *em;
};

/* --- loading ---------------------------------------------------------------------------------- */

static int load_lease(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct replay *p = arg;
    return lease_load(p->leases, value, p->em);
}

static void attach_key(void *arg, struct bytes key, int64_t lease)
{
    struct replay *p = arg;
    if (lease_attach(p->leases, lease, key) == E_NOMEM) p->out_of_memory = true;
}

static int load_keys(struct replay *p, const char *path)
{
    struct lease_config leases = {.ttl_s_min = LEASE_TTL_S_MIN, .retry_ns = 1};
    struct mvcc_opts keys = {.alloc = p->o->alloc,
                             .index_lock = &p->lock.face,
                             .backend = &p->backend,
                             .on_lease = attach_key,
                             .arg = p};
    const struct backend_lmdb_opts store = {
        .alloc = p->o->alloc,
        .disk = p->o->disk,
        .path = path,
        .walk = {.row = load_lease, .arg = p, .tables = 1U << TABLE_LEASE}};
    os_rand.fill(os_rand.arg, leases.hash_seed, sizeof leases.hash_seed);
    os_rand.fill(os_rand.arg, &keys.seed, sizeof keys.seed);
    int rc = lease_new(&leases, p->o->alloc, &p->leases);
    if (rc == 0) rc = backend_lmdb_open(&store, &p->lmdb, p->em);
    if (rc < 0) return rc;
    p->backend = backend_lmdb_face(p->lmdb);
    rc = mvcc_open(&keys, &p->mvcc, p->em);
    return rc == 0 && p->out_of_memory ? E_NOMEM : rc;
}

static bool nobody_waits(void *arg, uint64_t request_id)
{
    return false;
}

static int load_apply(struct replay *p)
{
    const struct backend *b = &p->backend;
    struct backend_read *read = NULL;
    const struct apply_config config = {.member_id = p->r->member_id,
                                        .mvcc = p->mvcc,
                                        .leases = p->leases,
                                        .quota_bytes = -1,
                                        .learners_max = RAFT_MEMBERS_MAX,
                                        .waits = nobody_waits,
                                        .alloc = p->o->alloc};
    struct apply_start start = {.consistent_index = mvcc_applied_index(p->mvcc),
                                .consistent_term = mvcc_applied_term(p->mvcc)};
    int rc = b->read_begin(b->arg, &read, p->em);
    if (rc < 0) return rc;
    (void)b->get(read, TABLE_META, bytes_str("confState"), &start.conf_state_json);
    struct storage_state tables = {.members = NULL};
    rc = storage_load_small(p->o->alloc, b, read, &tables, p->em);
    start.members = tables.members;
    start.alarms = tables.alarms;
    start.auth = tables.auth;
    if (rc == 0) rc = apply_new(&config, &start, &p->apply, p->em);
    b->read_end(read);
    storage_state_deinit(&tables);
    return rc;
}

/* --- applying --------------------------------------------------------------------------------- */

static int commit_portion(struct replay *p, const struct mvcc_portion *portion)
{
    struct backend_tx *tx = NULL;
    int rc = p->backend.begin(p->backend.arg, &tx, p->em);
    if (rc < 0) return rc;
    rc = mvcc_portion_write(portion, &p->backend, tx, p->em);
    if (rc == 0) return p->backend.commit(tx, p->em);
    p->backend.abort(tx);
    return rc;
}

/* Runs the compaction that is scheduled, if there is one. */
static int compact(struct replay *p)
{
    struct mvcc_compact *job = NULL;
    int rc = mvcc_compact_begin(p->mvcc, &job);
    if (rc < 0 || job == NULL) return rc;
    for (int more = 1; more > 0 && rc == 0;) {
        struct mvcc_portion *portion = NULL;
        more = mvcc_compact_list(job, STEPS_PER_CALL, &portion, p->em);
        if (more < 0) rc = more;
        if (rc == 0 && portion != NULL) rc = commit_portion(p, portion);
        mvcc_portion_free(portion);
    }
    if (rc == 0) {
        while ((rc = mvcc_compact_prune(job, STEPS_PER_CALL)) > 0)
            continue;
    }
    (rc == 0 ? mvcc_compact_end : mvcc_compact_abandon)(job);
    return rc;
}

static int commit(struct replay *p)
{
    struct mvcc_run *run = NULL;
    struct backend_tx *tx = NULL;
    int rc = mvcc_run_swap(p->mvcc, &run);
    if (rc < 0 || run == NULL) return rc;
    rc = p->backend.begin(p->backend.arg, &tx, p->em);
    if (rc < 0) return rc;
    rc = mvcc_run_write(run, &p->backend, tx, p->em);
    if (rc < 0) {
        p->backend.abort(tx);
        return rc;
    }
    rc = p->backend.commit(tx, p->em);
    if (rc < 0) return rc;
    mvcc_run_retire(p->mvcc, run);
    return p->r->compact ? compact(p) : 0;
}

/* Does raft's part of a configuration change. A change that apply has refused has node ID 0. */
static int switch_conf(struct replay *p, const struct pb_conf_change *change)
{
    struct membership *members = apply_members(p->apply);
    struct membership_change after = {.next = NULL};
    struct raft_conf_state conf;
    int rc = 0;
    if (change->node_id != 0)
        rc = membership_conf_change(members, change, RAFT_MEMBERS_MAX, &after, p->em);
    if (rc == 0) rc = node_conf_of_members(after.next != NULL ? after.next : members, &conf);
    membership_unref(after.next);
    if (rc < 0) return rc;
    const struct pb_conf_state view = wal_conf_view(&conf);
    apply_conf_done(p->apply, &view);
    return 0;
}

static void choose_learner_limit(struct replay *p, const struct apply_entry *e)
{
    struct pb_conf_change change;
    if (p->r->has_started == NULL || e->type != PB_ENTRY_CONF_CHANGE ||
        pb_conf_change_decode(e->data, &change) < 0)
        return;
    const bool accepted = p->r->has_started(p->r->arg, change.node_id);
    apply_set_learners_max(p->apply, accepted ? RAFT_MEMBERS_MAX : LEARNERS_MAX_DEFAULT);
}

static int apply_one(struct replay *p, const struct apply_entry *e)
{
    struct apply_output out;
    int rc = 0;
    choose_learner_limit(p, e);
    apply_begin(p->apply, e);
    while (rc == 0) {
        uint32_t budget = STEPS_PER_CALL;
        switch (apply_step(p->apply, 0, &budget, &out)) {
        case APPLY_DONE: return mvcc_active_bytes(p->mvcc) < RUN_BYTES_MAX / 2 ? 0 : commit(p);
        case APPLY_MORE: break;
        case APPLY_PAUSED: rc = commit(p); break;
        case APPLY_CONF: rc = switch_conf(p, &out.conf); break;
        case APPLY_FATAL: errmsg_set(p->em, "%s", out.fatal); return E_CORRUPT;
        }
    }
    return rc;
}

static bool is_committed(const struct replay *p, const struct apply_entry *e)
{
    if (e->index <= p->r->commit) return true;
    const struct membership *members = apply_members(p->apply);
    const struct member *self = membership_find(members, p->r->member_id);
    return self != NULL && !self->is_learner && membership_voter_count(members) == 1;
}

static bool at_target(const struct replay *p)
{
    const struct offline__replay *r = p->r;
    return (r->to_revision > 0 && mvcc_revision(p->mvcc) >= r->to_revision) ||
           (r->to_index > 0 && apply_index(p->apply) >= r->to_index);
}

static int apply_all(struct replay *p, struct offline__replayed *done)
{
    int rc = 0;
    while (rc == 0) {
        struct apply_entry e;
        done->revision = mvcc_revision(p->mvcc);
        done->index = apply_index(p->apply);
        if (at_target(p)) break;
        rc = p->r->next(p->r->arg, &e, p->em);
        if (rc == E_NOTFOUND || (rc == 0 && !is_committed(p, &e))) return 0;
        if (rc == 0) rc = apply_one(p, &e);
    }
    return rc;
}

static int replay_file(const struct offline_opts *o, const char *path,
                       const struct offline__replay *r, struct offline__replayed *done,
                       struct errmsg *em)
{
    struct replay p = {.o = o, .r = r, .em = em};
    os_rwlock_init(&p.lock);
    int rc = load_keys(&p, path);
    if (rc == 0) rc = load_apply(&p);
    if (rc == 0) rc = apply_all(&p, done);
    if (rc == 0) rc = commit(&p);
    apply_free(p.apply);
    mvcc_free(p.mvcc);
    lease_free(p.leases);
    backend_lmdb_close(p.lmdb);
    os_rwlock_deinit(&p.lock);
    return rc;
}

/* --- the temporary copy ----------------------------------------------------------------------- */

static int name_copy(const struct offline_opts *o, char out[DATADIR_PATH_BYTES_MAX],
                     struct errmsg *em)
{
    const char *dir = o->temp_dir != NULL ? o->temp_dir : "/tmp";
    uint64_t name = 0;
    int rc = os_rand_init();
    if (rc < 0) return rc;
    os_rand.fill(os_rand.arg, &name, sizeof name);
    int n = snprintf(out, DATADIR_PATH_BYTES_MAX, "%s/etcd-replay.%016" PRIx64, dir, name);
    if (n > 0 && n < DATADIR_PATH_BYTES_MAX) return 0;
    errmsg_set(em, "the path is too long: %s", dir);
    return E_TOOBIG;
}

/* Replaces the open copy `*db` by one in upstream's format, which is written as `path`. */
static int to_bbolt(struct offline_db **db, const char *path, struct errmsg *em)
{
    struct offline_db *lmdb = *db;
    const struct offline_opts *o = offline_db_opts(lmdb);
    const struct convert_copy copy = {.from = offline_db_source(lmdb), .to_bbolt = true};
    int rc = o->disk->unlink(o->disk->arg, path);
    if (rc == 0) rc = convert_copy(&copy, path, NULL, em);
    if (rc == 0) rc = offline_db_open(o, path, db, em);
    offline_db_close(lmdb);
    return rc;
}

int offline__replay(struct offline_db *store, const struct offline__replay *r,
                    struct offline__replayed *done, struct offline_db **out, struct errmsg *em)
{
    const struct offline_opts *o = offline_db_opts(store);
    const struct offline_db_info *info = offline_db_info(store);
    const struct convert_copy copy = {
        .from = offline_db_source(store),
        .encoding = r->keeps_kind ? backend_encoding_in(info->format, BACKEND_ZSTD) : BACKEND_ZSTD};
    struct offline_db *result = NULL;
    char path[DATADIR_PATH_BYTES_MAX];
    char lock[DATADIR_PATH_BYTES_MAX + sizeof "-lock"];
    const char *const files[] = {path, lock};
    *done = (struct offline__replayed){.copied = false};
    int rc = name_copy(o, path, em);
    if (rc < 0) return rc;
    (void)snprintf(lock, sizeof lock, "%s-lock", path);
    temp_guard_begin(files, sizeof files / sizeof files[0]);
    rc = offline_db_outcome(store, convert_copy(&copy, path, NULL, em), em);
    done->copied = rc == 0;
    if (rc == 0) rc = replay_file(o, path, r, done, em);
    if (rc == 0) rc = offline_db_open(o, path, &result, em);
    if (rc == 0 && r->keeps_kind && info->kind == OFFLINE_BBOLT) rc = to_bbolt(&result, path, em);
    (void)o->disk->unlink(o->disk->arg, path);
    (void)o->disk->unlink(o->disk->arg, lock);
    temp_guard_end();
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    if (rc == 0) *out = result;
    return rc;
}
