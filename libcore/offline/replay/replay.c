/* A member without raft, threads or clients; see replay.h.
 *
 * Without its damaged rows, a store would compare other versions and make other revisions than the
 * member did. So it is copied with them, and used as a server uses it: the index knows their keys,
 * and an entry that needs their content fails. If the keys are unknown, the copy lacks the rows,
 * and a conditional transaction ends the replay. */
#include "offline/replay/replay.h"

#include <inttypes.h>
#include <stdio.h>

#include "backend/backend.h"
#include "base/assert.h"
#include "base/err.h"
#include "convert/copy.h"
#include "lease/lease.h"
#include "login/clear_password.h"
#include "login/password.h"
#include "mvcc/raise.h"
#include "offline/db_file.h"
#include "offline/replay/evidence.h"
#include "os/rand.h"
#include "os/rwlock.h"
#include "os/signal.h"
#include "snap/datadir.h"
#include "storage/applier.h"

enum { HEARTBEAT_MS_DEFAULT = 100, ELECTION_MS_DEFAULT = 1000, LEARNERS_MAX_DEFAULT = 1 };
enum { COPY_PIECE_BYTES = 1 << 18 };

enum copy_kind { COPY_INTACT, COPY_WITH_DAMAGE, COPY_WITH_LOSSES };

struct replay {
    const struct offline_opts *o;
    const struct offline__replay *r;
    enum copy_kind kind;
    struct backend_lmdb *lmdb;
    struct backend backend;
    struct os_rwlock lock;
    struct storage_load load;
    struct storage_state state;
    struct mvcc *mvcc; /* that of `load` */
    struct storage_applier applier;
    bool in_doubt; /* the entry at hand, or an earlier one, is not known to be committed */
    struct errmsg *em;
};

/* --- loading ---------------------------------------------------------------------------------- */

static int load_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct replay *p = arg;
    return storage_load_row(&p->load, t, key, value, p->em);
}

static int load_revision(void *arg, struct bytes key, const struct backend_brief *kv)
{
    struct replay *p = arg;
    struct mvcc_load_change change;
    int rc = mvcc_load_parse(key, kv->bytes, &change, p->em);
    change.crc = kv->whole_crc;
    change.kv_bytes = (uint32_t)kv->whole_bytes;
    return rc < 0 ? rc : mvcc_load_add(p->mvcc, &change, p->em);
}

static int load_tables(struct replay *p, const char *path)
{
    struct storage_load_opts tables = {
        .mvcc = {.alloc = p->o->alloc, .index_lock = &p->lock.face, .backend = &p->backend},
        .heartbeat_ms = HEARTBEAT_MS_DEFAULT,
        .election_ms = ELECTION_MS_DEFAULT};
    const struct backend_lmdb_opts store = {.alloc = p->o->alloc,
                                            .disk = p->o->disk,
                                            .path = path,
                                            .walk = {.row = load_row,
                                                     .revision = load_revision,
                                                     .arg = p,
                                                     .tables = STORAGE_LOADED_TABLES,
                                                     .brief = true,
                                                     .trusts_values = p->kind == COPY_WITH_DAMAGE}};
    os_rand.fill(os_rand.arg, tables.leases.hash_seed, sizeof tables.leases.hash_seed);
    os_rand.fill(os_rand.arg, &tables.mvcc.seed, sizeof tables.mvcc.seed);
    int rc = storage_load_begin(&p->load, &tables, &p->state);
    p->mvcc = p->load.mvcc;
    if (rc == 0) rc = backend_lmdb_open(&store, &p->lmdb, p->em);
    if (rc < 0) return rc;
    p->backend = backend_lmdb_face(p->lmdb);
    return storage_load_end(&p->load, p->em);
}

static int hash_password(void *arg, struct bytes password, struct buf *hash_base64)
{
    const struct replay *p = arg;
    const int rc = login_hash_as_34(LOGIN_BCRYPT_COST_DEFAULT, password, hash_base64);
    if (rc == E_UNSUPPORTED && p->o->warn != NULL) {
        p->o->warn(p->o->warn_arg, "a password in the WAL contains a NUL and cannot be hashed; "
                                   "set the user's password again");
    }
    return rc;
}

static int load_apply(struct replay *p)
{
    const struct storage_applier_opts o = {.alloc = p->o->alloc,
                                           .backend = &p->backend,
                                           .mvcc = p->mvcc,
                                           .leases = p->load.leases,
                                           .state = &p->state,
                                           .member_id = p->r->member_id,
                                           .hash = hash_password,
                                           .hash_arg = p,
                                           .compacts = p->r->compact};
    return storage_applier_open(&p->applier, &o, p->em);
}

/* --- applying --------------------------------------------------------------------------------- */

static void choose_learner_limit(struct replay *p, const struct apply_entry *e)
{
    struct pb_conf_change change;
    if (p->r->has_started == NULL || e->type != PB_ENTRY_CONF_CHANGE ||
        pb_conf_change_decode(e->data, &change) < 0)
        return;
    const bool accepted = p->r->has_started(p->r->arg, change.node_id);
    apply_set_learners_max(p->applier.apply, accepted ? RAFT_MEMBERS_MAX : LEARNERS_MAX_DEFAULT);
}

