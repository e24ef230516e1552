/* Whole data directories. Nothing but member/snap is touched: log, .snap files and identity are the same on both sides.
 *
 * To LMDB:    db.tmp.convert grows from db (or, after a crash, from db.upstream)
 *             db -> db.upstream, db.tmp.convert -> db, folder synced, db.upstream deleted
 * To bbolt:   db.tmp.convert grows from db; it is renamed over db in one step
 *
 * Names that begin with db.tmp are swept at every start, by upstream's 3.6 as well. A running member holds the last segment of its
 * log locked; that lock is taken here for the whole time. */
#include <stdio.h>

#include "authpb.pb-c.h"
#include "backend/walk.h"
#include "base/assert.h"
#include "base/err.h"
#include "convert/convert.h"
#include "convert/convert_int.h"
#include "convert/publish.h"
#include "pb/unpack.h"
#include "snap/marker.h"
#include "wal/wal_fs.h"

struct job {
    const struct convert_dir_opts *o;
    const struct convert_opts *base;
    const struct disk *disk;
    const char *db;
    char temp[CONVERT_PATH_BYTES_MAX];
    char upstream[CONVERT_PATH_BYTES_MAX];
    enum convert_kind db_kind, upstream_kind;
    struct disk_file *lock;
    struct convert_result *result;
    struct errmsg *em;
};

/* --- the lock -------------------------------------------------------------------------------------------- */

static int take_lock(struct job *j)
{
    struct wal_fs_names names = {.count = 0};
    const char *last = NULL;
    struct wal_path path;
    int rc = wal_fs_list(j->disk, j->base->alloc, j->o->dir->wal, &names, j->em);
    if (rc == E_NOENT) return 0;
    if (rc < 0) return rc;
    for (size_t i = 0; i < names.count; i++) {
        if (wal_fs_has_suffix(names.v[i], ".wal")) last = names.v[i];
    }
    if (last != NULL) rc = wal_fs_join(j->o->dir->wal, last, &path, j->em);
    wal_fs_names_deinit(&names);
    if (last == NULL || rc < 0) return rc;
    rc = j->disk->open(j->disk->arg, path.text, DISK_WRITE, 0, &j->lock);
    if (rc < 0) return wal_fs_fail(j->em, rc, "open", path.text);
    rc = j->disk->lock(j->disk->arg, j->lock, false);
    if (rc == E_LOCKED) {
        errmsg_set(j->em, "%s is in use by another process; stop it first", j->o->dir->root);
        return rc;
    }
    return rc < 0 ? wal_fs_fail(j->em, rc, "lock", path.text) : 0;
}

/* --- steps ------------------------------------------------------------------------------------------------- */

static int rename_file(struct job *j, const char *from, const char *to)
{
    int rc = j->disk->rename(j->disk->arg, from, to);
    return rc < 0 ? wal_fs_fail(j->em, rc, "rename", from) : 0;
}

static int sync_folder(struct job *j)
{
    return convert__sync_folder(j->disk, j->db, j->em);
}

/* One that is not there is fine. */
static int remove_file(struct job *j, const char *path)
{
    int rc = j->disk->unlink(j->disk->arg, path);
    return rc == 0 || rc == E_NOENT ? 0 : wal_fs_fail(j->em, rc, "delete", path);
}

static void init_job(struct job *j, const struct convert_dir_opts *o, struct convert_result *result,
                     struct errmsg *em)
{
    *j = (struct job){.o = o,
                      .base = &o->base,
                      .disk = o->base.disk,
                      .db = o->dir->db,
                      .result = result,
                      .em = em};
    snprintf(j->temp, sizeof j->temp, "%s.tmp.convert", j->db);
    snprintf(j->upstream, sizeof j->upstream, "%s.upstream", j->db);
}

static int read_kinds(struct job *j)
{
    int rc = convert_kind(j->disk, j->db, &j->db_kind, j->em);
    return rc < 0 ? rc : convert_kind(j->disk, j->upstream, &j->upstream_kind, j->em);
}

