/* The files in the directory of export --sync that neither a key nor the list accounts for. Such a
 * file may be the user's own, or that of a deleted key in a copy of the directory, from where the
 * next import would bring the key back. One thread at a time. */
#ifndef KEYFILES_STRAYS_H
#define KEYFILES_STRAYS_H

#include "base/arena.h"
#include "keyfiles/list.h"
#include "keytext/exclude.h"

/* Adds to `names` the regular files below `path` that `list` lacks, except for those that are
 * excluded, belong to export, or are in a directory that may not be read. A missing directory has
 * none.
 *
 * Owner:  gives the names in `arena`, and borrows the rest.
 * Errors, with the cause in `em`: those of the file system; E_NOMEM. */
int keyfiles_find_strays(const char *path, const struct keyfiles_list *list,
                         const struct keytext_filter *filter, struct arena *arena,
                         struct map_bytes *names, struct errmsg *em);

#endif
