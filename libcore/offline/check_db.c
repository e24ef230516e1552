/* The store's part of check.h. */
#include <inttypes.h>
#include <stdio.h>

#include "base/endian.h"
#include "base/err.h"
#include "base/unzeroed.h"
#include "offline/check_int.h"
#include "offline/db_gaps.h"
#include "offline/db_rows.h"
#include "storage/trial.h"

/* A record for the order by keys: hash of the key, number of the row, and what continues from row to row. */
enum { HASH_BYTES = 16, RECORD_BYTES = HASH_BYTES + 8 + 8 + 8 + 8 + 8 + 1, ROW_FAULTS_MAX = 100 };

struct db_check {
    const char *path;
    struct offline__check *c;
    struct offline_db *db;
    struct backend_read *read; /* for looking leases up */
    struct offline_sort *rows;
    uint64_t row_count[TABLE_COUNT];
    int64_t last;
    bool has_rows; /* from the caller's own scan */
    struct storage_trial trial;
    unsigned found[OFFLINE_FAULT + 1];
    struct errmsg *em;
};

static void bad(struct db_check *d, enum offline_finding kind, const char *text)
{
    if (d->found[kind]++ < ROW_FAULTS_MAX) offline__check_say(d->c, kind, "db", "%s", text);
}

static void bad_row(struct db_check *d, int64_t main, const char *why)
{
    char text[160];
    (void)snprintf(text, sizeof text, "table key: revision %" PRId64 ": %s", main, why);
    bad(d, OFFLINE_FLAW, text);
}

/* --- rows one by one ------------------------------------------------------------------------------------------ */

/* Keeps what comes with a row for the second half. */
static int keep(struct db_check *d, const struct offline__rev *rev, const struct pb_kv *kv)
{
    static const uint8_t no_secret[16];
    struct offline__newest hash = {.sort = NULL};
    uint8_t record[RECORD_BYTES];
    memcpy(hash.secret, no_secret, sizeof no_secret);
    offline__key_hash(&hash, kv->key, record);
    endian_store_be64(record + HASH_BYTES, d->row_count[TABLE_KEY]);
    endian_store_be64(record + HASH_BYTES + 8, (uint64_t)rev->main);
    endian_store_be64(record + HASH_BYTES + 16, (uint64_t)kv->create_revision);
    endian_store_be64(record + HASH_BYTES + 24, (uint64_t)kv->version);
    endian_store_be64(record + HASH_BYTES + 32, (uint64_t)kv->lease);
    record[RECORD_BYTES - 1] = rev->tomb;
    return offline_sort_put(d->rows, bytes_of(record, sizeof record), d->em);
}

static int check_key_row(struct db_check *d, struct bytes key, struct bytes value)
{
    struct offline__rev rev;
    struct pb_kv kv;
    struct errmsg why UNZEROED;
    why.text[0] = '\0';
    if (offline__row(key, value, &rev, &kv, &why) < 0) {
        bad(d, OFFLINE_FLAW, why.text);
        return 0;
    }
    d->last = rev.main;
    if (kv.key.len == 0) return 0; /* the mark of `--bump-revision` */
    if (!rev.tomb && kv.mod_revision != rev.main)
        bad_row(d, rev.main, "its KeyValue has a different mod revision");
    if (!rev.tomb && (kv.create_revision > rev.main || kv.create_revision < 1 || kv.version < 1)) {
        bad_row(d, rev.main, "invalid create revision or version");
    }
    return keep(d, &rev, &kv);
}

static void check_lease_row(struct db_check *d, struct bytes key, struct bytes value)
{
    struct pb_lease lease;
    char text[96];
    bool good = key.len == 8 && pb_lease_decode(value, &lease) == 0;
    if (good && (uint64_t)lease.id == endian_load_be64(key.data)) return;
    (void)snprintf(text, sizeof text,
                   "table lease: row %" PRIu64 " is invalid or does not match its key",
                   d->row_count[TABLE_LEASE]);
    bad(d, OFFLINE_FLAW, text);
}

static int check_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct db_check *d = arg;
    struct errmsg why UNZEROED;
    why.text[0] = '\0';
    int rc = storage_trial_row(&d->trial, t, key, value, &why);
    if (rc == E_CORRUPT) {
        bad(d, OFFLINE_FAULT, why.text);
        rc = 0;
    } else if (rc == 0 && t == TABLE_KEY) {
        rc = check_key_row(d, key, value);
    } else if (rc == 0 && t == TABLE_LEASE) {
        check_lease_row(d, key, value);
    }
    d->row_count[t]++;
    return rc;
}

