/* What the store beside a log shows to be committed, and what the log has beyond the store. */
#ifndef OFFLINE_WAL_STORE_H
#define OFFLINE_WAL_STORE_H

#include "offline/db_file.h"

/* The consistent index of the store of a data directory, of either kind: entries up to it were applied, so they were
 * committed. 0 when there is no store. `*term` (may be NULL) is that of the last one. Errors: E_LOCKED a server has it open; what keeps it from being read. */
int offline_store_applied(const struct offline_opts *o, const char *data_dir, uint64_t *out,
                          uint64_t *term, struct errmsg *em);

/* Requests in the log behind an index. */
struct offline_backlog {
    bool sets_version; /* one of them sets the cluster's version */
};

/* Reads the log in `wal_dir` behind the entry `applied`; a torn end is fine. Errors: those of wal_reader_open() and _next(). */
int offline_log_backlog(const struct offline_opts *o, const char *wal_dir, uint64_t applied,
                        struct offline_backlog *out, struct errmsg *em);

#endif