static int apply_one(struct replay *p, const struct apply_entry *e)
{
    if (p->kind == COPY_WITH_LOSSES && offline_wal_is_conditional(e->type, e->data)) {
        errmsg_set(p->em, "the transaction in entry %" PRIu64 " may depend on a lost row",
                   e->index);
        return E_CORRUPT;
    }
    choose_learner_limit(p, e);
    const struct offline__observer *observer = &p->r->observer;
    const int64_t before = mvcc_revision(p->mvcc);
    const int rc = storage_applier_step(&p->applier, e, p->em);
    if (rc < 0 || observer->made == NULL || mvcc_revision(p->mvcc) == before) return rc;
    return observer->made(observer->arg, mvcc_revision(p->mvcc), e, p->em);
}

static bool is_committed(const struct replay *p, const struct apply_entry *e)
{
    if (e->index <= p->r->commit) return true;
    const struct membership *members = apply_members(p->applier.apply);
    const struct member *self = membership_find(members, p->r->member_id);
    return self != NULL && !self->is_learner && membership_voter_count(members) == 1;
}

/* Returns 1 if the replay ends before the next entry. */
static int apply_next(struct replay *p, struct offline__replayed *done)
{
    struct apply_entry e;
    int rc = p->r->next(p->r->arg, &e, p->em);
    if (rc < 0) return rc == E_NOTFOUND ? 1 : rc;
    p->in_doubt |= !is_committed(p, &e);
    if (!p->in_doubt) return apply_one(p, &e);
    if (!p->r->takes_all || e.index == done->unusable) return 1;
    rc = apply_one(p, &e);
    if (rc == 0) done->in_doubt++;
    if (rc == E_CORRUPT) done->unusable = e.index;
    return rc;
}

static bool at_target(const struct replay *p)
{
    const struct offline__replay *r = p->r;
    return (r->to_revision > 0 && mvcc_revision(p->mvcc) >= r->to_revision) ||
           (r->to_index > 0 && apply_index(p->applier.apply) >= r->to_index);
}

/* Stops early, and sets `*raised`, where a forced start has raised the revision. */
static int apply_all(struct replay *p, struct offline__replayed *done, int64_t *raised)
{
    const struct offline__replay *r = p->r;
    int rc = 0;
    while (rc == 0) {
        done->revision = mvcc_revision(p->mvcc);
        done->index = apply_index(p->applier.apply);
        if (at_target(p)) break;
        const int64_t next = r->raised != NULL ? r->raised(r->arg, done->index) : 0;
        if (next > done->revision) {
            if (r->to_revision == 0 || r->to_revision >= next) *raised = next;
            break;
        }
        rc = apply_next(p, done);
    }
    return rc < 0 ? rc : 0;
}

/* Returns 1 if it has raised the revision, after which the tables must be loaded again. */
static int replay_part(struct replay p, const char *path, struct offline__replayed *done)
{
    int64_t raised = 0;
    os_rwlock_init(&p.lock);
    int rc = load_tables(&p, path);
    if (rc == 0) rc = load_apply(&p);
    if (rc == 0) rc = apply_all(&p, done, &raised);
    if (rc == 0) rc = storage_applier_commit(&p.applier, p.em);
    if (rc == 0 && raised != 0) rc = mvcc_raise(&p.backend, raised, p.em);
    storage_applier_close(&p.applier);
    mvcc_free(p.mvcc);
    lease_free(p.load.leases);
    storage_load_deinit(&p.load);
    storage_state_deinit(&p.state);
    backend_lmdb_close(p.lmdb);
    os_rwlock_deinit(&p.lock);
    return rc < 0 ? rc : raised != 0;
}

static int replay_file(struct replay p, const char *path, struct offline__replayed *done)
{
    int rc = 1;
    while (rc > 0)
        rc = replay_part(p, path, done);
    return rc;
}

