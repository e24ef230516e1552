/* The voters that a WAL names. Any thread that may block. */
#ifndef OFFLINE_WAL_VOTERS_H
#define OFFLINE_WAL_VOTERS_H

#include "offline/wal_fix.h"

/* Counts the voters of the store, and those in the WAL's snapshot records and configuration
 * changes, also after the damage. A change that was refused counts too, so the result may be too
 * high. Errors: those of wal_reader_open_all() and of the disk. */
int offline_wal_voters(const struct offline_wal_fix *f, const struct offline_wal_report *damage,
                       size_t *count, struct errmsg *em);

#endif
