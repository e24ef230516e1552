/* The files below the directory of export --dir. Each part of a path is opened relative to the one
 * before it and without following links, so even a link that appears meanwhile leads nowhere.
 *
 * A file is written under a temporary name, synced and then renamed. That is done for many files at
 * once, so that they share one sync.
 *
 * All names must have passed keytext_check_path(). Errors have their cause in `em` unless the code
 * says it all. One thread at a time. */
#ifndef ETCD_CTL_EXPORT_TREE_H
#define ETCD_CTL_EXPORT_TREE_H

#include <sys/stat.h>

#include "base/arena.h"
#include "export_list.h"
#include "export_sync.h"

enum { EXPORT_STAGED_MAX = 2048 /* files that are synced together */ };

struct export_tree {
    /* Set by the caller, who zeroes the rest; borrowed until export_tree_close(): */
    const char *path;
    /* An empty list, which is then loaded and kept ahead of the files; may be NULL. */
    struct export_list *list;
    struct cli_out *warnings;
    /* The caller may reset these: */
    uint64_t written, deleted; /* files */
    bool warned;               /* of an owner or attribute that was not kept */
    /* private */
    bool is_open;
    int root;
    uint64_t seed; /* of temporary names */
    struct export_staged {
        struct bytes name, value; /* in `arena` */
    } staged[EXPORT_STAGED_MAX];
    size_t staged_count, staged_bytes;
    struct arena arena;
    struct export_sync unsynced;
};

/* Opens the directory and loads the list, unless that has been done. Without `creates`, a missing
 * directory is not an error, and only export_tree_check() may follow. */
int export_tree_open(struct export_tree *t, bool creates, struct errmsg *em);
/* Drops what has not been flushed, and empties the list. The tree may be opened again. */
void export_tree_close(struct export_tree *t);

/* Returns whether the path still leads to the directory that was opened. */
bool export_tree_in_place(const struct export_tree *t);

/* Fails with E_INVAL if something is in the way of the file `name`. With `spares_listed`, a file or
 * directory of the list does not count, since the caller will remove it. */
int export_tree_check(struct export_tree *t, struct bytes name, bool spares_listed,
                      struct errmsg *em);

/* Has the file written by the next flush at the latest, unless it has that content. Copies both
 * arguments. An error may be that of an earlier file, and names it. */
int export_tree_put(struct export_tree *t, struct bytes name, struct bytes value,
                    struct errmsg *em);

/* Removes a file of the list, and the directories of the list that it leaves empty. */
int export_tree_remove(struct export_tree *t, struct bytes name, struct errmsg *em);

/* Makes all changes so far durable. */
int export_tree_flush(struct export_tree *t, struct errmsg *em);

/* Gives the file `fd` the owner, mode, ACL and extended attributes of the file `name` in `dir`,
 * whose status is `old` (export_inherit.c). What it may not keep is named in `*lost`. If the group
 * could gain permissions by that, it gets only those that everybody has. */
int export_inherit(int fd, int dir, const char *name, const struct stat *old, const char **lost);

#endif
