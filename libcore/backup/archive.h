/* How a WAL archive relates to backups, and pruning it. Pruning may run beside the archiver.
 * Thread: one at a time. */
#ifndef BACKUP_ARCHIVE_H
#define BACKUP_ARCHIVE_H

#include "backup/catalog.h"
#include "pb/raftpb.h"
#include "wal/wal_fs.h"

/* Returns the member and cluster that wrote the last segment; zeros if that cannot be read. */
struct pb_metadata backup_archive_owner(const struct backup_dir *archive);

/* Returns whether the archive has the entry, by index and term, at which `content` was saved. */
bool backup_archive_holds(const struct backup_dir *archive, const struct backup_content *content);

/* Finds the archive's last index, as far as it can be read. Errors: as wal_reader_open(). */
int backup_archive_end(const struct backup_dir *archive, int64_t *index, struct errmsg *em);

/* Returns whether `etcd-wal archive` has written to the directory. */
bool backup_is_archive(const struct backup_dir *d);

/* Returns whether a directory of backups has an archive where the units keep it, in the
 * subdirectory wal, and names that in `out`. */
bool backup_archive_beside(const struct backup_dir *backups, struct wal_path *out);

/* How the names of the archives that were set aside begin. */
#define BACKUP_ASIDE_PREFIX "member-"

/* Moves the segments and times of `member` into the subdirectory member-ID, or member-ID.N if that
 * is taken, which is then an archive itself, and returns its path in `out`. After an interruption
 * the archive still has that owner, and another call completes the move. The caller keeps other
 * writers away.
 *
 * Errors: E_WAL_METADATA a file is in the way; E_NOMEM, those of the disk. */
int backup_archive_set_aside(const struct backup_dir *archive, uint64_t member,
                             struct wal_path *out, struct errmsg *em);

struct backup_pruned {
    size_t segments;                    /* deleted */
    const struct backup_entry *held_by; /* the backup that needs the first segment; in `c` */
};

/* Deletes the segments that no backup of `c` needs, other than the expired ones. `newest` has just
 * been taken. The last segment always stays.
 *
 * Errors: E_NOTFOUND there is no segment, or no proof that the archive is of the lineage of
 *         `newest`, or a manifest cannot be read; E_WAL_METADATA the directory is not an archive of
 *         that cluster. Nothing was deleted after these. E_NOMEM, those of the disk. */
int backup_archive_prune(const struct backup_dir *archive, const struct backup_catalog *c,
                         const struct backup_entry *newest, struct backup_pruned *out,
                         struct errmsg *em);

#endif