static int open_job(struct job *j, const struct convert_dir_opts *o, struct convert_result *result,
                    struct errmsg *em)
{
    init_job(j, o, result, em);
    int rc = take_lock(j);
    if (rc == 0) rc = read_kinds(j);
    /* What an earlier try left. */
    return rc == 0 && !o->dry_run ? remove_file(j, j->temp) : rc;
}

static void close_job(struct job *j)
{
    if (j->lock != NULL) j->disk->close(j->disk->arg, j->lock);
}

static int no_store(struct job *j)
{
    errmsg_set(j->em, "stat %s: no such file or directory", j->db);
    return E_NOENT;
}

/* --- to LMDB ----------------------------------------------------------------------------------------------- */

/* db.upstream is there, and a db of ours, or what is left of one. */
static int db_is_whole(struct job *j, bool *whole)
{
    *whole = false;
    if (j->db_kind == CONVERT_BBOLT) {
        errmsg_set(
            j->em,
            "%s and %s are both upstream etcd stores; move away the one that you do not want",
            j->db, j->upstream);
        return E_EXIST;
    }
    if (j->db_kind != CONVERT_LMDB) return 0;
    int rc = backend_walk(j->disk, j->db, j->base->alloc, NULL, NULL, j->em);
    *whole = rc == 0;
    return rc == E_CORRUPT || rc == E_EOF || rc == E_UNSUPPORTED ? 0 : rc;
}

/* The new db has its name for good before the old one goes; should that come back after a crash, it goes at the next
 * call. */
static int finish_to_lmdb(struct job *j)
{
    int rc = sync_folder(j);
    return rc == 0 ? remove_file(j, j->upstream) : rc;
}

/* Upstream writes the WAL and takes snapshots from any history, whatever these files say
 * (storage/sendable.h, snap/marks.h). */
static int remove_own_files(struct job *j)
{
    return snap_markers_end(j->disk, j->o->dir->member, SNAP_AT_CONVERSION, j->em);
}

/* Frees the name db for the new store. A crash from here on leaves db.upstream to start from. */
static int make_way(void *arg, struct errmsg *em)
{
    struct job *j = arg;
    char broken[CONVERT_PATH_BYTES_MAX];
    int rc = sync_folder(j);
    if (rc == 0) rc = remove_own_files(j);
    if (rc < 0) return rc;
    if (j->upstream_kind != CONVERT_BBOLT) return rename_file(j, j->db, j->upstream);
    snprintf(broken, sizeof broken, "%s.broken", j->db);
    return j->db_kind == CONVERT_ABSENT ? 0 : rename_file(j, j->db, broken);
}

/* Makes the new store from `from`, and puts it in the place of whatever is called db. */
static int make_lmdb(struct job *j, const char *from)
{
    ASSERT(from == (j->upstream_kind == CONVERT_BBOLT ? j->upstream : j->db));
    struct convert_source s = {.o = j->base, .path = from};
    struct convert_copy c = convert__copy_of(&s, false);
    c.ready = make_way;
    c.ready_arg = j;
    int rc = convert_source_open(&s, j->em);
    if (rc == 0) rc = convert_publish(&c, j->db, j->temp, j->result, j->em);
    convert_source_close(&s);
    return rc == 0 ? remove_file(j, j->upstream) : rc;
}

/* What a dry run can tell: that the source is sound and fits. */
static int try_source(struct job *j, const char *from)
{
    struct convert_source s = {.o = j->base, .path = from};
    int rc = convert_source_open(&s, j->em);
    if (rc < 0) return rc;
    rc = convert_scan(&s, &(struct convert_scan){.for_copy = true}, j->em);
    if (j->result != NULL) j->result->bytes = s.plain_bytes;
    convert_source_close(&s);
    return rc;
}

static int from_leftovers(struct job *j, bool *changed)
{
    bool whole = false;
    int rc = db_is_whole(j, &whole);
    if (rc < 0 || (whole && j->o->dry_run)) return rc;
    if (whole) return finish_to_lmdb(j);
    if (j->o->dry_run) return try_source(j, j->upstream);
    rc = make_lmdb(j, j->upstream);
    *changed = rc == 0;
    return rc;
}