static int page_fault(void *arg, const char *what)
{
    struct db_check *d = arg;
    if (!offline__check_list_damage(d->c, d->path))
        offline__check_say(d->c, OFFLINE_FAULT, "db", "%s", what);
    return 0;
}

/* --- rows of one key behind each other -------------------------------------------------------------------------- */

static struct offline__history_row history_of(struct bytes r)
{
    return (struct offline__history_row){
        .main = (int64_t)endian_load_be64(r.data + HASH_BYTES + 8),
        .create = (int64_t)endian_load_be64(r.data + HASH_BYTES + 16),
        .version = (int64_t)endian_load_be64(r.data + HASH_BYTES + 24),
        .lease = (int64_t)endian_load_be64(r.data + HASH_BYTES + 32),
        .tomb = r.data[RECORD_BYTES - 1] != 0};
}

/* Older revisions of a key, and those of a deleted one, may name a lease that was revoked. */
static void check_lease_of(struct db_check *d, const struct offline__history_row *newest)
{
    uint8_t id[8];
    struct bytes v;
    if (newest->tomb || newest->lease == 0 || storage_trial_has_lease(&d->trial, newest->lease))
        return;
    /* A row that could not be loaded has been reported already. */
    endian_store_be64(id, (uint64_t)newest->lease);
    const struct backend *b = offline_db_face(d->db);
    if (b->get(d->read, TABLE_LEASE, bytes_of(id, sizeof id), &v) != E_NOTFOUND) return;
    offline__check_say(d->c, OFFLINE_WARNING, "db",
                       "table key: revision %" PRId64 " refers to lease %016" PRIx64
                       ", which does not exist",
                       newest->main, (uint64_t)newest->lease);
}

