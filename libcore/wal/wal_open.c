/* Birth and end of a handle: creation of a log, opening at a snapshot, closing. */
#include "base/assert.h"
#include "base/err.h"
#include "wal/wal_int.h"

/* ---- handles ---------------------------------------------------------------------------------------- */

static int wal_fill(struct wal *w, const char *dir, struct bytes metadata)
{
    size_t len = strlen(dir);
    if (len >= sizeof w->dir.text) return E_TOOBIG;
    memcpy(w->dir.text, dir, len + 1);
    w->memory = alloc_new(w->o.alloc, WAL__MEMORY_BYTES);
    if (w->memory == NULL) return E_NOMEM;
    w->buffer = w->blocks = w->memory + -(uintptr_t)w->memory % WAL__PAGE_BYTES;
    if (metadata.len == 0) return 0;
    w->metadata = alloc_new(w->o.alloc, metadata.len);
    if (w->metadata == NULL) return E_NOMEM;
    memcpy(w->metadata, metadata.data, metadata.len);
    w->metadata_len = metadata.len;
    return 0;
}

int wal__new(const struct wal_opts *o, const char *dir, struct bytes metadata, struct wal **out)
{
    struct wal *w = alloc_zero(o->alloc, sizeof *w);
    if (w == NULL) return E_NOMEM;
    w->o = *o;
    w->segs.alloc = o->alloc;
    int rc = wal_fill(w, dir, metadata);
    if (rc < 0) {
        wal__free(w);
        return rc;
    }
    *out = w;
    return 0;
}

void wal__free(struct wal *w)
{
    const struct alloc *a = w->o.alloc;
    if (w->next != NULL) w->o.disk->close(w->o.disk->arg, w->next);
    wal__segments_close(&w->segs, w->o.disk);
    wal__segments_deinit(&w->segs);
    alloc_free(a, w->memory, WAL__MEMORY_BYTES);
    alloc_free(a, w->metadata, w->metadata_len);
    alloc_free(a, w, sizeof *w);
}

int wal_close(struct wal *w, struct errmsg *em)
{
    if (w == NULL) return 0;
    int rc = w->failed ? 0 : wal_sync(w, em);
    wal__drop_next(w);
    wal__free(w);
    return rc;
}

void wal_abandon(struct wal *w)
{
    if (w != NULL) wal__free(w);
}

int wal_exists(const struct wal_opts *o, const char *dir, bool *exists, struct errmsg *em)
{
    struct disk_stat st;
    int rc = o->disk->stat(o->disk->arg, dir, &st);
    if (rc == E_NOENT) {
        *exists = false;
        return 0;
    }
    if (rc < 0) return wal_fs_fail(em, rc, "stat", dir);
    struct wal_fs_names names = {0};
    rc = wal_fs_list(o->disk, o->alloc, dir, &names, em);
    if (rc < 0) return rc;
    *exists = false;
    for (size_t i = 0; i < names.count; i++)
        if (wal_fs_has_suffix(names.v[i], ".wal")) *exists = true;
    wal_fs_names_deinit(&names);
    return 0;
}

/* ---- opening ------------------------------------------------------------------------------------------ */

/* Opens and locks every segment, without waiting. */
static int lock_all(const struct wal_opts *o, const char *dir, struct wal__segments *segs,
                    struct errmsg *em)
{
    const struct disk *d = o->disk;
    for (size_t i = 0; i < segs->count; i++) {
        struct wal_path path;
        int rc = wal_fs_join(dir, segs->v[i].name, &path, em);
        if (rc < 0) return rc;
        rc = d->open(d->arg, path.text, DISK_WRITE, 0600, &segs->v[i].file);
        if (rc < 0) {
            segs->v[i].file = NULL;
            return wal_fs_fail(em, rc, "open", path.text);
        }
        rc = d->lock(d->arg, segs->v[i].file, false);
        if (rc < 0) return wal_fs_fail(em, rc, "lock", path.text);
    }
    return 0;
}

int wal__lock_from(const struct wal_opts *o, const char *dir, raft_index from,
                   struct wal__segments *segs, struct errmsg *em)
{
    int rc = wal__segments_list(o, dir, segs, em);
    if (rc == 0) rc = wal__segments_select(segs, from, em);
    return rc < 0 ? rc : lock_all(o, dir, segs, em);
}

