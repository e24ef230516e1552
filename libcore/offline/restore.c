/* Restoring a snapshot; see restore.h. */
#include "offline/restore.h"

#include <stdio.h>
#include <stdlib.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "mvcc/raise.h"
#include "offline/advice.h"
#include "offline/check.h"
#include "offline/db_rows.h"
#include "offline/dir/current.h"
#include "offline/dir/dir.h"
#include "offline/restore_int.h"
#include "offline/snap_digest.h"
#include "offline/spool.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/thread.h"
#include "wal/wal_fs.h"

enum { SHA_TEXT_BYTES = 160 };

/* --- what is in the way ------------------------------------------------------------------------------------ */

/* What a killed restore has left under the names `leftover` and `more` is not content. */
static bool dir_is_free(const struct offline_opts *o, const char *dir, const char *leftover,
                        const char *more)
{
    struct disk_stat st;
    struct wal_fs_names names = {0};
    int rc = o->disk->stat(o->disk->arg, dir, &st);
    if (rc == E_NOENT) return true;
    if (rc < 0 || !st.is_dir) return false;
    bool is_free = wal_fs_list(o->disk, o->alloc, dir, &names, NULL) == 0;
    for (size_t i = 0; i < names.count; i++)
        is_free &= strcmp(names.v[i], leftover) == 0 || strcmp(names.v[i], more) == 0 ||
                   wal_fs_is_lost_found(names.v[i]);
    wal_fs_names_deinit(&names);
    return is_free;
}

static bool holds(const struct offline_opts *o, const char *dir, const char *name)
{
    struct wal_path path;
    struct disk_stat st;
    return wal_fs_join(dir, name, &path, NULL) == 0 &&
           o->disk->stat(o->disk->arg, path.text, &st) == 0;
}

/* Upstream refuses every WAL directory that exists. A volume has to exist, so an empty one is
 * fine. */
static bool wal_dir_is_free(const struct offline_opts *o, const struct offline_restore_target *t)
{
    struct disk_stat st;
    if (o->disk->stat(o->disk->arg, t->wal_dir, &st) == E_NOENT) return true;
    /* A WAL of its own gets its name first, so a killed run may have left that too. */
    const bool killed = holds(o, t->data_dir, DATADIR_RESTORING);
    const bool placing = killed && holds(o, t->wal_dir, OFFLINE__WAL_RESTORING);
    if (!dir_is_free(o, t->wal_dir, OFFLINE__WAL_RESTORING, placing ? OFFLINE__FIRST_SEGMENT : ""))
        return false;
    return os_disk_dir_is_fixed(t->wal_dir) || killed || holds(o, t->wal_dir, "lost+found");
}

static int check_targets(const struct offline_opts *o, const struct offline_restore_target *t,
                         size_t count, struct errmsg *em)
{
    for (size_t i = 0; i < count; i++) {
        if (!dir_is_free(o, t[i].data_dir, DATADIR_RESTORING, "")) {
            errmsg_set(em, "data-dir \"%s\" not empty or could not be read", t[i].data_dir);
            return E_EXIST;
        }
        const char *wal = t[i].wal_dir;
        if (wal == NULL || wal[0] == '\0') continue;
        if (!wal_dir_is_free(o, &t[i])) {
            errmsg_set(em, "wal-dir \"%s\" exists", wal);
            return E_EXIST;
        }
    }
    return 0;
}

/* --- the snapshot's own hash ----------------------------------------------------------------------------------- */

static void hash_text(const uint8_t *digest, char out[SHA_TEXT_BYTES])
{
    size_t at = 0;
    for (size_t i = 0; i < SHA256_BYTES; i++) {
        int n = snprintf(out + at, SHA_TEXT_BYTES - at, "%s%u", i == 0 ? "[" : " ", digest[i]);
        at += n > 0 ? (size_t)n : 0;
    }
    (void)snprintf(out + at, SHA_TEXT_BYTES - at, "]");
}

/* A thread reads the file for its hash while this one validates and copies it. No directory gets
 * its name before both are done. */