void offline__warn_of_uncommitted(const struct offline_opts *o, const char *path, size_t included,
                                  size_t left_out)
{
    struct errmsg text;
    if (o->warn == NULL) return;
    errmsg_set(&text,
               "%s: entries that its member does not know to be committed are included (%zu), "
               "since they may have been acknowledged; make sure that no other member has a later "
               "WAL",
               path, included);
    if (included > 0) o->warn(o->warn_arg, text.text);
    errmsg_set(&text,
               "%s: entries that its member does not know to be committed are left out (%zu); "
               "another member may have committed them",
               path, left_out);
    if (left_out > 0) o->warn(o->warn_arg, text.text);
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

static int copy_pages(struct offline_db *store, struct disk_file *to, uint8_t *piece)
{
    const struct disk *d = offline_db_opts(store)->disk;
    size_t got = COPY_PIECE_BYTES;
    int rc = 0;
    for (uint64_t at = 0; rc == 0 && got > 0 && at < offline_db_info(store)->total_bytes;
         at += got) {
        rc = d->read(d->arg, offline_db_handle(store), at, piece, COPY_PIECE_BYTES, &got);
        if (rc == 0) rc = d->write(d->arg, to, at, bytes_of(piece, got));
    }
    return rc;
}

static int copy_with_damage(struct offline_db *store, const char *path, struct errmsg *em)
{
    const struct offline_opts *o = offline_db_opts(store);
    struct disk_file *file = NULL;
    uint8_t *piece = alloc_new(o->alloc, COPY_PIECE_BYTES);
    if (piece == NULL) return E_NOMEM;
    int rc =
        o->disk->open(o->disk->arg, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &file);
    if (rc == 0) {
        rc = copy_pages(store, file, piece);
        o->disk->close(o->disk->arg, file);
    }
    alloc_free(o->alloc, piece, COPY_PIECE_BYTES);
    if (rc < 0) errmsg_set(em, "cannot copy the store to %s: %s", path, err_text(rc));
    return rc;
}

static int replay_copy(struct offline_db *store, struct replay p, const char *path,
                       struct offline__replayed *done)
{
    const struct convert_copy copy = {.from = offline_db_source(store),
                                      .overlay = p.r->overlay,
                                      .overlay_count = p.r->overlay_count,
                                      .rows = CONVERT_ROWS_KEPT};
    int rc = p.kind == COPY_WITH_DAMAGE ? copy_with_damage(store, path, p.em)
                                        : convert_copy(&copy, path, NULL, p.em);
    rc = offline_db_outcome(store, rc, p.em);
    done->copied = rc == 0;
    return rc < 0 ? rc : replay_file(p, path, done);
}

/* The first attempt has taken no entry if its copy was not loaded. */
static int replay_damaged(struct offline_db *store, struct replay p, const char *path,
                          struct offline__replayed *done)
{
    p.kind = COPY_WITH_DAMAGE;
    const int rc = replay_copy(store, p, path, done);
    if (rc == 0 || rc == E_INTR || rc == E_LOCKED || done->revision != 0) return rc;
    (void)p.o->disk->unlink(p.o->disk->arg, path);
    p.em->text[0] = '\0';
    p.kind = COPY_WITH_LOSSES;
    return replay_copy(store, p, path, done);
}

/* Nothing can be committed after a failed entry. So if that entry is in doubt, a second attempt
 * ends before it. That spares every other replay a sync for each such entry. */
static int replay_usable(struct offline_db *store, struct replay p, const char *path,
                         struct offline__replayed *done)
{
    const bool has_losses = offline_db_info(store)->has_losses;
    const int rc = (has_losses ? replay_damaged : replay_copy)(store, p, path, done);
    if (rc != E_CORRUPT || done->unusable == 0) return rc;
    errmsg_prefix(p.em, "cannot apply entry %" PRIu64, done->unusable);
    if (p.o->warn != NULL) p.o->warn(p.o->warn_arg, p.em->text);
    p.em->text[0] = '\0';
    (void)p.o->disk->unlink(p.o->disk->arg, path);
    *done = (struct offline__replayed){.unusable = done->unusable};
    p.r->rewind(p.r->arg);
    return (has_losses ? replay_damaged : replay_copy)(store, p, path, done);
}

static void loss_is_known(void *arg, const char *what)
{
}

int offline__replay(struct offline_db *store, const struct offline__replay *r,
                    struct offline__replayed *done, struct offline_db **out, struct errmsg *em)
{
    const struct offline_opts *o = offline_db_opts(store);
    const struct offline_db_info *info = offline_db_info(store);
    const struct replay p = {.o = o, .r = r, .kind = COPY_INTACT, .em = em};
    struct offline_db *result = NULL;
    char path[DATADIR_PATH_BYTES_MAX];
    char lock[DATADIR_PATH_BYTES_MAX + sizeof "-lock"];
    const char *const files[] = {path, lock};
    ASSERT(!r->takes_all || r->rewind != NULL);
    *done = (struct offline__replayed){.copied = false};
    int rc = name_copy(o, path, em);
    if (rc < 0) return rc;
    ASSERT(strcmp(path, info->path) != 0); /* `path` is written, and then deleted */
    (void)snprintf(lock, sizeof lock, "%s-lock", path);
    signals_guard_files(files, sizeof files / sizeof files[0]);
    rc = replay_usable(store, p, path, done);
    if (rc == 0) rc = offline_db_open(o, path, &result, em);
    if (rc == 0 && info->has_losses) offline_db_source(result)->lost = loss_is_known;
    if (rc == 0 && r->keeps_kind && info->kind == OFFLINE_BBOLT) rc = to_bbolt(&result, path, em);
    (void)o->disk->unlink(o->disk->arg, path);
    (void)o->disk->unlink(o->disk->arg, lock);
    signals_guard_files(NULL, 0);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    if (rc == 0) *out = result;
    return rc;
}
