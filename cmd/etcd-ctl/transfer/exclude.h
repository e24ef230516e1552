/* Refuses a pattern of --exclude that starts above the names, as conf/secrets does for --dir conf.
 * It would match nothing, and so publish a secret or delete a key. One thread. */
#ifndef ETCD_CTL_TRANSFER_EXCLUDE_H
#define ETCD_CTL_TRANSFER_EXCLUDE_H

#include "../keys/pager.h"
#include "keytext/exclude.h"

struct exclude_scope {
    const char *dir; /* NULL: the names are variables */
    struct bytes prefix;
    const struct key_pager *keys; /* describes the stored keys; NULL: the command reads none */
};

/* Fails if a pattern begins with the directory or the prefix, unless there is a top-level directory
 * of that name among the files or the keys. Only then does it send a request. Borrows its
 * arguments. Returns an exit code. */
int exclude_check(const struct keytext_filter *filter, const struct exclude_scope *scope,
                  struct errmsg *em);

#endif
