/* export --dir and --env. Not every key can be a file or a variable, so both check all keys in one
 * pass, and write them in a second one at the same revision. One thread. */
#ifndef ETCD_CTL_EXPORT_H
#define ETCD_CTL_EXPORT_H

#include "../key_pager.h"

enum { EXPORT_DEPTH_MAX = 128 /* parts of a path; import keeps a directory open for each */ };

/* Borrows a key, without the prefix, and its value. Returns 0, or an error with its cause in `em`
 * unless the code says it all. */
typedef int (*export_fn)(void *arg, struct bytes name, struct bytes value, struct errmsg *em);

/* Calls `each` for the keys that `keys`, a pager that is never opened itself, describes. Sets its
 * `revision` and `total`. Returns an exit code; an error names the key (cmd_export.c). */
int export_pass(struct key_pager *keys, struct errmsg *em, export_fn each, void *arg);

/* Writes the keys as files below `dir` (export_dir.c). Returns an exit code. */
int export_dir(struct key_pager *keys, const char *dir, struct errmsg *em);

/* Prints the keys as shell assignments. Names that shells act on must be among `allowed`
 * (export_env.c). Returns an exit code. */
int export_env(struct key_pager *keys, struct cli_words allowed, struct errmsg *em);

#endif
