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
 *
 * One thread at a time. */
#ifndef ETCD_CTL_EXPORT_LIST_H
#define ETCD_CTL_EXPORT_LIST_H

#include "base/buf.h"
#include "base/errmsg.h"
#include "base/map.h"
#include "cli/cli.h"
#include "cli/out.h"
#include "keytext/name.h"

#define EXPORT_LIST_NAME KEYTEXT_RESERVED "list"

enum { EXPORT_LIST_BYTES_MAX = INT32_MAX };

struct export_entry {
    bool seen; /* the caller's; false in a new entry */
    char name[];
};

struct export_list {
    struct map_bytes entries; /* name -> struct export_entry */
    size_t file_count;        /* entries that are not directories */
    bool due;
    bool was_found; /* export_list_load() has read a file */
    /* private */
    struct bytes prefix;
    int dir;
    int fd; /* for appending; -1: the next commit writes a new file */
    size_t records;
    struct buf tail; /* records that are not committed */
};

/* Makes an empty list. Borrows `prefix` until export_list_deinit(), which drops what is not
 * committed and leaves an empty list. */
void export_list_init(struct export_list *l, struct bytes prefix);
void export_list_deinit(struct export_list *l);

/* Locks the directory `root` until export_list_deinit(), and reads its list if there is one.
 * Errors, with the cause in `em`: E_INVAL another export has the lock, or the list is damaged or
 * has the files of another prefix; those of the file system. */
int export_list_load(struct export_list *l, int root, struct errmsg *em);

/* These change the list in memory, unless it is so already. Errors: E_NOMEM, E_TOOBIG. */
int export_list_add(struct export_list *l, struct bytes name);
int export_list_remove(struct export_list *l, struct bytes name);
int export_list_set_due(struct export_list *l, bool due);

/* Makes the changes durable. After an error, which is described in `em`, load the list again. */
int export_list_commit(struct export_list *l, struct errmsg *em);

#endif
