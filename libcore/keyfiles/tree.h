/* The files below the directory of export --dir. Each part of a path is opened relative to the one
 * before it and without following links, so even a link that appears meanwhile leads nowhere.
 *
 * A file is written under a temporary name, synced and then renamed. That is done for many files at
 * once, so that they share one sync.
 *
 * All names must have passed keytext_check_path(). Errors have their cause in `em` unless the code
 * says it all. One thread at a time. */
#ifndef KEYFILES_TREE_H
#define KEYFILES_TREE_H

#include "base/arena.h"
#include "keyfiles/list.h"
#include "keyfiles/sync.h"

enum { KEYFILES_STAGED_MAX = 2048 /* files that are synced together */ };

/* Borrows the name of a file that would be created (+), replaced (!) or removed (-). */
typedef void (*keyfiles_change_fn)(void *arg, char sign, struct bytes name);

struct keyfiles_tree {
    /* Set by the caller, who zeroes the rest; borrowed until keyfiles_tree_close(): */
    const struct alloc *alloc;
    const char *path;
    /* An empty list, which is then loaded and kept ahead of the files; may be NULL. */
    struct keyfiles_list *list;
    keyfiles_change_fn dry_run; /* gets the changes, which are then not made; may be NULL */
    void *arg;
    /* The caller may reset these: */
    uint64_t written, deleted; /* files */
    struct errmsg loss;        /* of the first owner or attribute that was not kept, or empty */
    /* private */
    bool is_open;
    int root;
    uint64_t seed; /* of temporary names */
    struct keyfiles_staged {
        struct bytes name, value; /* in `arena` */
    } staged[KEYFILES_STAGED_MAX];
    size_t staged_count, staged_bytes;
    struct arena arena;
    struct keyfiles_sync unsynced;
};

/* Opens the directory and loads the list, unless that has been done. Without `creates`, a missing
 * directory is not an error, and only keyfiles_tree_check() or a dry run may follow. */
int keyfiles_tree_open(struct keyfiles_tree *t, bool creates, struct errmsg *em);
/* Drops what has not been flushed, and empties the list. The tree may be opened again. */
void keyfiles_tree_close(struct keyfiles_tree *t);

/* Returns whether the path still leads to the directory that was opened. */
bool keyfiles_tree_in_place(const struct keyfiles_tree *t);

/* Fails with E_INVAL if something is in the way of the file `name`. With `spares_listed`, a file or
 * directory of the list does not count, since the caller will remove it. */
int keyfiles_tree_check(struct keyfiles_tree *t, struct bytes name, bool spares_listed,
                        struct errmsg *em);

/* Has the file written by the next flush at the latest, unless it has that content. Copies both
 * arguments. An error may be that of an earlier file, and names it. */
int keyfiles_tree_put(struct keyfiles_tree *t, struct bytes name, struct bytes value,
                      struct errmsg *em);

/* Removes a file of the list, and the directories of the list that it leaves empty. */
int keyfiles_tree_remove(struct keyfiles_tree *t, struct bytes name, struct errmsg *em);

/* Makes all changes so far durable. */
int keyfiles_tree_flush(struct keyfiles_tree *t, struct errmsg *em);

#endif
