/* The files in the directory of export --sync that neither a key nor the list accounts for. Such a
 * file may be the user's own, or that of a deleted key in a copy of the directory, from where the
 * next import would bring the key back. One thread at a time. */
#ifndef ETCD_CTL_EXPORT_STRAYS_H
#define ETCD_CTL_EXPORT_STRAYS_H

#include "base/arena.h"
#include "export_list.h"
#include "keytext/exclude.h"

struct export_strays {
    struct map_bytes names; /* the caller removes those that have a key */
    struct arena arena;     /* private */
};

void export_strays_init(struct export_strays *s);
void export_strays_deinit(struct export_strays *s);

/* Adds the regular files below `path` that `list` lacks, except for those that are excluded, belong
 * to export or to git, or are in a directory that may not be read. A missing directory has none.
 * Errors, with the cause in `em`: those of the file system; E_NOMEM. */
int export_strays_find(struct export_strays *s, const char *path, const struct export_list *list,
                       const struct keytext_filter *filter, struct errmsg *em);

/* Describes the files, of which there must be one, and what to do about them. */
void export_strays_describe(const struct export_strays *s, const char *path, struct errmsg *em);

#endif
