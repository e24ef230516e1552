/* The files of a rejoin (health/rejoin.h): the ticket, and old data that is set aside.
 *
 * The ticket is the file member/rejoin. While it exists, the rest of the directory is not used. It
 * goes when the old data is set aside, which is before the new ID writes anything, or when an
 * operator starts the member on that data after all.
 *
 * Thread: the one that starts the member. */
#ifndef STORAGE_REJOIN_H
#define STORAGE_REJOIN_H

#include "health/rejoin.h"
#include "storage/start.h"
#include "wal/wal_fs.h"

/* Returns true if a start that has failed with `rc` shows that the files are damaged, or do not
 * belong together. */
bool storage_is_beyond_repair(const struct storage_start *st, int rc);

/* Reads the ticket, and syncs its name in case its writer was killed. One that is damaged counts
 * as one with the ID 0. Errors: E_NOENT there is none; of the disk. */
int storage_read_ticket(const struct storage *s, struct health_ticket *out, struct errmsg *em);

/* Writes or replaces the ticket, durably. With the ID 0 it only marks the directory as unusable.
 * Errors: of the disk. */
int storage_write_ticket(const struct storage *s, struct health_ticket ticket, struct errmsg *em);

/* Deletes the ticket durably, if there is one. Errors: of the disk. */
int storage_drop_ticket(const struct storage *s, struct errmsg *em);

/* Sets `ran_id`, `cluster_id` and `lineage` to those of the old data, if they can be read. */
void storage_read_identity(const struct storage *s, struct health_rejoin_question *q);

/* Returns the lowest N from `from` on that is above those of all names NAME.replaced.N. */
unsigned storage_next_generation(const struct wal_fs_names *names, unsigned from);

/* Returns true if `path` is a mount point or a symbolic link. NULL stands for "none is". */
typedef bool (*storage_fixed_fn)(const char *path);

/* Checks that old data can be set aside, and a new WAL and store made on the same disks.
 * Errors: E_CONFIG a link does not allow it; E_EXIST as wal_create(); E_NOSPACE; of the disk. */
int storage_rejoin_check(const struct storage *s, storage_fixed_fn is_fixed, struct errmsg *em);

/* Renames DATADIR/member to member.replaced.N, and each segment of a --wal-dir to NAME.replaced.N,
 * with an N above all earlier ones. If member or a directory in it is fixed, all directories stay,
 * and every file is renamed instead. A ticket alone is deleted. After a crash the ticket is still
 * there, or all is done. Errors: of the disk. */
int storage_rejoin_set_aside(const struct storage *s, storage_fixed_fn is_fixed, struct errmsg *em);

#endif
