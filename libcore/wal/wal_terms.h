/* The recent terms of the log (node/node_terms.h) in a snapshot record, so that they outlast the
 * segments with their entries. They are a field that upstream ignores (doc/formats/wal.md). */
#ifndef WAL_WAL_TERMS_H
#define WAL_WAL_TERMS_H

#include "wal/wal.h"

/* As wal_save_snapshot(), with the borrowed `terms`, which may be empty. */
int wal_save_terms(struct wal *w, struct wal_snapshot snap, const struct raft_conf_state *conf,
                   struct bytes terms, struct errmsg *em);

/* Returns the terms in the data of a snapshot record, as a span of it; empty if it has none. */
struct bytes wal_terms_of(struct bytes record);

#endif
