/* The scrubber repeatedly reads the whole store and all WAL segments, to find damage before a
 * client or a restart does. maintenance/scrub.h has the schedule. The position is saved in the file
 * member/scrub, so that a pass continues after a restart.
 *
 * Thread: the store's writer, between two commits. Any thread may read `struct scrub_status`. */
#ifndef SCRUB_SCRUB_H
#define SCRUB_SCRUB_H

#include <stdatomic.h>

#include "backend/scrub.h"
#include "env/clock.h"
#include "maintenance/scrub.h"
#include "snap/datadir.h"
#include "wal/wal.h"

struct scrub_status {
    _Atomic uint32_t progress; /* of the current pass; MAINTENANCE_SCRUB_WHOLE is 100 % */
    /* Unix times; 0: never. */
    _Atomic int64_t began_s, clean_s;
    atomic_bool wal_damaged; /* in the running pass or the last one */
};

/* All pointers are borrowed for the life of the scrubber. */
struct scrub_opts {
    int64_t interval_ns; /* 0: scrubbing is off */
    const struct datadir *dir;
    const struct wal_opts *wal; /* also the allocator, clock and log output */
    const struct disk *reads;   /* for the store and the WAL */
};

/* The next record of the WAL. */
struct scrub_wal_place {
    uint64_t seq, offset;
    uint32_t crc;
};

/* Lives in the caller's storage, and needs no deinit. */
struct scrub {
    struct scrub_status status;
    /* private */
    struct scrub_opts opts;
    struct maintenance_scrub schedule;
    struct backend_scrub_place store;
    struct scrub_wal_place wal;
    bool dirty; /* this pass has met damage or an error */
    bool wal_dirty;
};

/* Initializes `s`, and resumes in `store` at the position that member/scrub records. */
void scrub_init(struct scrub *s, const struct scrub_opts *opts, struct backend_lmdb *store);

/* Returns the monotonic time at which the next slice is due, or INT64_MAX. */
int64_t scrub_due_ns(const struct scrub *s);

/* Verifies the slice that is due. `synced` is an index up to which the WAL is known to be synced. A
 * slice that fails is read again later. Damage to the WAL is only logged, as are errors that do not
 * indicate damage.
 * Errors: E_CORRUPT the store is damaged or cannot be read. */
int scrub_step(struct scrub *s, struct backend_lmdb *store, raft_index synced, struct errmsg *em);

/* Verifies one slice of a store that was found damaged, regardless of the schedule. `first`
 * restarts at the beginning of the store. Returns 1 if slices remain, 0 if the whole store is
 * intact, and an error if the slice could not be verified. */
int scrub_recheck(struct scrub *s, struct backend_lmdb *store, bool first);

/* Saves the position in member/scrub. A failure only loses progress, and is ignored. */
void scrub_save(struct scrub *s);

#endif