/* Makes the handle ready to append where the reader came to its end. */
static int stand_at_end(struct wal *w, struct wal__end end, const struct wal_contents *c,
                        struct errmsg *em)
{
    const struct wal_rewrite tail = {
        .file = wal__tail(w)->file, .start = c->applied, .end = end.offset};
    w->offset = end.offset;
    w->crc = end.crc;
    w->last_index = c->last_index > end.start ? c->last_index : end.start;
    wal__remove_prepared(&w->o, w->dir.text);
    int rc = w->o.unsafe_no_sync ? 0 : wal_rewrite(&w->o, w->dir.text, &tail, em);
    if (rc == 0) rc = wal__zero_tail(w, em);
    if (rc < 0 || (w->offset > 0 && (c->has_head || w->metadata_len == 0))) return rc;
    /* A last segment without a head gets one, so that it can be read without the one before.
     * Readers, upstream's too, accept those records at any offset. */
    rc = wal__put_head(w, em);
    return rc < 0 ? rc : wal_sync(w, em);
}

int wal__resume(const struct wal_opts *o, const char *dir, struct wal__segments *segs,
                struct wal_contents *c, struct wal__end end, struct wal **out, struct errmsg *em)
{
    ASSERT(segs->count > 0);
    struct wal *w = NULL;
    int rc = wal__collect_metadata(o, dir, c, em);
    if (rc == 0) rc = wal__new(o, dir, bytes_of(c->metadata, c->metadata_len), &w);
    if (rc < 0) return rc;
    w->segs = *segs;
    *segs = (struct wal__segments){.alloc = o->alloc};
    rc = stand_at_end(w, end, c, em);
    if (rc < 0) {
        wal_abandon(w);
        return rc;
    }
    w->state = c->hard_state;
    w->sync_due = w->unsynced = true; /* what was read may be in the page cache only */
    *out = w;
    return 0;
}

static int read_for_writing(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
                            struct wal__segments *segs, struct wal_contents *c, struct wal **out,
                            struct errmsg *em)
{
    struct wal_reader *r;
    int rc = wal__reader_over(o, dir, segs, &r);
    if (rc < 0) return rc;
    rc = wal__collect(r, start, c, em);
    const struct wal__end end = {wal_reader_offset(r), wal_reader_crc(r), start.index};
    wal_reader_close(r);
    return rc < 0 ? rc : wal__resume(o, dir, segs, c, end, out, em);
}

int wal_open(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
             struct wal_contents *contents, struct wal **out, struct errmsg *em)
{
    struct wal__segments segs = {.alloc = o->alloc};
    struct wal_contents c = {.alloc = o->alloc};
    int rc = wal__lock_from(o, dir, start.index, &segs, em);
    if (rc == 0) rc = read_for_writing(o, dir, start, &segs, &c, out, em);
    wal__segments_close(&segs, o->disk);
    wal__segments_deinit(&segs);
    if (rc < 0) {
        wal_contents_deinit(&c);
        return rc;
    }
    *contents = c;
    return 0;
}

int wal_complete_head(const struct wal_opts *o, const char *dir, struct errmsg *em)
{
    const struct wal_snapshot after_all = {.index = UINT64_MAX}; /* so that no entry is kept */
    struct wal__segments last = {.alloc = o->alloc};
    struct wal_contents c = {.alloc = o->alloc};
    struct wal_reader *r = NULL;
    struct wal *w = NULL;
    int rc = wal__lock_from(o, dir, after_all.index, &last, em);
    if (rc == 0) rc = wal_reader_open_all(o, dir, &r, em);
    if (rc == 0) rc = wal__collect(r, after_all, &c, em);
    if (rc == 0) {
        const struct wal__end end = {.offset = wal_reader_offset(r), .crc = wal_reader_crc(r)};
        rc = wal__resume(o, dir, &last, &c, end, &w, em);
    }
    wal_reader_close(r);
    wal_contents_deinit(&c);
    wal__segments_close(&last, o->disk);
    wal__segments_deinit(&last);
    return rc < 0 ? rc : wal_close(w, em);
}

int wal_open_repair(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
                    struct wal_contents *contents, bool *repaired, struct wal **out,
                    struct errmsg *em)
{
    bool did = false;
    int rc = wal_open(o, dir, start, contents, out, em);
    if (rc == E_EOF) {
        rc = wal_repair(o, dir, &did, em);
        if (rc == 0) rc = wal_open(o, dir, start, contents, out, em);
    }
    if (repaired != NULL) *repaired = did;
    return rc;
}