struct hashing {
    const struct offline_opts *o;
    const char *path;
    uint64_t file_bytes; /* 0: nothing is hashed */
    struct thread thread;
    bool running;
    int rc;
    struct errmsg em;
};

/* The caller's allocator need not be one for threads. */
static int check_hash(const struct hashing *h, struct errmsg *em)
{
    const struct disk *d = h->o->disk;
    struct offline_digests both;
    char expected_text[SHA_TEXT_BYTES], seen_text[SHA_TEXT_BYTES];
    struct disk_file *f = NULL;
    int rc = d->open(d->arg, h->path, DISK_READ, 0, &f);
    if (rc >= 0) rc = offline_snap_digests(d, &os_heap, f, h->file_bytes - SHA256_BYTES, &both);
    if (f != NULL) d->close(d->arg, f);
    if (rc < 0) {
        errmsg_set(em, "%s: %s", h->path, err_text(rc));
        return rc;
    }
    if (memcmp(both.stored, both.computed, SHA256_BYTES) == 0) return 0;
    hash_text(both.stored, expected_text);
    hash_text(both.computed, seen_text);
    errmsg_set(em, "expected sha256 %s, got %s", expected_text, seen_text);
    return E_SNAP_HASH;
}

static void run_hash(void *arg)
{
    struct hashing *h = arg;
    h->rc = check_hash(h, &h->em);
}

static void hash_begin(struct hashing *h)
{
    struct errmsg ignored = {""};
    if (h->file_bytes == 0) return;
    h->running = thread_start(&h->thread, "hash", run_hash, h, &ignored) == 0;
    if (!h->running) run_hash(h); /* then one after the other */
}

/* Waits for it, and returns `rc` if the hash is right: upstream reports a wrong one before any
 * other fault. May be called again. */
static int hash_end(struct hashing *h, int rc, struct errmsg *em)
{
    if (h->running) thread_join(&h->thread);
    h->running = false;
    if (h->rc < 0) *em = h->em;
    return h->rc < 0 ? h->rc : rc;
}

struct offline_restore {
    const struct offline_opts *opts;
    struct offline_restore_mode mode;
    struct arena arena;
    struct offline__restore_dir *dirs; /* NULL until they are marked */
    size_t count;
    struct offline_restore_source source;
    struct offline_spool unpacked;
    struct hashing hash;
    struct offline_db *db;
    int64_t latest;             /* the revision of the last row of `db` */
    bool knows_members;         /* the rows of members in `db` can be trusted */
    bool has_later_writes;      /* as in the content */
    struct storage_state state; /* of `db`, with `wants_members` */
};

static const char *name_of(const struct offline_restore_source *s)
{
    return s->name != NULL ? s->name : s->snapshot;
}

/* What the file's length tells, and how much of it is to be hashed: `*hashed_bytes` 0 for nothing. */
static int check_trailer(const struct offline_opts *o, const struct offline_restore_source *r,
                         uint64_t *hashed_bytes, struct errmsg *em)
{
    struct disk_stat st;
    int rc = o->disk->stat(o->disk->arg, r->snapshot, &st);
    if (rc < 0 || st.is_dir) {
        errmsg_set(em, "open %s: %s", r->snapshot, rc < 0 ? err_text(rc) : "is a directory");
        return rc < 0 ? rc : E_NOT_REGULAR;
    }
    rc = offline_check_file_type_as(o->disk, r->snapshot, name_of(r), em);
    if (rc < 0 || r->skip_hash_check) return rc;
    if (st.size_bytes % BBOLT_TRAILER_MODULO != SHA256_BYTES) {
        errmsg_set(em, "snapshot missing hash but --skip-hash-check=false");
        return E_SNAP_HASH;
    }
    *hashed_bytes = st.size_bytes;
    return 0;
}

/* --- rows that change ------------------------------------------------------------------------------------------- */

