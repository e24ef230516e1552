/* The current content of a data directory: its store plus the committed entries that only its WAL
 * holds, as a crash leaves them.
 *
 * When there are such entries, they are applied to a temporary copy of the store in `temp_dir`. The
 * directory itself is never changed. Thread: one at a time. */
#ifndef OFFLINE_DB_CURRENT_H
#define OFFLINE_DB_CURRENT_H

#include "offline/db_file.h"

/* Opens FILE as offline_db_open() does. For a data directory, unless `o->store_only`, the result
 * includes the committed tail of the WAL in `o->wal_dir` or member/wal. A WAL that is not found,
 * and entries that are not known to be committed, are reported to `o->warn`.
 *
 * Owner:   borrows `o` until offline_db_close(); gives `*out`.
 * Errors:  those of offline_db_open(); E_CORRUPT or an error of the WAL reader when the WAL cannot
 *          be read or does not continue the store; E_NOSPACE and others for the temporary copy. */
int offline_db_open_current(const struct offline_opts *o, const char *path, struct offline_db **out,
                            struct errmsg *em);

#endif
