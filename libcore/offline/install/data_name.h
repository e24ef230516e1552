/* The name by which an undo finds data that was set aside.
 *
 * The number of a generation counts the installations on one machine, so it means other data on a
 * machine that was replaced. A name is the same on all members of a cluster. It has the cluster ID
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

/* Returns the number of the one generation in `list` that `name` means, or 0. The data in place is
 * never exchanged for data of the same name. */
unsigned offline_generation_named(const struct offline_installed *list, const char *name);

#endif
