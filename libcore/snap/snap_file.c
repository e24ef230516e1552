/* One .snap file: snappb.snapshot { crc, data }, data = raftpb.Snapshot { data, metadata }. */
#include <stdio.h>

#include "base/assert.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "pb/raftpb.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "raftpb.pb-c.h"
#include "snap/snap_int.h"
#include "wal/wal_conf.h"

void snap_deinit(struct snap *s)
{
    buf_deinit(&s->file);
    *s = SNAP_EMPTY;
}

/* ---- reading ------------------------------------------------------------------------------------------ */

static int refuse(struct errmsg *em, int rc, const char *what)
{
    errmsg_set(em, "%s", what == NULL ? err_text(rc) : what);
    return rc;
}

static int decode_metadata(struct bytes data, struct snap *out)
{
    Raftpb__SnapshotMetadata meta = RAFTPB__SNAPSHOT_METADATA__INIT;
    Raftpb__ConfState conf = RAFTPB__CONF_STATE__INIT;
    const struct bytes encoded = pb_last(data, 1);
    if (encoded.data != NULL) out->conf = encoded;
    int rc = pb_unpack_flat(data, &meta.base);
    if (meta.has_index) out->index = meta.index;
    if (meta.has_term) out->term = meta.term;
    return rc < 0 ? rc : pb_unpack_flat(out->conf, &conf.base);
}

static int decode_inner(struct bytes data, struct snap *out)
{
    struct pb_reader in = pb_reader_of(data);
    struct pb_field f;
    int rc;
    while ((rc = pb_next(&in, &f)) == 1) {
        if (f.wire != PB_WIRE_LEN) continue;
        if (f.number == 1) out->data = f.data;
        if (f.number == 2 && decode_metadata(f.data, out) < 0) return E_CORRUPT;
    }
    return rc == 0 ? 0 : E_CORRUPT;
}

int snap_decode(struct bytes file, struct snap *out, struct errmsg *em)
{
    if (file.len == 0) return refuse(em, E_SNAP_EMPTY, NULL);
    struct pb_snap_file f;
    if (pb_snap_file_decode(file, &f) < 0) return refuse(em, E_CORRUPT, "snap: not a snapshot");
    if (f.data.len == 0 || f.crc == 0) return refuse(em, E_SNAP_EMPTY, NULL);
    if (crc32c(f.data) != f.crc) return refuse(em, E_SNAP_CRC, NULL);
    struct snap s = SNAP_EMPTY;
    if (decode_inner(f.data, &s) < 0) return refuse(em, E_CORRUPT, "snap: content does not parse");
    *out = s;
    return 0;
}

int snap_read(const struct snap_opts *o, const char *path, struct snap *out, struct errmsg *em)
{
    struct buf file;
    buf_init(&file, o->alloc, SNAP_FILE_BYTES_MAX);
    int rc = wal_fs_read(o->disk, path, &file, em);
    if (rc == 0) {
        rc = snap_decode(buf_bytes(&file), out, em);
        if (rc < 0) errmsg_prefix(em, "\"%s\"", path);
    }
    if (rc < 0) {
        buf_deinit(&file);
        return rc;
    }
    out->file = file;
    return 0;
}

/* ---- writing ------------------------------------------------------------------------------------------ */

int snap_encode(const struct snap_content *c, struct buf *out)
{
    ASSERT(c->conf != NULL);
    struct pb_snapshot s = {.data = c->data, .index = c->index, .term = c->term};
    s.conf_state = wal_conf_view(c->conf);
    s.conf_state.auto_leave_unset = c->bare_conf && !c->conf->auto_leave;
    struct buf inner;
    buf_init(&inner, out->alloc, SNAP_FILE_BYTES_MAX);
    int rc = pb_snapshot_put(&s, &inner);
    struct pb_snap_file f = {crc32c(buf_bytes(&inner)), buf_bytes(&inner)};
    if (rc == 0) rc = pb_snap_file_put(&f, out);
    buf_deinit(&inner);
    return rc;
}

static uint64_t clock_ns(const struct snap_opts *o)
{
    return o->clock == NULL ? 0 : o->clock->mono_ns(o->clock->arg);
}

static int sync_file(const struct snap_opts *o, struct disk_file *f)
{
    uint64_t start_ns = clock_ns(o);
    int rc = o->disk->datasync(o->disk->arg, f);
    if (o->times != NULL) o->times->sync_ns = clock_ns(o) - start_ns;
    return rc;
}

/* A crash leaves no part of a file under the name `path`; what it leaves as `temporary` the next one writes over. */
static int write_synced(const struct snap_opts *o, const char *dir, const char *temporary,
                        const char *path, struct bytes content)
{
    const struct disk *d = o->disk;
    struct disk_file *f;
    int rc = d->open(d->arg, temporary, DISK_WRITE | DISK_CREATE | DISK_TRUNCATE, 0666, &f);
    if (rc < 0) return rc;
    rc = d->own_like(d->arg, f, dir);
    if (rc == 0) rc = d->write(d->arg, f, 0, content);
    if (rc == 0) rc = sync_file(o, f);
    d->close(d->arg, f);
    if (rc == 0) rc = d->rename(d->arg, temporary, path);
    if (rc < 0) (void)d->unlink(d->arg, temporary); /* the first error is the one to tell */
    return rc;
}

int snap_write(const struct snap_opts *o, const char *dir, const struct snap_content *c,
               struct errmsg *em)
{
    ASSERT(c->index > 0);
    char name[SNAP_NAME_BYTES_MAX];
    int n = snprintf(name, sizeof name, "%016llx-%016llx.snap", (unsigned long long)c->term,
                     (unsigned long long)c->index);
    ASSERT(n == 38);
    struct wal_path path, temporary;
    int rc = wal_fs_join(dir, name, &path, em);
    if (rc == 0) rc = wal_fs_join(dir, "snap.tmp", &temporary, em);
    if (rc < 0) return rc;
    struct buf content;
    buf_init(&content, o->alloc, SNAP_FILE_BYTES_MAX);
    uint64_t start_ns = clock_ns(o);
    rc = snap_encode(c, &content);
    if (o->times != NULL) o->times->encode_ns = clock_ns(o) - start_ns;
    if (rc == 0) rc = write_synced(o, dir, temporary.text, path.text, buf_bytes(&content));
    if (rc == 0) rc = o->disk->sync_dir(o->disk->arg, dir);
    buf_deinit(&content);
    return rc < 0 ? wal_fs_fail(em, rc, "write", path.text) : 0;
}
