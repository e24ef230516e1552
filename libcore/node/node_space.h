/* What fits on a member's disks, and what it keeps in reserve (doc/decisions/store.md).
 *
 * The driver measures and holds the reserves; these functions decide. Pure; any thread. */
#ifndef NODE_NODE_SPACE_H
#define NODE_NODE_SPACE_H

#include <stdbool.h>
#include <stdint.h>

#include "health/condition.h"

#define NODE_MIB INT64_C(1048576)
/* The ballast at rest: enough for deletions and a compaction. Growth does not use it. */
#define NODE_BALLAST_BYTES (16 * NODE_MIB)
/* Of the ballast, what covers no backlog. */
#define NODE_UNCOVERED_BYTES (NODE_BALLAST_BYTES / 2)
/* Allocated in the WAL for votes, alarms, deletes and compactions. Growth does not use it. */
#define NODE_WAL_FLOOR_BYTES (2 * NODE_MIB)
/* A WAL segment of a frugal member. */
#define NODE_FRUGAL_SEGMENT_BYTES (4 * NODE_MIB)
/* The room at which a member stops being frugal. */
#define NODE_PLENTY_BYTES (512 * NODE_MIB)
/* Left free when the ballast is refilled. */
#define NODE_LEFT_FREE_BYTES (NODE_MIB / 2)

/* One measurement, in bytes. */
struct node_space_facts {
    bool same_disk;               /* of the WAL and the store */
    int64_t store_free, wal_free; /* as the file systems report it */
    int64_t ballast;
    int64_t wal_room;            /* allocated, and not written yet */
    int64_t store, store_in_use; /* the file, and its pages that are not free */
    int64_t backlog;             /* what entries in the WAL will still take in the store */
    int64_t key_count;
};

/* Returns what an entry with `bytes` of data may take in the store. */
int64_t node_space_entry_bytes(uint64_t bytes);

/* Returns what the store may still grow by, beside the reserves. */
int64_t node_space_store_room(const struct node_space_facts *f);

/* Returns how much can be written to both the WAL and the store. The disk is low if that is not
 * positive. */
int64_t node_space_room(const struct node_space_facts *f);

/* Returns true if the disk is so far from low that a disk of the same size, with the same data,
 * cannot be low. */
bool node_space_ample(const struct node_space_facts *f);

/* Returns true if a received snapshot of `bytes` fits beside the reserves. */
bool node_space_takes_snapshot(const struct node_space_facts *f, int64_t bytes);

/* Returns true if the WAL, which has had `written_bytes` in all, should allocate more. Unless the
 * member is `idle`, a write would wait for that. */
bool node_space_wal_grows(const struct node_space_facts *f, int64_t written_bytes, bool idle);

/* Returns true if a WAL segment of `segment_bytes` leaves the store room to grow. */
bool node_space_affords_segment(const struct node_space_facts *f, int64_t segment_bytes);

/* Returns whether the member is frugal from now on. `was_short`: it has been frugal until now, or
 * has refused something for lack of space. */
bool node_space_frugal(const struct node_space_facts *f, int64_t segment_bytes, bool was_short);

/* Returns true if a member starts frugal, and shortens its newest segment: the disk is so small or
 * full that the store lacks the space which that segment has allocated. */
bool node_space_cramped(const struct node_space_facts *f);

/* Returns the size to which a ballast below NODE_BALLAST_BYTES can be refilled. */
int64_t node_space_ballast_refill(const struct node_space_facts *f);

/* Returns true if the member has raised NOSPACE only for its disk, and now has enough `room` not to
 * raise the alarm again at once, or may step aside instead. */
bool node_disk_alarm_may_end(const struct health_status *status, int64_t room);

/* A request that grows the store, and the member that it has come to. */
struct node_growth {
    int64_t bytes; /* with all that was admitted before it and is not in the WAL yet */
    int64_t room;
    bool wal_stalled;
    bool consent; /* as in struct health_condition */
    bool alarm;   /* NOSPACE is active, and the member is frugal or not alone */
};

enum node_admission {
    NODE_ADMIT,
    NODE_ADMIT_RAISE, /* refuse it, and raise NOSPACE */
    NODE_ADMIT_ALARM  /* refuse it without an entry, which would take space in every WAL */
};

enum node_admission node_space_admit(const struct node_growth *g);

#endif
