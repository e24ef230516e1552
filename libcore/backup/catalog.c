/* Reading a directory of backups; see catalog.h. */
#include "backup/catalog.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/lineage.h"
#include "base/assert.h"
#include "base/err.h"
#include "os/sha256.h"
#include "wal/wal_fs.h"

enum { PIECE_BYTES = 1 << 18 };

static int stat_in(const struct backup_dir *d, const char *name, struct disk_stat *out)
{
    struct wal_path path;
    int rc = wal_fs_join(d->path, name, &path, NULL);
    return rc < 0 ? rc : d->disk->stat(d->disk->arg, path.text, out);
}

bool backup_dir_is_member(const struct backup_dir *d)
{
    struct disk_stat st = {0};
    return stat_in(d, "member", &st) == 0 && st.is_dir;
}

int backup_manifest_read(const struct backup_dir *d, const char *name, struct backup_manifest *out,
                         struct errmsg *em)
{
    struct wal_path path;
    struct buf json;
    buf_init(&json, d->alloc, BACKUP_MANIFEST_BYTES_MAX);
    int rc = wal_fs_join(d->path, name, &path, NULL);
    if (rc == 0) rc = wal_fs_read(d->disk, path.text, &json, NULL);
    if (rc < 0) errmsg_set(em, "cannot read the manifest: %s", err_text(rc));
    if (rc == 0) rc = backup_manifest_parse(buf_bytes(&json), out, em);
    buf_deinit(&json);
    return rc;
}

int backup_manifest_of(const struct backup_dir *d, const char *file, struct backup_manifest *out)
{
    struct backup_manifest named;
    if (backup_name_suffix(file, &named.sequence) == NULL) return E_NOENT;
    (void)snprintf(named.file, sizeof named.file, "%s", file);
    return backup_manifest_read(d, backup_manifest_name(&named).text, out, NULL);
}

/* --- the catalog ------------------------------------------------------------------------------ */

static int describe(const struct backup_dir *d, struct backup_entry *e, struct errmsg *em)
{
    struct backup_manifest m;
    struct disk_stat st = {0};
    e->state = BACKUP_UNDESCRIBED;
    int rc = backup_manifest_read(d, e->name.text, &m, em);
    if (rc < 0) return rc;
    if (strcmp(backup_manifest_name(&m).text, e->name.text) != 0) {
        errmsg_set(em, "the manifest is that of %s", m.file);
        return E_CORRUPT;
    }
    e->manifest = m;
    rc = stat_in(d, m.file, &st);
    e->state = rc == E_NOENT ? BACKUP_MISSING : BACKUP_CHANGED;
    if (rc < 0) {
        errmsg_set(em, "%s", rc == E_NOENT ? "the file is missing" : err_text(rc));
        return rc;
    }
    if (st.is_dir || st.is_special || st.size_bytes != (uint64_t)m.file_bytes) {
        errmsg_set(em, "the file has %" PRIu64 " bytes instead of %" PRId64, st.size_bytes,
                   m.file_bytes);
        return E_CORRUPT;
    }
    e->state = BACKUP_PRESENT;
    return 0;
}

static int add(const struct backup_dir *d, const char *name, struct backup_catalog *c)
{
    struct backup_entry e = {.rc = 0};
    struct errmsg why = {""};
    const char *suffix = backup_name_suffix(name, &e.manifest.sequence);
    if (suffix == NULL) return 0;
    if (e.manifest.sequence > c->last_sequence) c->last_sequence = e.manifest.sequence;
    if (strcmp(suffix, ".json") != 0) return 0;
    (void)snprintf(e.name.text, sizeof e.name.text, "%s", name);
    e.rc = describe(d, &e, &why);
    ASSERT((e.rc == 0) == (e.state == BACKUP_PRESENT));
    if (e.rc == E_NOMEM) return e.rc;
    if (e.rc == E_NOENT && e.state == BACKUP_UNDESCRIBED) return 0; /* it has just been deleted */
    (void)snprintf(e.problem, sizeof e.problem, "%.*s", BACKUP_PROBLEM_BYTES - 1, why.text);
    return buf_put(&c->memory, &e, sizeof e);
}

int backup_catalog_read(const struct backup_dir *d, struct backup_catalog *out, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    *out = (struct backup_catalog){.count = 0};
    buf_init(&out->memory, d->alloc, WAL_FS_NAMES_MAX * sizeof *out->v);
    int rc = wal_fs_list(d->disk, d->alloc, d->path, &names, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < names.count && rc == 0; i++)
        rc = add(d, names.v[i], out);
    wal_fs_names_deinit(&names);
    if (rc < 0) return wal_fs_fail(em, rc, "list directory", d->path);
    out->v = (struct backup_entry *)(void *)out->memory.data;
    out->count = out->memory.len / sizeof *out->v;
    backup_lineage_sort(out);
    return 0;
}

void backup_catalog_deinit(struct backup_catalog *c)
{
    buf_deinit(&c->memory);
    *c = (struct backup_catalog){.count = 0};
}

/* --- checksums -------------------------------------------------------------------------------- */

static int hash_file(const struct backup_dir *d, struct disk_file *f, struct backup_manifest *m)
{
    uint8_t digest[SHA256_BYTES];
    uint8_t *piece = alloc_new(d->alloc, PIECE_BYTES);
    struct sha256 *sum = sha256_new();
    uint64_t at = 0;
    int rc = piece == NULL || sum == NULL ? E_NOMEM : 0;
    for (size_t got = PIECE_BYTES; rc == 0 && got == PIECE_BYTES; at += got) {
        rc = d->disk->read(d->disk->arg, f, at, piece, PIECE_BYTES, &got);
        if (rc == 0) sha256_put(sum, bytes_of(piece, got));
    }
    if (rc == 0) {
        sha256_end(sum, digest);
        for (size_t i = 0; i < SHA256_BYTES; i++)
            (void)snprintf(m->sha256 + 2 * i, sizeof "00", "%02x", digest[i]);
        m->file_bytes = (int64_t)at;
    }
    sha256_free(sum);
    alloc_free(d->alloc, piece, PIECE_BYTES);
    return rc;
}

int backup_file_measure(const struct backup_dir *d, const char *name, struct backup_manifest *m,
                        struct errmsg *em)
{
    struct wal_path path;
    struct disk_file *f = NULL;
    int rc = wal_fs_join(d->path, name, &path, NULL);
    if (rc == 0) rc = d->disk->open(d->disk->arg, path.text, DISK_READ, 0, &f);
    if (rc == 0) {
        rc = hash_file(d, f, m);
        d->disk->close(d->disk->arg, f);
    }
    if (rc < 0) errmsg_set(em, "cannot read the file: %s", err_text(rc));
    return rc;
}

int backup_file_check(const struct backup_dir *d, const struct backup_entry *e, struct errmsg *em)
{
    struct backup_manifest seen = e->manifest;
    if (e->rc < 0) {
        errmsg_set(em, "%s", e->problem);
        return e->rc;
    }
    int rc = backup_file_measure(d, seen.file, &seen, em);
    if (rc < 0 || strcmp(seen.sha256, e->manifest.sha256) == 0) return rc;
    errmsg_set(em, "the file's SHA-256 differs from the manifest's");
    return E_CORRUPT;
}