static int add_row(struct offline__restore_rows *rows, struct arena *a, enum table t,
                   struct bytes key, struct bytes value, bool drop)
{
    if (rows->count == rows->cap) {
        size_t cap = rows->cap == 0 ? 32 : rows->cap * 2;
        struct bbolt_overlay *grown = arena_new(a, cap * sizeof *grown);
        if (grown == NULL) return E_NOMEM;
        if (rows->count > 0) memcpy(grown, rows->rows, rows->count * sizeof *grown);
        rows->rows = grown;
        rows->cap = cap;
    }
    struct bytes k = arena_copy(a, key), v = drop ? BYTES_EMPTY : arena_copy(a, value);
    if (k.data == NULL || (!drop && v.data == NULL)) return E_NOMEM;
    rows->rows[rows->count++] = (struct bbolt_overlay){t, k, v};
    return 0;
}

/* Takes all rows of a table out. */
static int drop_table(struct offline__restore_rows *rows, struct arena *a, struct offline_db *db,
                      enum table t, struct errmsg *em)
{
    const struct backend *b = offline_db_face(db);
    struct backend_read *r = NULL;
    struct backend_cursor *c = NULL;
    struct bytes key;
    int rc = b->read_begin(b->arg, &r, em);
    if (rc < 0) return rc;
    rc = b->cursor_open(r, t, &c);
    if (rc == 0) {
        rc = b->seek(c, BYTES_EMPTY, &key, NULL);
        while (rc == 0) {
            rc = add_row(rows, a, t, key, BYTES_EMPTY, true);
            if (rc == 0) rc = b->next(c, &key, NULL);
        }
        b->cursor_close(c);
    }
    b->read_end(r);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int put_members(struct offline__restore_rows *rows, struct arena *a,
                       const struct config_cluster *cluster)
{
    struct buf json;
    int rc = 0;
    buf_init(&json, a->alloc, (size_t)1 << 20);
    for (size_t i = 0; i < cluster->count && rc == 0; i++) {
        char id[MEMBER_ID_TEXT_BYTES];
        size_t len = member_id_text(cluster->members[i].id, id);
        buf_reset(&json);
        rc = member_put_json(&cluster->members[i], &json);
        if (rc == 0)
            rc = add_row(rows, a, TABLE_MEMBERS, bytes_of(id, len), buf_bytes(&json), false);
    }
    buf_deinit(&json);
    return rc;
}

struct adding {
    struct offline__restore_rows *rows;
    struct arena *arena;
};

static int put_raised(void *arg, enum table t, struct bytes key, struct bytes value)
{
    const struct adding *to = arg;
    return add_row(to->rows, to->arena, t, key, value, false);
}

static int put_meta(struct offline__restore_rows *rows, struct arena *a,
                    const struct offline_restore_plan *r, int64_t latest)
{
    uint8_t index[8], term[8];
    endian_store_be64(index, r->cluster->count);
    endian_store_be64(term, 1);
    int rc = add_row(rows, a, TABLE_META, bytes_str("consistent_index"), bytes_of(index, 8), false);
    if (rc == 0) rc = add_row(rows, a, TABLE_META, bytes_str("term"), bytes_of(term, 8), false);
    if (rc < 0 || r->bump_revision == 0) return rc;
    struct adding to = {rows, a};
    return mvcc_raise_rows(latest + (int64_t)r->bump_revision, put_raised, &to);
}

/* By table, then key; of two with one key the later one, which is the new one, comes last. */
static int by_place(const void *x, const void *y)
{
    const struct bbolt_overlay *a = x, *b = y;
    if (a->table != b->table) return a->table < b->table ? -1 : 1;
    int order = bytes_cmp(a->key, b->key);
    if (order != 0) return order;
    return (a->value.data != NULL) - (b->value.data != NULL);
}

static void sort_rows(struct offline__restore_rows *rows)
{
    size_t kept = 0;
    qsort(rows->rows, rows->count, sizeof *rows->rows, by_place);
    for (size_t i = 0; i < rows->count; i++) {
        const struct bbolt_overlay *next = i + 1 < rows->count ? &rows->rows[i + 1] : NULL;
        bool again = next != NULL && next->table == rows->rows[i].table &&
                     bytes_eq(next->key, rows->rows[i].key);
        if (!again) rows->rows[kept++] = rows->rows[i];
    }
    rows->count = kept;
}

static int plan_rows(const struct offline_restore_plan *r, struct offline_db *db, int64_t latest,
                     struct arena *arena, struct offline__restore_rows *out, struct errmsg *em)
{
    struct offline__restore_rows rows = {.rows = NULL};
    int rc = drop_table(&rows, arena, db, TABLE_MEMBERS, em);
    if (rc == 0) rc = drop_table(&rows, arena, db, TABLE_MEMBERS_REMOVED, em);
    if (rc == 0) rc = put_members(&rows, arena, r->cluster);
    if (rc == 0) rc = put_meta(&rows, arena, r, latest);
    if (rc < 0) {
        if (em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
        return rc;
    }
    sort_rows(&rows);
    *out = rows;
    return 0;
}

/* --- in order ------------------------------------------------------------------------------------------------------ */

static int note_latest(void *arg, enum table t, struct bytes key, struct bytes value)
{
    int64_t *latest = arg;
    struct offline__rev rev;
    (void)t;
    (void)value;
    if (offline__rev_parse(key, &rev) < 0) return E_CORRUPT;
    *latest = rev.main;
    return 0;
}

int offline__scan_latest(struct offline_db *db, int64_t *latest, struct errmsg *em)
{
    const struct convert_scan s = {
        .row = note_latest, .arg = latest, .for_copy = true, .tables = 1U << TABLE_KEY};
    int rc = offline_db_scan(db, &s, em);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc;
}

static bool is_revision(struct bytes key)
{
    struct offline__rev rev;
    return offline__rev_parse(key, &rev) == 0;
}

/* It goes bit by bit, since cursors do not move backwards. */
int offline__seek_latest(const struct backend *b, int64_t *latest)
{
    struct errmsg ignored = {""};
    struct backend_read *read = NULL;
    struct backend_cursor *cursor = NULL;
    int rc = b->read_begin(b->arg, &read, &ignored);
    if (rc < 0) return rc;
    rc = b->cursor_open(read, TABLE_KEY, &cursor);
    for (int64_t bit = INT64_MAX / 2 + 1; bit > 0 && rc == 0; bit /= 2) {
        const struct offline__rev from = {.main = *latest | bit};
        uint8_t raw[OFFLINE_REV_TOMB_BYTES];
        struct bytes key;
        rc = b->seek(cursor, offline__rev_key(&from, raw), &key, NULL);
        if (rc == 0) rc = is_revision(key) ? 0 : E_CORRUPT;
        if (rc == 0) *latest = from.main;
        if (rc == E_NOTFOUND) rc = 0;
    }
    if (cursor != NULL) b->cursor_close(cursor);
    b->read_end(read);
    return rc;
}

/* The copy of a backup into LMDB validates it, which saves a pass. A scan also names any fault. */
static int find_latest(struct offline_restore *r, struct errmsg *em)
{
    const bool copies = offline_db_info(r->db)->kind == OFFLINE_BBOLT && !r->mode.to_bbolt &&
                        !r->mode.dry_run && r->source.replay == NULL;
    if (copies && offline__seek_latest(offline_db_face(r->db), &r->latest) == 0) return 0;
    return offline__scan_latest(r->db, &r->latest, em);
}

static int bump_fits(const struct offline_restore_plan *r, int64_t latest, struct errmsg *em)
{
    if (r->bump_revision <= (uint64_t)(INT64_MAX - latest)) return 0;
    errmsg_set(em, "--bump-revision %llu would exceed the largest possible revision",
               (unsigned long long)r->bump_revision);
    return E_INVAL;
}

/* Alarms are restored too, as upstream does it, and their members may no longer exist. */
static void warn_of_alarms(const struct offline_opts *o, struct offline_db *db)
{
    const struct backend *b = offline_db_face(db);
    struct backend_read *read = NULL;
    struct alarms *alarms = NULL;
    struct errmsg text = {""};
    if (b->read_begin(b->arg, &read, &text) < 0) return;
    int rc = alarm_load(o->alloc, b, read, &alarms, &text);
    b->read_end(read);
    for (size_t i = 0; rc == 0 && i < alarm_count(alarms); i++) {
        const struct pb_alarm a = alarm_at(alarms, i);
        const bool space = a.type == ALARM_NOSPACE;
        if (!space && a.type != ALARM_CORRUPT) continue;
        errmsg_set(&text,
                   "the data has a %s alarm of the old cluster's member %llx, so the new cluster "
                   "refuses writes; run `etcd-ctl alarm disarm`%s",
                   space ? "NOSPACE" : "CORRUPT", (unsigned long long)a.member_id,
                   space ? " once it is below its quota, or start it with --auto-disarm" : "");
        o->warn(o->warn_arg, text.text);
    }
    alarm_unref(alarms);
}

static void warn_of_password(void *arg, struct bytes user)
{
    const struct offline_opts *o = arg;
    struct errmsg text;
    errmsg_set(&text,
               "user \"%.*s\" has a password that upstream cannot check; restore for our server, "
               "and set it again without --auth-password-hash=argon2id",
               (int)user.len, (const char *)user.data);
    o->warn(o->warn_arg, text.text);
}

static void warn_of_result(const struct offline_restore *r)
{
    struct offline_opts o = *r->opts;
    struct errmsg ignored = {""};
    if (o.warn == NULL) return;
    warn_of_alarms(&o, r->db);
    if (r->mode.to_bbolt)
        (void)convert_count_unportable_users(offline_db_source(r->db), warn_of_password, &o,
                                             &ignored);
}

static int make_all(struct offline_restore *r, const struct offline_restore_plan *plan,
                    struct convert_copy *copy, struct errmsg *em)
{
    int rc = 0;
    for (size_t i = 0; i < r->count && rc == 0; i++) {
        rc = convert_stage(copy, r->dirs[i].db, NULL, em);
        copy->observe = NULL; /* the check has seen all rows */
        if (rc == 0)
            rc = offline__restore_dir_log(&r->dirs[i], plan->cluster, &plan->members[i], em);
    }
    return rc;
}

static int restore_from(struct offline_restore *r, const struct offline_restore_plan *plan,
                        struct offline_usable *check, struct errmsg *em)
{
    struct offline__restore_rows rows;
    int rc = bump_fits(plan, r->latest, em);
    if (rc == 0) rc = plan_rows(plan, r->db, r->latest, &r->arena, &rows, em);
    if (rc == E_CORRUPT)
        (void)offline__scan_latest(r->db, &r->latest, em); /* a cursor does not name the page */
    if (rc < 0 || r->mode.dry_run) return rc;
    const struct config_cluster *c = plan->cluster;
    struct convert_copy copy = {.from = offline_db_source(r->db),
                                .to_bbolt = r->mode.to_bbolt,
                                .is_revision = is_revision,
                                .observe = offline_usable_row,
                                .observe_arg = check,
                                .overlay = rows.rows,
                                .overlay_count = rows.count,
                                .intent = {c->count, c->members, c->count}};
    return make_all(r, plan, &copy, em);
}

/* A file with a SHA-256 is a snapshot, wherever it lies. */
static int apply_own_wal(struct offline_restore *r, struct errmsg *em)
{
    char root[DATADIR_PATH_BYTES_MAX];
    if (offline_db_info(r->db)->has_trailer ||
        !offline_dir_of(r->opts->disk, offline_db_info(r->db)->path, root))
        return 0;
    struct offline__own_store s = {.db = r->db};
    const int rc = offline__restore_own_wal(root, &s, em);
    r->db = s.db;
    r->knows_members = s.knows_members;
    r->has_later_writes = s.has_later_writes;
    return rc;
}

/* Opens the snapshot, through a temporary copy if it is compressed, starts its hash, and finds
 * its last revision. */
static int look_into(struct offline_restore *r, struct errmsg *em)
{
    const struct offline_restore_source *s = &r->source;
    struct offline_restore_source plain = *s;
    struct offline_opts spooling = *r->opts;
    if (s->spool_dir != NULL) spooling.temp_dir = s->spool_dir;
    int rc = offline_spool_unpack(&spooling, s->snapshot, name_of(s), &r->unpacked, em);
    if (rc > 0) {
        plain.snapshot = r->unpacked.path;
        plain.name = name_of(s);
    }
    if (rc >= 0) rc = check_trailer(r->opts, &plain, &r->hash.file_bytes, em);
    if (rc < 0) return rc;
    r->hash.path = plain.snapshot;
    hash_begin(&r->hash);
    rc = offline_db_open_as(r->opts, plain.snapshot, plain.name, &r->db, em);
    if (rc == 0 && s->replay == NULL) rc = apply_own_wal(r, em);
    if (rc == 0) rc = find_latest(r, em);
    /* A replay takes long, and prints what it finds. */
    return s->replay != NULL ? hash_end(&r->hash, rc, em) : rc;
}

/* Version 3.0 is no sign of etcd 3.5 or older: every cluster has it until all its founders have
 * started. */
static bool is_of_old_etcd(const struct membership *members)
{
    return v2_members_are_old(members) &&
           etcd_version_parse(membership_version(members)) != ETCD_VERSION_MIN;
}

static bool has_learner_or_nameless(const struct membership *members)
{
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (m->is_learner || m->name.len == 0) return true;
    }
    return false;
}

/* Returns false if the members cannot be read, which the restore reports later. */
static bool members_match(struct offline_db *db, bool (*matches)(const struct membership *))
{
    struct storage_state state = {0};
    struct errmsg ignored = {""};
    const bool found = offline_dir_read_state(db, &state, &ignored) == 0 && matches(state.members);
    storage_state_deinit(&state);
    return found;
}

/* A restore leaves out learners and members without a name, but in a file of etcd 3.5 or older a
 * voter can look like either, also one that a replay has added. Other rows may be out of date, as
 * in any backup. */
static int check_old_members(const struct offline_opts *o, struct offline_db *db, struct errmsg *em)
{
    static const char DOUBT[] = "a store of etcd 3.5 or older may list the wrong members; give "
                                "them with --initial-cluster NAME=PEER_URL,...";
    if (members_match(db, has_learner_or_nameless)) {
        errmsg_set(em, "%s", DOUBT);
        return E_CONFIG;
    }
    if (o->warn != NULL) o->warn(o->warn_arg, DOUBT);
    return 0;
}

static int open_source(struct offline_restore *r, struct errmsg *em)
{
    const struct offline_restore_source *s = &r->source;
    int rc = s->is_member ? offline_db_open_member(r->opts, s->snapshot, s->replay != NULL, &r->db,
                                                   &r->knows_members, em)
                          : look_into(r, em);
    if (rc == 0 && s->is_member) rc = find_latest(r, em);
    /* A replay may raise the version, but corrects no row. */
    const bool is_old = rc == 0 && s->wants_members && !r->knows_members &&
                        members_match(r->db, is_of_old_etcd);
    if (rc == 0 && s->replay != NULL)
        rc = offline__restore_replay(s->replay, &r->db, &r->latest, em);
    return rc == 0 && is_old ? check_old_members(r->opts, r->db, em) : rc;
}

/* The copy has shown the source to the check. But its faults may all be in rows that the restore
 * has replaced, such as those of members, so the result has the last word. */
static int check_result(const struct offline_restore *r, struct offline_usable *source,
                        struct errmsg *em)
{
    const bool dry_run = r->mode.dry_run;
    struct errmsg why = {""};
    int rc = offline_usable_end(source, &why);
    if (rc == E_CORRUPT && !dry_run)
        rc = offline_check_usable_file(r->opts, r->dirs[0].db, OFFLINE_TO_START, &why);
    if (rc < 0) *em = why;
    if (rc == E_CORRUPT)
        errmsg_set(em, "no member can start on %s: %s; restore another backup%s",
                   name_of(&r->source), why.text,
                   dry_run ? ", unless that row is of a member, which a restore replaces" : "");
    return rc;
}

/* --- the steps -------------------------------------------------------------------------------- */

int offline_restore_new(const struct offline_opts *o, struct offline_restore_mode mode,
                        struct offline_restore **out)
{
    struct offline_restore *r = alloc_new(o->alloc, sizeof *r);
    if (r == NULL) return E_NOMEM;
    *r = (struct offline_restore){.opts = o, .mode = mode, .hash.o = o};
    arena_init(&r->arena, o->alloc, SIZE_MAX / 2);
    *out = r;
    return 0;
}

int offline_restore_mark(struct offline_restore *r, const struct offline_restore_target *t,
                         size_t count, struct errmsg *em)
{
    ASSERT(r->dirs == NULL);
    ASSERT(count > 0);
    r->dirs = arena_zero(&r->arena, count * sizeof *r->dirs);
    if (r->dirs == NULL) return E_NOMEM;
    r->count = count;
    int rc = check_targets(r->opts, t, count, em);
    for (size_t i = 0; i < count && rc == 0 && !r->mode.dry_run; i++) {
        rc = offline__restore_dir_init(&r->dirs[i], r->opts, &t[i], em);
        if (rc == 0) rc = offline__restore_dir_begin(&r->dirs[i], em);
    }
    return rc;
}

int offline_restore_read(struct offline_restore *r, const struct offline_restore_source *source,
                         struct offline_restore_content *out, struct errmsg *em)
{
    ASSERT(r->db == NULL);
    struct offline__marks marks = {0};
    struct errmsg ignored = {""};
    r->source = *source;
    int rc = open_source(r, em);
    if (rc == 0 && source->wants_members) rc = offline_dir_read_state(r->db, &r->state, em);
    if (rc < 0) return rc;
    (void)offline__marks_read(r->db, &marks, &ignored); /* the copy reports any damage */
    *out = (struct offline_restore_content){.last_row = r->latest,
                                            .revision = offline__revision(&marks, r->latest),
                                            .members = r->state.members,
                                            .has_later_writes = r->has_later_writes};
    return 0;
}

int offline_restore_write(struct offline_restore *r, const struct offline_restore_plan *plan,
                          struct errmsg *em)
{
    ASSERT(r->db != NULL);
    ASSERT(r->dirs != NULL);
    ASSERT(plan->members + r->count <= plan->cluster->members + plan->cluster->count);
    struct offline_usable *check = NULL;
    int rc = offline_usable_new(r->db, &check, em);
    if (rc == 0) rc = restore_from(r, plan, check, em);
    rc = hash_end(&r->hash, rc, em);
    if (rc == 0) rc = check_result(r, check, em);
    offline_usable_free(check);
    if (rc == 0) rc = offline_db_outcome(r->db, 0, em);
    for (size_t i = 0; i < r->count && rc == 0 && !r->mode.dry_run; i++)
        rc = offline__restore_dir_place(&r->dirs[i], em);
    if (rc == 0) warn_of_result(r);
    return rc;
}

int offline_restore_end(struct offline_restore *r, int rc, struct errmsg *em)
{
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    if (r == NULL) return rc;
    rc = hash_end(&r->hash, rc, em);
    if (rc < 0 && r->db != NULL) rc = offline_db_outcome(r->db, rc, em);
    storage_state_deinit(&r->state);
    offline_db_close(r->db);
    offline_spool_close(&r->unpacked);
    for (size_t i = r->count; i-- > 0;)
        offline__restore_dir_end(&r->dirs[i], rc < 0);
    arena_deinit(&r->arena);
    alloc_free(r->opts->alloc, r, sizeof *r);
    return rc;
}
