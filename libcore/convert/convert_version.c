/* The storage version, as upstream's `migrate` sets it: a key of meta since 3.6, absent before.
 *
 * Between 3.5 and 3.6 that key is all that changes, between 3.6 and 3.7 its text; so whatever the number of steps, one row is written
 * or removed. Upstream changes its file in place; a bbolt file is written anew here (we have no writer in place), an
 * LMDB one gets a transaction. */
#include <stdio.h>

#include "base/err.h"
#include "convert/convert.h"
#include "convert/convert_int.h"
#include "convert/publish.h"
#include "pb/raftpb.h"
#include "pb/wire.h"
#include "wal/wal_fs.h"
#include "wal/wal_log.h"

enum {
    VERSION_TEST_FIELD = 9900, /* InternalRaftRequest.downgrade_version_test, since 3.6 */
    VERSION_TEST_TEXT = 1      /* its `ver` */
};

static const char version_key[] = "storageVersion";

/* --- what the store says ----------------------------------------------------------------------------------- */

static int read_version(const struct backend *b, struct backend_read *r, etcd_version *out,
                        struct errmsg *em)
{
    struct bytes text, term;
    int rc = b->get(r, TABLE_META, bytes_str(version_key), &text);
    if (rc == 0) *out = etcd_version_parse(text);
    if (rc == 0 && *out == 0) {
        errmsg_set(em, "invalid storage version: \"%.*s\"", (int)(text.len < 100 ? text.len : 100),
                   (const char *)text.data);
        return E_CORRUPT;
    }
    if (rc != E_NOTFOUND) return rc;
    static const uint8_t zero[8];
    rc = b->get(r, TABLE_META, bytes_str("term"), &term);
    if (rc == E_NOTFOUND || (rc == 0 && bytes_eq(term, bytes_of(zero, sizeof zero)))) {
        errmsg_set(em, "cannot detect storage schema version: missing term information");
        return E_UNSUPPORTED;
    }
    if (rc == 0) *out = ETCD_VERSION_UNSTORED;
    return rc;
}

static int detect(const struct convert_dir_opts *o, enum convert_kind *kind, etcd_version *out,
                  struct errmsg *em)
{
    struct convert_source s = {.o = &o->base, .path = o->dir->db};
    struct backend_read *r = NULL;
    int rc = convert_source_open(&s, em);
    if (rc < 0) return rc;
    *kind = s.kind;
    const struct backend *b = o->current != NULL ? &o->current->face : &s.face;
    rc = b->read_begin(b->arg, &r, em);
    if (rc == 0) rc = read_version(b, r, out, em);
    if (r != NULL) b->read_end(r);
    convert_source_close(&s);
    return rc;
}

/* --- the plan ------------------------------------------------------------------------------------------------ */

static int not_supported(etcd_version v, struct errmsg *em)
{
    char text[ETCD_VERSION_TEXT_BYTES];
    etcd_version_text(v, text);
    errmsg_set(em, "cannot create migration plan: version \"%s\" is not supported", text);
    return E_UNSUPPORTED;
}

/* Goes step by step and names the first version that is not known, as upstream does. */
static int check_plan(etcd_version from, etcd_version to, struct errmsg *em)
{
    if (etcd_version_major(from) != etcd_version_major(to)) {
        errmsg_set(em,
                   "cannot create migration plan: changing major storage version is not supported");
        return E_UNSUPPORTED;
    }
    for (etcd_version at = from + 1; at <= to; at++) {
        if (at < ETCD_VERSION_STORED_MIN || at > ETCD_VERSION_OWN) return not_supported(at, em);
    }
    for (etcd_version at = from; at > to; at--) {
        if (at < ETCD_VERSION_STORED_MIN || at > ETCD_VERSION_OWN) return not_supported(at, em);
    }
    return 0;
}

/* --- what the log needs ---------------------------------------------------------------------------------------- */

/* The version that an entry needs, when it is above 3.5; `*out` only grows. */
static int entry_needs(struct bytes request, etcd_version *out)
{
    struct pb_reader r = pb_reader_of(request);
    struct pb_field f;
    int rc = 0;
    while ((rc = pb_next(&r, &f)) == 1) {
        if (f.number != VERSION_TEST_FIELD || f.wire != PB_WIRE_LEN) continue;
        if (*out < ETCD_VERSION(3, 6)) *out = ETCD_VERSION(3, 6);
        const etcd_version named = etcd_version_parse(pb_last(f.data, VERSION_TEST_TEXT));
        if (*out < named) *out = named;
    }
    return rc < 0 ? E_CORRUPT : 0;
}

