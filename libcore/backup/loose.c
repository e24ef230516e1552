/* Snapshots without a manifest; see loose.h. */
#include "backup/loose.h"

#include <string.h>

#include "backup/clock.h"
#include "base/endian.h"
#include "base/err.h"
#include "wal/wal_fs.h"

/* In the first meta page of a snapshot (test/spec/bbolt-format.md). */
#define SNAPSHOT_MAGIC UINT32_C(0xED0CDAED)
enum { SNAPSHOT_MAGIC_AT = 16 };

static bool begins_as_snapshot(const struct disk *disk, const char *path)
{
    struct disk_file *f = NULL;
    uint8_t word[4] = {0};
    size_t got = 0;
    if (disk->open(disk->arg, path, DISK_READ, 0, &f) < 0) return false;
    (void)disk->read(disk->arg, f, SNAPSHOT_MAGIC_AT, word, sizeof word, &got);
    disk->close(disk->arg, f);
    return endian_load_le32(word) == SNAPSHOT_MAGIC;
}

static bool is_unfinished(const char *name)
{
    return name[0] == '.' || wal_fs_has_suffix(name, ".part") || strstr(name, ".tmp.") != NULL;
}

/* The name counts too, because a truncated file may have no content to go by. */
enum backup_loose backup_loose_kind(const struct backup_dir *d, const char *name)
{
    struct backup_manifest m;
    struct wal_path path;
    struct disk_stat st;
    if (is_unfinished(name) || backup_manifest_of(d, name, &m) != E_NOENT ||
        wal_fs_join(d->path, name, &path, NULL) < 0 ||
        d->disk->stat(d->disk->arg, path.text, &st) < 0 || st.is_dir || st.is_special)
        return BACKUP_NOT_LOOSE;
    if (wal_fs_has_suffix(name, ".db") || wal_fs_has_suffix(name, ".db.zst") ||
        begins_as_snapshot(d->disk, path.text))
        return BACKUP_LOOSE_PLAIN;
    const char *suffix = backup_name_suffix(name, &m.sequence);
    return suffix != NULL && wal_fs_has_prefix(suffix, ".db") ? BACKUP_LOOSE_FILTERED
                                                              : BACKUP_NOT_LOOSE;
}

int64_t backup_loose_time_ms(const struct backup_dir *d, const char *name)
{
    struct wal_path path;
    return wal_fs_join(d->path, name, &path, NULL) == 0 ? backup_time_modified_ms(path.text) : 0;
}
