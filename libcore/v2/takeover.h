/* The conversion of a data directory that etcd 3.5 or older may have left.
 *
 * Those versions take their members from the .snap files and the WAL, and never read the store's
 * rows of members. The rows can therefore be wrong: a restore by 3.4 keeps those of the old
 * cluster, and some releases of 3.5 do not store a promotion. This server reads nothing else.
 *
 * Thread: any that may block. */
#ifndef V2_TAKEOVER_H
#define V2_TAKEOVER_H

#include "convert/convert.h"

/* Returns whether the store's last server may have been 3.5 or older. Such a server keeps the
 * storage version of a later one's backup. */
bool v2_takeover_is_old(const char *storage_version, struct bytes cluster_version);

/* As convert_dir_to_lmdb(), but while the cluster version is below 3.6, the new store gets the
 * members that the .snap file and the WAL have at its consistent index. If those cannot be read,
 * it keeps its own, and `doubt` gets the cause; otherwise that is empty. `o` has no overlay. */
int v2_takeover(const struct convert_dir_opts *o, bool *changed, struct convert_result *result,
                struct errmsg *doubt, struct errmsg *em);

/* The warning about a doubt, and the next step. */
#define V2_TAKEOVER_DOUBT  "the store's members may be out of date"
#define V2_TAKEOVER_REMEDY "compare `etcd-ctl member list` on this member with the real members"

#endif
