/* Choosing the backup of a directory that a restore begins with. Thread: one at a time. */
#ifndef BACKUP_CHOOSE_H
#define BACKUP_CHOOSE_H

#include "backup/catalog.h"
#include "backup/cut.h"
#include "backup/origin.h"
#include "wal/wal_fs.h"

/* A restore that the user can ask for instead. */
struct backup_option {
    const struct backup_manifest *backup;
    enum {
        BACKUP_ALONE,     /* without a replay */
        BACKUP_AS_WISHED, /* with the archive and the target of the wish */
        BACKUP_TO_GAP,    /* replayed as far as the archive is intact */
        BACKUP_TO_LOWER,  /* replayed to the point before an open cut ... */
        BACKUP_TO_UPPER   /* ... or after it */
    } replay;
};

struct backup_wish {
    const struct backup_dir *archive; /* that will be replayed; NULL: none */
    struct backup_origin origin;      /* of the archive */
    /* The target; at most one of these three is set. */
    int64_t revision, index;
    const struct backup_cut *cut;
    int64_t time_ms; /* of the cut */
    /* Reports what is skipped. It is `expected` if the wish itself rules it out. */
    void (*skipped)(void *arg, bool expected, const char *text);
    /* Called for each option before a failure. Borrows the manifest. */
    void (*offer)(void *arg, struct backup_option option);
    void *arg;
};

/* Finds the newest backup that fits the wish, is not suspect, and has its checksum.
 *
 * Errors: E_NOTFOUND there is none; E_UNSUPPORTED that backup is filtered; E_INVAL the user has to
 *         choose, since another good backup is or may be newer than the result, or since the cut is
 *         open, which leaves `em` as it is; those of backup_catalog_read(), and of reading a newer
 *         backup. */
int backup_choose(const struct backup_dir *d, const struct backup_wish *wish,
                  struct backup_manifest *out, struct errmsg *em);

/* Finds the newest backup, even if it is suspect or has no manifest, for a verdict on it.
 *
 * Errors: E_NOTFOUND there is none; E_CORRUPT it does not match its manifest, is missing, or its
 *         manifest is damaged; E_UNSUPPORTED it is filtered; those of backup_catalog_read() and
 *         backup_file_check(). */
int backup_newest(const struct backup_dir *d, struct wal_path *out, struct errmsg *em);

#endif
