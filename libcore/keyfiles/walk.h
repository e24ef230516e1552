/* The files of a tree as keys, for import --dir. Any thread. */
#ifndef KEYFILES_WALK_H
#define KEYFILES_WALK_H

#include "base/alloc.h"
#include "keytext/exclude.h"

struct keyfiles_walk {
    const struct alloc *alloc;
    const char *path;
    struct bytes prefix; /* precedes the relative path of each file in its key */
    struct keytext_filter filter;
    size_t bytes_max; /* of a file; a multiple of a MiB */
    /* Borrows a key and its value. Returns 0, or an error that ends the walk. */
    int (*each)(void *arg, struct bytes key, struct bytes value);
    void *arg;
};

/* Calls `each` for the files below the path, in no order. It skips the excluded names, and those of
 * git and of export.
 *
 * Owner:  borrows `o` for the call.
 * Errors, with the path before the text of `em`: E_INVAL an entry is neither a file nor a
 *         directory, or a mounted volume has changed; E_TOOBIG; E_NOMEM; those of the file system
 *         and of `each`. */
int keyfiles_walk(const struct keyfiles_walk *o, struct errmsg *em);

#endif
