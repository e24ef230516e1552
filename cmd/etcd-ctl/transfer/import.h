/* The forms of import that read all input before they write: --dir, --env, --sync and --atomic.
 * One thread. */
#ifndef ETCD_CTL_IMPORT_H
#define ETCD_CTL_IMPORT_H

#include "../key_sort.h"
#include "bulk.h"
#include "names.h"

struct import_values {
    struct cli_bulk_values bulk;
    struct bytes dir, prefix, max_deletes;
    struct cli_words prefix_map;
    struct name_filter filter;
    int64_t revision;
    bool dry_run, refuse_unmapped, env, sync, atomic, allow_empty, allow_root, keep_leased;
};

/* Gives the most deletions that `text`, the value of --max-deletes, allows among `keys` keys
 * (import_whole.c). Errors: E_INVAL. */
int import_delete_limit(struct bytes text, uint64_t keys, uint64_t *out);

/* Reads the input that `o` and `v` describe, and then writes it or shows the changes
 * (import_whole.c). Needs `ctl->client`. Returns an exit code. */
int import_whole(struct ctl *ctl, const struct import_values *v, const struct bulk_opts *o,
                 struct errmsg *em);

/* Borrows a key of the input. Returns 0, or an error with its cause in `em`. */
typedef int (*import_take_fn)(void *arg, const struct pb_kv *kv, struct errmsg *em);

/* Calls `take` for each file below `v->dir` that is not excluded, in any order, with `prefix`
 * before its relative path (import_dir.c). Errors, with the path in `em`: E_INVAL an entry is
 * neither a file nor a directory, or a mounted volume has changed; E_TOOBIG; those of the file
 * system and of `take`. */
int import_dir(const struct import_values *v, struct bytes prefix, struct cli_out *warnings,
               struct errmsg *em, import_take_fn take, void *arg);

#endif
