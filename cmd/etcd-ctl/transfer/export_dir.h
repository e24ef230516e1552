/* export --dir: brings the files to one revision of the keys, from all keys or from those that have
 * changed. Nothing is written unless every key can be a file. One thread at a time. */
#ifndef ETCD_CTL_EXPORT_DIR_H
#define ETCD_CTL_EXPORT_DIR_H

#include "export.h"
#include "export_tree.h"

struct export_dir {
    struct export_job *job;
    struct export_list list; /* used with --sync, --follow or a command */
    struct export_tree tree; /* the caller resets its counts */
    uint64_t key_count;      /* of the last export_dir_compare(), without the skipped ones */
    size_t kept_count; /* listed files that it has left without a key: those of excluded names */
    bool is_whole;     /* the files are those of one revision */
    struct errmsg strays_warned; /* the last warning about files without a key, or empty */
};

/* The latest state of a key that has changed. */
struct export_change {
    bool deleted;
    struct bytes value;
};

/* Borrows `job` until export_dir_deinit(). `d` must not move. */
void export_dir_init(struct export_dir *d, struct export_job *job);
void export_dir_deinit(struct export_dir *d);

/* Compares all keys with their files, and makes the changes durable. Returns an exit code, which is
 * CLI_NOT_FOUND if a prefix without keys was refused, and CLI_CONDITION_FALSE if --sync has found
 * files without a key in a directory without a list. */
int export_dir_compare(struct export_dir *d, struct errmsg *em);

/* Applies `changes`, a map from each name that has changed since the last call to its struct
 * export_change. Returns false if that takes export_dir_compare(), which then finds the cause. */
bool export_dir_apply(struct export_dir *d, const struct map_bytes *changes);

#endif