static int check_histories(struct db_check *d)
{
    uint8_t hash[HASH_BYTES] = {0};
    struct offline__history_row before = {0};
    struct bytes r;
    bool any = false;
    int rc = offline_sort_end(d->rows, d->em);
    while (rc == 0) {
        rc = offline_sort_next(d->rows, &r, d->em);
        if (rc < 0) break;
        struct offline__history_row now = history_of(r);
        bool same = any && memcmp(hash, r.data, HASH_BYTES) == 0;
        const char *why = same ? offline__gap_between(&before, &now) : NULL;
        if (why != NULL) bad_row(d, now.main, why);
        if (!same) check_lease_of(d, &before);
        memcpy(hash, r.data, HASH_BYTES);
        before = now;
        any = true;
    }
    if (rc == E_NOTFOUND) check_lease_of(d, &before);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* --- what a start reads -------------------------------------------------------------------------------------------- */

static int check_meta(struct db_check *d)
{
    struct offline__marks marks;
    uint64_t number = 0;
    struct errmsg why;
    int rc = storage_trial_end(&d->trial, offline_db_face(d->db), &why);
    const enum offline_finding kind = rc < 0 ? OFFLINE_FAULT : OFFLINE_FLAW;
    if (rc == 0) rc = offline__marks_read(d->db, &marks, &why);
    if (rc == 0) rc = offline__meta_u64(d->db, "consistent_index", &number, &why);
    if (rc == 0) rc = offline__meta_u64(d->db, "term", &number, &why);
    if (rc == E_CORRUPT) bad(d, kind, why.text);
    if (rc < 0) return rc == E_CORRUPT ? 0 : rc;
    if (d->c->checks_version && storage_state_check(&d->trial.state, &why) < 0)
        bad(d, OFFLINE_FAULT, why.text);
    if (marks.scheduled > marks.finished) {
        offline__check_say(d->c, OFFLINE_WARNING, "db",
                           "a compaction at %" PRId64 " is not finished; the next start resumes it",
                           marks.scheduled);
    }
    return 0;
}

static void sum_up(struct db_check *d)
{
    if (offline_db_source(d->db)->has_lone_branch) {
        offline__check_say(d->c, OFFLINE_WARNING, "db",
                           "a branch page has one child, so upstream etcd can panic in a "
                           "compaction; `etcd-utl defrag` or `etcd-utl snapshot save` rewrites it");
    }
    for (enum offline_finding kind = OFFLINE_FLAW; kind <= OFFLINE_FAULT; kind++) {
        if (d->found[kind] > ROW_FAULTS_MAX)
            offline__check_say(d->c, kind, "db", "and %u more", d->found[kind] - ROW_FAULTS_MAX);
    }
    offline__check_say(
        d->c, OFFLINE_SOUND, "db",
        "checked: revision %" PRId64 ", %" PRIu64 " key revisions, %" PRIu64 " leases, %" PRIu64
        " members, consistent index %" PRIu64 " in term %" PRIu64,
        d->last, d->row_count[TABLE_KEY], d->row_count[TABLE_LEASE], d->row_count[TABLE_MEMBERS],
        d->trial.state.consistent_index, d->trial.state.consistent_term);
}

/* Call check_deinit() in any case. */
static int check_init(struct db_check *d)
{
    const struct backend *b = offline_db_face(d->db);
    int rc = storage_trial_init(&d->trial, offline_db_opts(d->db)->alloc);
    if (rc == 0) rc = b->read_begin(b->arg, &d->read, d->em);
    return rc < 0 ? rc : offline_sort_new(offline_db_opts(d->db), 0, &d->rows, d->em);
}

static void check_deinit(struct db_check *d)
{
    offline_sort_free(d->rows);
    storage_trial_deinit(&d->trial);
    if (d->read != NULL) offline_db_face(d->db)->read_end(d->read);
}

int offline__check_rows_end(struct db_check *d)
{
    const struct convert_scan scan = {.row = check_row,
                                      .fault = page_fault,
                                      .arg = d,
                                      .tables = CONVERT_ALL_TABLES,
                                      .for_copy = d->c->for_start};
    unsigned before = d->c->faults;
    int rc = d->has_rows ? 0 : offline_db_scan(d->db, &scan, d->em);
    if (rc == E_UNSUPPORTED) {
        bad(d, OFFLINE_FAULT, d->em->text);
        d->em->text[0] = '\0';
        rc = E_CORRUPT;
    }
    /* With damaged pages rows are lacking, and what follows from them would be said again and again. */
    if (rc == E_CORRUPT && d->c->faults > before)
        rc = 0;
    else if (rc == 0)
        rc = check_histories(d);
    if (rc == 0) rc = check_meta(d);
    if (rc == 0) sum_up(d);
    return rc;
}

int offline__check_rows_put(struct db_check *d, enum table t, struct bytes key, struct bytes value)
{
    d->has_rows = true;
    return check_row(d, t, key, value);
}

int offline__check_rows_new(struct offline__check *c, struct offline_db *db, struct db_check **out,
                            struct errmsg *em)
{
    struct db_check *d = *out = alloc_new(c->c->opts->alloc, sizeof *d);
    if (d == NULL) return E_NOMEM;
    *d = (struct db_check){.c = c, .path = offline_db_info(db)->path, .db = db, .em = em};
    return check_init(d);
}

void offline__check_rows_free(struct db_check *d)
{
    if (d == NULL) return;
    check_deinit(d);
    alloc_free(d->c->c->opts->alloc, d, sizeof *d);
}

int offline__check_db(struct offline__check *c, const char *path, struct errmsg *em)
{
    struct db_check d = {.c = c, .path = path, .em = em};
    struct errmsg why = {{0}};
    int rc = offline_db_open(c->c->opts, path, &d.db, &why);
    if (rc == E_CORRUPT && offline__check_list_damage(c, path)) return 0;
    if (offline__check_is_damage(rc)) {
        offline__check_say(c, OFFLINE_FAULT, "db", "%s", why.text);
        return 0;
    }
    if (rc < 0) {
        *em = why;
        return rc;
    }
    if (c->watched == NULL) c->watched = d.db;
    rc = offline_db_check_digest(d.db, &why);
    if (rc == E_CORRUPT) offline__check_say(c, OFFLINE_FAULT, "db", "%s", why.text);
    if (rc == 0 || rc == E_CORRUPT) {
        rc = check_init(&d);
        if (rc == 0) rc = offline__check_rows_end(&d);
        check_deinit(&d);
    } else {
        errmsg_set(em, "%s", why.text);
    }
    rc = offline_db_outcome(d.db, rc, em);
    if (c->watched == d.db) c->watched = NULL;
    offline_db_close(d.db);
    return rc;
}
