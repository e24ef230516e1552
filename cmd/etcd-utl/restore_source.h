/* The inputs of `snapshot restore` that must be looked up before it begins. */
#ifndef ETCD_UTL_RESTORE_SOURCE_H
#define ETCD_UTL_RESTORE_SOURCE_H

#include "backup/choose.h"
#include "offline/restore.h"
#include "utl.h"
#include "wal/wal_fs.h"

/* The caller sets the first four fields, and zeroes the rest. */
struct restore_source {
    struct utl *u;
    const struct cli_call *call; /* NULL: it is not a restore, so no command is offered */
    bool by_time;
    int64_t time_ms;
    struct backup_dir given, archive; /* the argument, and the segments of --replay */
    struct backup_cut cut;            /* of --to-time */
    uint64_t intact_index;            /* up to which a replay that met a gap has come */
    struct backup_manifest chosen;    /* of a directory */
    bool is_dir;                      /* the argument is a directory of backups */
    bool is_member;                   /* the argument is a data directory */
    const char *replay_flag;          /* replaces --replay in an offer; may be NULL */
    bool has_offered_earlier;         /* the archives that were set aside */
    size_t offered;                   /* commands that were printed */
    struct wal_path file, spool_dir;  /* the restore borrows these */
};

/* Sets `r->is_member`, replaces `r->snapshot` if it is `-` or a directory of backups, and makes the
 * replay stop at --to-time. Unless TMPDIR is set, copies of the snapshot go to the file system of
 * `target`.
 *
 * Errors: E_INVAL the user has to choose, and the commands have been printed; those of
 *         backup_cut_find(), backup_choose() and offline_spool_stdin(). */
int restore_source_find(struct restore_source *s, const char *target,
                        struct offline_restore_source *r, struct errmsg *em);

/* Returns the member/wal of `dir` if it has one, and otherwise `dir`. */
const char *restore_source_segments(struct utl *u, struct bytes dir);

/* After restore_source_find(): prints a line with the backup's name and date. */
void restore_source_describe(const struct restore_source *s);

/* After the restore has failed with `rc`: prints what else can be restored, and refers to it. */
void restore_source_advise(struct restore_source *s, const struct offline_restore_source *r, int rc,
                           struct errmsg *em);

/* --- --to-time (restore_time.c) --- */

/* Parses the flag's value. Returns an exit code. */
int restore_time_parse(struct bytes text, int64_t *out_ms, struct errmsg *em);

/* Sets `s->cut`. If the cut is open, `em` explains why. Errors: those of backup_cut_find(). */
int restore_time_cut(struct restore_source *s, struct errmsg *em);

/* Prints how close to the time a replay up to `index` has come. */
void restore_time_report(const struct restore_source *s, uint64_t index);

/* For a replay without a target: prints up to when the archive has every write, if it knows. */
void restore_time_report_end(const struct restore_source *s);

/* --- other commands (restore_offer.c) --- */

/* Prints the user's command, changed for `option`. Without a backup, it keeps its argument. */
void restore_offer(void *source, struct backup_option option);

#endif
