/* Shared by space.c, which decides what fits, and space_reserve.c, which holds the reserves. */
#ifndef SERVER_SPACE_INT_H
#define SERVER_SPACE_INT_H

#include "server/server_int.h"

#define SPACE_MIB INT64_C(1048576)
/* The ballast at rest: enough for deletions and a compaction. Growth does not use it. */
#define SPACE_BALLAST_BYTES (16 * SPACE_MIB)
/* Allocated in the WAL for votes, alarms, deletes and compactions; likewise. */
#define SPACE_WAL_FLOOR_BYTES (2 * SPACE_MIB)

struct space_view {
    int64_t store_free, wal_free; /* as the file systems report it */
    int64_t room;                 /* for growth; the member is low when it is not positive */
};

/* Asks the file systems and publishes `space.room`. Any thread. */
struct space_view space__measure(struct server *s);
/* Returns what an entry with `bytes` of data may take in the store. */
int64_t space__store_bytes(uint64_t bytes);
void space__backlog_add(struct space_backlog *b, raft_index index, uint64_t bytes);
bool space__in_cluster(struct server *s);

#endif