static int entries_need(struct wal_log_reader *log, const char *dir, etcd_version *out,
                        struct errmsg *em)
{
    struct pb_entry e;
    int rc = 0;
    while ((rc = wal_log_next(log, &e, NULL, em)) == 0) {
        if (e.type != PB_ENTRY_NORMAL || entry_needs(e.data, out) == 0) continue;
        errmsg_set(em, "entry %llu in %s cannot be read", (unsigned long long)e.index, dir);
        return E_CORRUPT;
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

/* Of the entries behind the last snapshot; a torn end is fine. */
static int log_needs(const struct convert_dir_opts *o, etcd_version *out, struct errmsg *em)
{
    const struct wal_opts wo = {.disk = o->base.disk, .alloc = o->base.alloc};
    struct wal_snapshot *list = NULL, start = {0, 0};
    struct wal_log_reader log;
    size_t n = 0;
    int rc = wal_snapshots(&wo, o->dir->wal, &list, &n, em);
    if (rc < 0) return rc;
    if (n > 0) start = list[n - 1];
    wal_snapshots_free(&wo, list, n);
    rc = wal_log_open(&log, &wo, o->dir->wal, start.index, em);
    if (rc == 0) rc = wal_log_scan(&log, NULL, NULL, em);
    if (rc == 0 || rc == E_EOF) {
        wal_log_rewind(&log, start.index);
        rc = entries_need(&log, o->dir->wal, out, em);
    }
    wal_log_close(&log);
    return rc;
}

static int check_log(etcd_version needs, etcd_version to, struct errmsg *em)
{
    if (to >= needs) return 0;
    errmsg_set(em,
               "cannot downgrade storage, WAL contains newer entries, as the target version "
               "(%u.%u.0) is lower than the version (%u.%u.0) detected from WAL logs",
               etcd_version_major(to), etcd_version_minor(to), etcd_version_major(needs),
               etcd_version_minor(needs));
    return E_UNSUPPORTED;
}

/* --- writing ----------------------------------------------------------------------------------------------------- */

/* LMDB may have made its table of readers just now, and a server that another user runs must be able to open it. */
static int give_lock(const struct convert_dir_opts *o, struct errmsg *em)
{
    const struct disk *d = o->base.disk;
    struct disk_file *f = NULL;
    char path[CONVERT_PATH_BYTES_MAX];
    snprintf(path, sizeof path, "%s-lock", o->dir->db);
    int rc = d->open(d->arg, path, DISK_WRITE, 0, &f);
    if (rc == E_NOENT) return 0;
    if (rc < 0) return wal_fs_fail(em, rc, "open", path);
    rc = d->own_like(d->arg, f, o->dir->db);
    d->close(d->arg, f);
    if (rc == E_ACCES) rc = d->unlink(d->arg, path); /* the server makes its own */
    return rc < 0 ? wal_fs_fail(em, rc, "set the owner of", path) : 0;
}

static int write_lmdb(const struct convert_dir_opts *o, struct bytes value, struct errmsg *em)
{
    const struct bbolt_overlay row = {TABLE_META, bytes_str(version_key), value};
    const int rc = convert_publish_row(&o->base, o->dir->db, &row, em);
    const int given = rc == E_LOCKED ? 0 : give_lock(o, rc == 0 ? em : NULL);
    return rc < 0 ? rc : given;
}

static int write_bbolt(const struct convert_dir_opts *o, struct bytes value, struct errmsg *em)
{
    const struct bbolt_overlay row = {TABLE_META, bytes_str(version_key), value};
    struct convert_opts co = o->base;
    char temp[CONVERT_PATH_BYTES_MAX];
    co.overlay = &row;
    co.overlay_count = 1;
    snprintf(temp, sizeof temp, "%s.tmp.migrate", o->dir->db);
    return convert__replace_by_bbolt(&co, o->dir->db, temp, NULL, em);
}

static int write_version(const struct convert_dir_opts *o, enum convert_kind kind, etcd_version to,
                         struct errmsg *em)
{
    char text[ETCD_VERSION_TEXT_BYTES];
    etcd_version_text(to, text);
    struct bytes value = to >= ETCD_VERSION_STORED_MIN ? bytes_str(text) : BYTES_EMPTY;
    return kind == CONVERT_LMDB ? write_lmdb(o, value, em) : write_bbolt(o, value, em);
}

int convert_set_version(const struct convert_dir_opts *o, etcd_version target,
                        struct convert_version_result *result, struct errmsg *em)
{
    struct convert_version_result r = {.changed = false};
    enum convert_kind kind = CONVERT_OTHER;
    int rc = detect(o, &kind, &r.before, em);
    if (rc < 0) return rc;
    if (r.before != target) {
        etcd_version needs = ETCD_VERSION_MIN;
        rc = log_needs(o, &needs, em); /* upstream reads it on the way up, too */
        if (rc < 0) return rc;
        rc = check_plan(r.before, target, em);
        if (rc == 0 && target < r.before) rc = check_log(needs, target, em);
        r.forced = rc == E_UNSUPPORTED && o->force;
        if (r.forced) rc = 0;
        if (rc == 0 && !o->dry_run) rc = write_version(o, kind, target, em);
        if (rc < 0) return rc;
        r.changed = true;
    }
    *result = r;
    return 0;
}