static int to_lmdb(struct job *j, bool *changed)
{
    if (j->upstream_kind == CONVERT_BBOLT) return from_leftovers(j, changed);
    if (j->db_kind == CONVERT_LMDB) return 0;
    if (j->db_kind == CONVERT_ABSENT) return no_store(j);
    if (j->o->dry_run) return try_source(j, j->db);
    int rc = make_lmdb(j, j->db);
    *changed = rc == 0;
    return rc;
}

int convert_dir_to_lmdb(const struct convert_dir_opts *o, bool *changed,
                        struct convert_result *result, struct errmsg *em)
{
    struct job j;
    bool did = false;
    int rc = open_job(&j, o, result, em);
    if (rc == 0) rc = to_lmdb(&j, &did);
    close_job(&j);
    if (rc == 0) *changed = did;
    return rc;
}

int convert_dir_takes_leftover(const struct convert_dir_opts *o, struct errmsg *em)
{
    struct job j;
    bool whole = true;
    init_job(&j, o, NULL, em);
    int rc = read_kinds(&j);
    if (rc == 0 && j.upstream_kind == CONVERT_BBOLT) rc = db_is_whole(&j, &whole);
    return rc < 0 ? rc : !whole;
}

/* --- users --------------------------------------------------------------------------------------------------- */

enum { BCRYPT_BYTES_MIN = 59 };

bool convert_hash_is_portable(struct bytes password)
{
    if (password.len == 0) return true;
    return password.len >= BCRYPT_BYTES_MIN && memcmp(password.data, "$2", 2) == 0;
}

/* A user whose message cannot be read is none that upstream could read. */
static bool user_is_portable(struct bytes user)
{
    Authpb__User m = AUTHPB__USER__INIT;
    return pb_unpack_flat(user, &m.base) == 0 &&
           convert_hash_is_portable(bytes_of(m.password.data, m.password.len));
}

int convert_count_unportable_users(const struct convert_source *s, convert_user_fn each, void *arg,
                                   struct errmsg *em)
{
    struct backend_read *read = NULL;
    struct backend_cursor *c = NULL;
    struct bytes name, user;
    int count = 0;
    int rc = s->face.read_begin(s->face.arg, &read, em);
    if (rc == 0) rc = s->face.cursor_open(read, TABLE_AUTH_USERS, &c);
    if (rc == 0) {
        for (rc = s->face.seek(c, BYTES_EMPTY, &name, &user); rc == 0;
             rc = s->face.next(c, &name, &user)) {
            if (user_is_portable(user)) continue;
            count++;
            if (each != NULL) each(arg, name);
        }
        s->face.cursor_close(c);
    }
    if (read != NULL) s->face.read_end(read);
    return rc == E_NOTFOUND ? count : rc;
}

static int check_users(struct job *j)
{
    struct convert_source s = {.o = j->base, .path = j->db};
    int rc = convert_source_open(&s, j->em);
    if (rc < 0) return rc;
    rc = convert_count_unportable_users(j->o->current != NULL ? j->o->current : &s, j->o->user,
                                        j->o->user_arg, j->em);
    convert_source_close(&s);
    if (rc < 0) return wal_fs_fail(j->em, rc, "read", j->db);
    if (rc == 0 || j->o->force) return 0;
    errmsg_set(j->em,
               "%d users have a password that upstream etcd cannot check; set new passwords "
               "hashed with bcrypt, or use --force",
               rc);
    return E_UNSUPPORTED;
}

/* --- to bbolt -------------------------------------------------------------------------------------------------- */

/* What is ours alone. A crash may leave it; upstream does not look at it. */
static int remove_own(struct job *j)
{
    char path[CONVERT_PATH_BYTES_MAX];
    snprintf(path, sizeof path, "%s-lock", j->db);
    int rc = remove_file(j, path);
    if (rc == 0) rc = remove_own_files(j);
    snprintf(path, sizeof path, "%s/ballast", j->o->dir->member);
    return rc == 0 ? remove_file(j, path) : rc;
}

