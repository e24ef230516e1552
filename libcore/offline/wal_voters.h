/* The voters that a WAL names. Any thread that may block. */
#ifndef OFFLINE_WAL_VOTERS_H
#define OFFLINE_WAL_VOTERS_H

#include "wal/wal.h"

/* Counts the voters in the snapshot records and configuration changes of the WAL in `dir`, up to
 * its first damaged record. A change that was refused counts too, so the result may be too high.
 * Errors: those of wal_reader_open_all(). */
int offline_wal_voters(const struct wal_opts *o, const char *dir, size_t *count, struct errmsg *em);

#endif
