/* The hidden list of a directory that export keeps equal to a prefix: the files that it may delete,
 * and whether the command has yet to see a change.
 *
 * The file is a series of records, each a letter, a text and NUL. Changes are appended, so that one
 * of them costs the same among any number of names. A last record without its NUL is ignored.
 *
 *   P prefix   the first record
 *   + name     a file of a key; or, with a final slash, a directory that export has made
 *   - name     no longer
 *   !          the command is due
 *   .          the command has succeeded
 *   a to z     a later release's, which is skipped (base/small_file.h)
 *
 * One thread at a time. */
#ifndef KEYFILES_LIST_H
#define KEYFILES_LIST_H

#include "base/buf.h"
#include "base/errmsg.h"
#include "base/map.h"
#include "keytext/name.h"

#define KEYFILES_LIST_NAME KEYTEXT_RESERVED "list"

enum { KEYFILES_LIST_BYTES_MAX = INT32_MAX };

struct keyfiles_entry {
    bool seen; /* the caller's; false in a new entry */
    char name[];
};

struct keyfiles_list {
    struct map_bytes entries; /* name -> struct keyfiles_entry */
    size_t file_count;        /* entries that are not directories */
    bool due;
    bool was_found; /* keyfiles_list_load() has read a file */
    /* private */
    const struct alloc *alloc;
    struct bytes prefix;
    int dir;
    int fd; /* for appending; -1: the next commit writes a new file */
    size_t records;
    struct buf tail; /* records that are not committed */
};

/* Makes an empty list. Borrows `alloc` and `prefix` until keyfiles_list_deinit(), which drops
 * what is not committed and leaves an empty list. */
void keyfiles_list_init(struct keyfiles_list *l, const struct alloc *alloc, struct bytes prefix);
void keyfiles_list_deinit(struct keyfiles_list *l);

/* Locks the directory `root` until keyfiles_list_deinit(), and reads its list if there is one.
 * With `only_reads`, it takes no lock, and no commit may follow.
 * Errors, with the cause in `em`: E_INVAL another export has the lock, or the list is damaged or
 * has the files of another prefix; those of the file system. */
int keyfiles_list_load(struct keyfiles_list *l, int root, bool only_reads, struct errmsg *em);

/* These change the list in memory, unless it is so already. Errors: E_NOMEM, E_TOOBIG. */
int keyfiles_list_add(struct keyfiles_list *l, struct bytes name);
int keyfiles_list_remove(struct keyfiles_list *l, struct bytes name);
int keyfiles_list_set_due(struct keyfiles_list *l, bool due);

/* Makes the changes durable. After an error, which is described in `em`, load the list again. */
int keyfiles_list_commit(struct keyfiles_list *l, struct errmsg *em);

#endif
