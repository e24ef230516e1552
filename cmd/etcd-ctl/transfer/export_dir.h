/* export --dir: gives all keys to a directory of keyfiles/dir.h, and prints what that finds. One
 * thread at a time. */
#ifndef ETCD_CTL_EXPORT_DIR_H
#define ETCD_CTL_EXPORT_DIR_H

#include "export.h"
#include "keyfiles/dir.h"

struct export_dir {
    struct export_job *job;
    struct keyfiles_dir files;
    struct errmsg strays_warned; /* the last warning about files without a key, or empty */
    bool has_warned_of_loss;
};

/* Borrows `job` until export_dir_deinit(). `d` must not move. */
void export_dir_init(struct export_dir *d, struct export_job *job);
void export_dir_deinit(struct export_dir *d);

/* Compares all keys with their files, and makes the changes durable; with --dry-run, lists them.
 * Returns an exit code, which is CLI_NOT_FOUND if a prefix without keys was refused, and
 * CLI_CONDITION_FALSE if --sync has found files without a key in a directory without a list. */
int export_dir_compare(struct export_dir *d, struct errmsg *em);

/* As keyfiles_apply(). */
bool export_dir_apply(struct export_dir *d, const struct map_bytes *changes);

#endif
