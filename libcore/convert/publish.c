/* Checked stores get their names; see publish.h. */
#include "convert/publish.h"

#include <string.h>

#include "backend/backend.h"
#include "base/assert.h"
#include "base/err.h"
#include "convert/check.h"
#include "convert/convert_int.h"
#include "wal/wal_fs.h"

struct convert_intent convert_intent_of(uint64_t index, const struct membership *members)
{
    static const struct member none;
    const size_t count = membership_count(members);
    return (struct convert_intent){index, count > 0 ? membership_at(members, 0) : &none, count};
}

/* --- a copy ----------------------------------------------------------------------------------- */

int convert_stage(const struct convert_copy *c, const char *path, struct convert_result *result,
                  struct errmsg *em)
{
    ASSERT(c->trailer == NULL || c->to_bbolt);
    ASSERT(c->drop_rows == 0 || c->drop != NULL);
    const struct convert_opts *o = c->from->o;
    struct convert__expected expected = {.copy = c};
    struct convert_result written;
    int rc = convert__write(c, path, &expected, &written, em);
    if (rc < 0) return rc;
    ASSERT(expected.key_rows >= c->drop_rows);
    rc = convert__check(o, path, &expected, NULL, em);
    if (rc < 0) (void)o->disk->unlink(o->disk->arg, path);
    if (rc == 0 && result != NULL) *result = written;
    return rc;
}

int convert_publish(const struct convert_copy *c, const char *path, const char *temp,
                    struct convert_result *result, struct errmsg *em)
{
    ASSERT(strcmp(path, temp) != 0);
    ASSERT(strcmp(c->from->path, temp) != 0);
    const struct disk *d = c->from->o->disk;
    struct convert_copy copy = *c;
    if (copy.like == NULL) copy.like = path;
    int rc = d->unlink(d->arg, temp);
    if (rc < 0 && rc != E_NOENT) return wal_fs_fail(em, rc, "delete", temp);
    rc = convert_stage(&copy, temp, result, em);
    if (rc < 0) return rc;
    rc = c->ready != NULL ? c->ready(c->ready_arg, em) : 0;
    if (rc == 0) {
        rc = d->rename(d->arg, temp, path);
        if (rc == 0) return convert__sync_folder(d, path, em);
        (void)wal_fs_fail(em, rc, "rename", temp);
    }
    (void)d->unlink(d->arg, temp);
    return rc;
}

/* --- one row, in place ------------------------------------------------------------------------ */

/* A commit overwrites no page of the state before it, but only a meta page. So the old meta pages
 * bring that state back. */
enum { METAS_BYTES_MAX = 2 * 65536 };

struct amendment {
    const struct convert_opts *o;
    const char *path;
    const struct bbolt_overlay *row;
    struct convert__expected expected;
    struct convert__exam before;
    struct backend face;
};

static int note_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct amendment *a = arg;
    convert__expect(&a->expected, t, key, value);
    return convert__exam_row(&a->before, t, key, value);
}

static int commit_row(const struct amendment *a, struct errmsg *em)
{
    const struct backend *b = &a->face;
    const struct bbolt_overlay *row = a->row;
    struct backend_tx *tx = NULL;
    int rc = b->begin(b->arg, &tx, em);
    if (rc < 0) return rc;
    rc = row->value.data != NULL ? b->put(tx, row->table, row->key, row->value, em)
                                 : b->del(tx, row->table, row->key, em);
    if (rc == 0) return b->commit(tx, em);
    b->abort(tx);
    return rc;
}

static int commit_and_check(const struct amendment *a, struct disk_file *file, struct bytes metas,
                            struct errmsg *em)
{
    const struct disk *d = a->o->disk;
    const int committed = commit_row(a, em);
    if (committed < 0) return committed;
    const int checked = convert__check(a->o, a->path, &a->expected, &a->before, em);
    if (checked == 0) return 0;
    int rc = d->write(d->arg, file, 0, metas);
    if (rc == 0) rc = d->datasync(d->arg, file);
    return rc < 0 ? wal_fs_fail(em, rc, "take back an unverified change of", a->path) : checked;
}

/* The store is locked. */
static int amend(const struct amendment *a, struct disk_file *file, uint8_t *metas,
                 struct errmsg *em)
{
    const struct disk *d = a->o->disk;
    struct convert_source s = {.o = a->o, .path = a->path, .file = file};
    size_t got = 0;
    int rc = convert_source_open(&s, em);
    convert_source_close(&s);
    if (rc < 0) return rc;
    const size_t bytes = 2 * (size_t)s.page_bytes;
    ASSERT(s.kind == CONVERT_LMDB && bytes <= METAS_BYTES_MAX);
    rc = d->read(d->arg, file, 0, metas, bytes, &got);
    if (rc < 0 || got < bytes) return wal_fs_fail(em, rc < 0 ? rc : E_EOF, "read", a->path);
    return commit_and_check(a, file, bytes_of(metas, bytes), em);
}

static int amend_locked(struct amendment *a, struct errmsg *em)
{
    const struct disk *d = a->o->disk;
    struct disk_file *file = NULL;
    int rc = convert__exam_end(&a->before, &a->face, em);
    if (rc < 0) return rc;
    rc = d->open(d->arg, a->path, DISK_WRITE, 0, &file);
    if (rc < 0) return wal_fs_fail(em, rc, "open", a->path);
    uint8_t *metas = alloc_new(a->o->alloc, METAS_BYTES_MAX);
    rc = metas == NULL ? E_NOMEM : amend(a, file, metas, em);
    alloc_free(a->o->alloc, metas, METAS_BYTES_MAX);
    d->close(d->arg, file);
    return rc;
}

int convert_publish_row(const struct convert_opts *o, const char *path,
                        const struct bbolt_overlay *row, struct errmsg *em)
{
    const struct convert_copy copy = {.overlay = row, .overlay_count = 1};
    struct amendment a = {.o = o, .path = path, .row = row, .expected.copy = &copy};
    const struct backend_lmdb_opts opts = {
        .alloc = o->alloc,
        .disk = o->disk,
        .path = path,
        .walk = {.row = note_row, .arg = &a, .tables = CONVERT_ALL_TABLES}};
    struct backend_lmdb *store = NULL;
    int rc = convert__exam_begin(&a.before, o->alloc);
    if (rc == 0) rc = backend_lmdb_open(&opts, &store, em);
    if (rc == 0) {
        a.face = backend_lmdb_face(store);
        rc = amend_locked(&a, em);
    }
    convert__exam_deinit(&a.before);
    backend_lmdb_close(store);
    return rc;
}
