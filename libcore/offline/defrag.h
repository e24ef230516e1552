/* `defrag`: the store of a stopped data directory is written anew without free pages, in the form it has, ours or upstream's. */
#ifndef OFFLINE_DEFRAG_H
#define OFFLINE_DEFRAG_H

#include "backend/encoding.h"
#include "offline/db_file.h"

struct offline_defrag_how {
    enum backend_compression compression;
    /* The member's; negative: none. With 0 the default is assumed, but not enforced. */
    int64_t quota_bytes;
    bool dry_run;
};

struct offline_defrag_result {
    uint64_t before_bytes, after_bytes; /* of the file */
};

/* Checks the store, writes db.tmp.defrag beside it, and renames that over it; at every moment the old file or the new one is there,
 * whole. With `dry_run` only the check. The rows of our store are compressed again, as for
 * CONVERT_ROWS_SMALLEST (convert/copy.h).
 *
 * Errors: E_NOENT (`stat DIR/member/snap/db: no such file or directory`); E_LOCKED a server runs on it; those of
 *         offline_db_scan(); E_UNSUPPORTED it holds tables that are none of etcd's;
 *         E_TOOBIG it would outgrow the quota;
 *         E_NOSPACE, E_IO, ...: it is as before. */
int offline_defrag(const struct offline_opts *o, const char *data_dir,
                   struct offline_defrag_how how, struct offline_defrag_result *out,
                   struct errmsg *em);

#endif
