/* A copy of a WAL segment, which comes back after its purge, as with a second rsync. */
#ifndef TEST_SIM_STRAY_H
#define TEST_SIM_STRAY_H

#include "wal/wal_fs.h"

struct host;

struct stray {
    struct wal_path path;
    uint8_t *content; /* from malloc(); NULL: there is no copy */
    size_t len;
};

/* With the WAL open: may copy its last segment, which is still to grow. */
void stray_copy(struct host *h);
/* Before a start: puts the copy back if the segment is gone. */
void stray_return(struct host *h);

#endif
