/* The name by which an undo finds data that was set aside.
 *
 * The number of a generation counts the installations on one machine, so it means other data on a
 * machine that was replaced. A name is valid on all members of a cluster. It has the cluster ID
 * from the WAL, and the lineage, which tells restores with the same token apart. Upstream's members
 * record no lineage. The text is cluster-ID-LINEAGE or cluster-ID, in hexadecimal.
 *
 * Thread: any that may block. */
#ifndef OFFLINE_INSTALL_DATA_NAME_H
#define OFFLINE_INSTALL_DATA_NAME_H

#include "offline/install/install.h"

/* Returns the name of the data of `cluster_id` whose small files are in `member_dir`. Its text is
 * empty if that ID is 0. */
struct offline_data_name offline_data_name(const struct disk *disk, uint64_t cluster_id,
                                           const char *member_dir);

/* Returns true if the names are equal, or if one only lacks the lineage of the other, as in a
 * cluster with members of both programs. */
bool offline_data_may_be(const struct offline_data_name *data, const char *name);

/* Sets `*out` to the number of the generation in `list` that `name` means: the one of that name, or
 * else the only data that may be it. The data in place is never exchanged for data of its name.
 * Errors: E_NOTFOUND none is set aside; E_EXIST the name may mean different data. */
int offline_generation_named(const struct offline_installed *list, const char *name, unsigned *out);

#endif