/* Writes the bbolt file `path` again if an earlier release has left a tree in it that upstream
 * cannot delete from. Returns 1 if it has, or in a dry run would have. */
static int rewrite_lone_branches(struct job *j, const char *path)
{
    struct convert_source s = {.o = j->base, .path = path};
    int rc = convert_source_open(&s, j->em);
    if (rc == 0) rc = convert_scan(&s, &(struct convert_scan){.row = NULL}, j->em);
    convert_source_close(&s);
    if (rc < 0 || !s.has_lone_branch) return rc;
    if (!j->o->dry_run) rc = convert__replace_by_bbolt(j->base, path, j->temp, NULL, j->em);
    return rc < 0 ? rc : 1;
}

/* After a crash during an installation, upstream would rename INDEX.snap.db over db unseen. A
 * damaged bbolt file of that name is usually a leftover that no start opens. */
static int received_to_bbolt(struct job *j, const char *name)
{
    struct wal_path path;
    enum convert_kind kind = CONVERT_OTHER;
    int rc = wal_fs_join(j->o->dir->snap, name, &path, j->em);
    if (rc == 0) rc = convert_kind(j->disk, path.text, &kind, j->em);
    if (rc < 0) return rc;
    if (kind == CONVERT_LMDB)
        return convert__replace_by_bbolt(j->base, path.text, j->temp, NULL, j->em);
    if (kind == CONVERT_BBOLT) rc = rewrite_lone_branches(j, path.text);
    return rc > 0 || rc == E_CORRUPT || rc == E_EOF ? 0 : rc;
}

static int all_received_to_bbolt(struct job *j)
{
    struct wal_fs_names names = {.count = 0};
    int rc = wal_fs_list(j->disk, j->base->alloc, j->o->dir->snap, &names, j->em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (wal_fs_has_suffix(names.v[i], ".snap.db")) rc = received_to_bbolt(j, names.v[i]);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

static int make_bbolt(struct job *j)
{
    int rc = all_received_to_bbolt(j);
    if (rc == 0) rc = convert__replace_by_bbolt(j->base, j->db, j->temp, j->result, j->em);
    if (rc == 0) rc = remove_file(j, j->upstream);
    return rc == 0 ? remove_own(j) : rc;
}

/* A way to LMDB was cut short before it had a store: the old one gets its name back. */
static int give_back(struct job *j)
{
    int rc = rename_file(j, j->upstream, j->db);
    return rc == 0 ? sync_folder(j) : rc;
}

static int keep_bbolt(struct job *j, bool *changed)
{
    int rc = j->o->dry_run ? 0 : all_received_to_bbolt(j);
    if (rc == 0) rc = rewrite_lone_branches(j, j->db);
    if (rc > 0) *changed = true;
    return rc < 0 ? rc : 0;
}

static int to_bbolt(struct job *j, bool *changed)
{
    bool cut_short = j->db_kind != CONVERT_LMDB && j->upstream_kind == CONVERT_BBOLT;
    int rc = 0;
    if (cut_short && j->db_kind == CONVERT_ABSENT) {
        if (!j->o->dry_run) rc = give_back(j);
        *changed = rc == 0;
        return rc < 0 || j->o->dry_run ? rc : keep_bbolt(j, changed);
    }
    if (j->db_kind == CONVERT_BBOLT) return keep_bbolt(j, changed);
    if (j->db_kind == CONVERT_ABSENT) return no_store(j);
    rc = check_users(j);
    if (rc == 0 && j->o->dry_run) return try_source(j, j->db);
    if (rc == 0) rc = make_bbolt(j);
    *changed = rc == 0;
    return rc;
}

int convert_dir_to_bbolt(const struct convert_dir_opts *o, bool *changed,
                         struct convert_result *result, struct errmsg *em)
{
    struct job j;
    bool did = false;
    int rc = open_job(&j, o, result, em);
    if (rc == 0) rc = to_bbolt(&j, &did);
    close_job(&j);
    if (rc == 0) *changed = did;
    return rc;
}
