/* The scrubber reads the whole store and the WAL's segments again and again, to find damage before
 * a client or a restart does. maintenance/scrub.h has its schedule. Its place is kept in the file
 * member/scrub, so that a pass continues after a restart.
 *
 * Thread: the store's writer, between two commits; `struct scrub_status` may be read by any. */
#ifndef SCRUB_SCRUB_H
#define SCRUB_SCRUB_H

#include <stdatomic.h>

#include "backend/scrub.h"
#include "env/clock.h"
#include "maintenance/scrub.h"
#include "snap/datadir.h"
#include "wal/wal.h"

struct scrub_status {
    _Atomic uint32_t progress; /* of MAINTENANCE_SCRUB_WHOLE */
    /* Unix times; 0: never. */
    _Atomic int64_t began_s, clean_s;
    atomic_bool wal_damaged; /* in the running pass or the last one */
};

/* All is borrowed for the life of the scrubber. */
struct scrub_opts {
    int64_t interval_ns; /* 0: it does nothing */
    const struct datadir *dir;
    const struct wal_opts *wal; /* also the allocator, clock and log output */
    const struct disk *reads;   /* for the store and the WAL */
};

/* The next record of the WAL. */
struct scrub_wal_place {
    uint64_t seq, offset;
    uint32_t crc;
};

/* In the caller's storage; it owns nothing. */
struct scrub {
    struct scrub_status status;
    /* private */
    struct scrub_opts opts;
    struct maintenance_scrub schedule;
    struct backend_scrub_place store;
    struct scrub_wal_place wal;
    bool dirty; /* this pass has met damage or an error */
    bool wal_dirty;
    int64_t save_ns; /* when the place is next written */
};

/* Continues in `store` where member/scrub says. */
void scrub_init(struct scrub *s, const struct scrub_opts *opts, struct backend_lmdb *store);

/* Returns the monotonic time at which the next slice is due, or INT64_MAX. */
int64_t scrub_due_ns(const struct scrub *s);

/* Verifies the slice that is due. `synced` is an index up to which the WAL is known to be synced.
 * A slice that fails is read again.
 * Damage to the WAL, and errors that say nothing about the data, are only logged.
 * Errors: E_CORRUPT the store is damaged or cannot be read. */
int scrub_step(struct scrub *s, struct backend_lmdb *store, raft_index synced, struct errmsg *em);

/* Verifies a slice of a store that was damaged, outside the schedule and from its beginning if
 * `first`. Returns 1 while there is more, and 0 if all of it is intact. Errors: it is not known to
 * be. */
int scrub_recheck(struct scrub *s, struct backend_lmdb *store, bool first);

/* Writes the place to member/scrub. A failure only costs progress, and is ignored. */
void scrub_save(struct scrub *s);

#endif
