/* The inputs of `snapshot restore` that must be looked up before it begins. */
#ifndef ETCD_UTL_RESTORE_SOURCE_H
#define ETCD_UTL_RESTORE_SOURCE_H

#include "offline/restore.h"
#include "utl.h"
#include "wal/wal_fs.h"

/* Paths that the restore borrows. */
struct restore_source {
    struct wal_path file, spool_dir;
};

/* Parses the value of --to-time. Returns an exit code. */
int restore_source_time(struct bytes text, int64_t *out_ms, struct errmsg *em);

/* Makes `replay` stop at a time, and describes in `precision` how close it gets. Errors: those of
 * backup_times_find(). */
int restore_source_cut(struct utl *u, int64_t time_ms, struct offline_restore_replay *replay,
                       struct errmsg *precision, struct errmsg *em);

/* Replaces `r->snapshot` if it is `-` or a directory of backups. Unless TMPDIR is set, copies
 * of it go to the file system of `target`. Errors: those of backup_choose() and
 * offline_spool_stdin(). */
int restore_source_find(struct utl *u, const char *target, struct offline_restore *r,
                        struct restore_source *s, struct errmsg *em);

#endif
