/* `import-v2`: carries the v2 keys of a stopped member of etcd 3.5 or older into the key prefix
 * that --enable-v2 serves. Thread: one at a time. */
#ifndef OFFLINE_IMPORT_V2_H
#define OFFLINE_IMPORT_V2_H

#include "offline/db_file.h"
#include "snap/datadir.h"

struct offline_import {
    const struct datadir *dir;
    const char *output; /* a new snapshot file; NULL: change the directory itself */
    bool force;         /* leave out the keys that exceed the limits of the v2 API */
};

struct offline_imported {
    size_t found;
    size_t carried; /* the others exceed a limit, or the prefix has a conflicting node */
    bool had_users; /* v2's own authentication was enabled; its users are not carried */
};

/* Writes a store with the directory's committed v3 data and its v2 keys. A directory must be that
 * of a single-member cluster to be changed; its store is LMDB afterwards. After a crash, run the
 * import again. An output also has the entries that are not known to be committed.
 *
 * Errors: E_UNSUPPORTED the cluster has several members or an alarm, or a key exceeds a limit;
 *         those of offline_dir_prepare(), v2_legacy_load() and the disk. */
int offline_import_v2(const struct offline_opts *o, const struct offline_import *what,
                      struct offline_imported *out, struct errmsg *em);

#endif
