/* The arithmetic of disk space; see node/node_space.h. */
#include "node/node_space.h"

#include "base/assert.h"

enum {
    PAGE_BYTES = 4096,
    ROW_BYTES = 64,      /* a row's revision, metadata and node */
    TOMBSTONE_BYTES = 96 /* with a key of typical length */
};

#define MARGIN_BYTES        NODE_MIB /* for branch pages, the free list and .snap files */
#define TOMBSTONE_BYTES_MAX (256 * NODE_MIB)
/* With less, a member whose disk has no space for a whole segment turns frugal. It can then still
 * make a frugal segment of the unused end of its only one, even after a large request, and so go on
 * in the space that it has. */
#define WAL_END_BYTES      (NODE_FRUGAL_SEGMENT_BYTES + NODE_WAL_FLOOR_BYTES + 3 * NODE_MIB / 2)
#define WAL_ROOM_BYTES_MIN (WAL_END_BYTES + NODE_MIB)
/* Members with the same data differ by a WAL segment that only some have prepared, and by what is
 * in flight. */
#define AMPLE_BYTES (80 * NODE_MIB)

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* A value takes whole pages, or shares one that may stay half empty. */
int64_t node_space_entry_bytes(uint64_t bytes)
{
    return (int64_t)(bytes + bytes / 8 + ROW_BYTES) + least((int64_t)bytes, PAGE_BYTES);
}

/* Free pages may be scattered or still in use by a read, so they count by half, and never for more
 * than the ballast could make up for. */
int64_t node_space_store_room(const struct node_space_facts *f)
{
    ASSERT(f->store_free >= 0);
    /* The two sizes may be of different commits. */
    int64_t reusable = f->store > f->store_in_use ? (f->store - f->store_in_use) / 2 : 0;
    /* Deleting keys is the way out, and first writes a tombstone for each. */
    int64_t tombstones = least(f->key_count * TOMBSTONE_BYTES, TOMBSTONE_BYTES_MAX);
    int64_t kept = NODE_BALLAST_BYTES + MARGIN_BYTES + tombstones;
    return f->store_free + f->ballast + least(reusable, NODE_BALLAST_BYTES / 2 + tombstones) -
           kept - f->backlog;
}

int64_t node_space_room(const struct node_space_facts *f)
{
    int64_t store = node_space_store_room(f);
    int64_t wal = f->wal_room - NODE_WAL_FLOOR_BYTES;
    /* On one disk, what exceeds the WAL's allocation takes free space twice. */
    return least(store, f->same_disk ? (store + wal) / 2 : wal + f->wal_free);
}

bool node_space_ample(const struct node_space_facts *f)
{
    return least(node_space_store_room(f), f->wal_room + f->wal_free) >= AMPLE_BYTES;
}

bool node_space_takes_snapshot(const struct node_space_facts *f, int64_t bytes)
{
    return node_space_store_room(f) > bytes + MARGIN_BYTES;
}

/* The WAL keeps as much ahead as the member holds. So a young member is small, a busy one has many
 * idle moments to grow in, and on a full disk the WAL can give way to a copy of the store. */
bool node_space_wal_grows(const struct node_space_facts *f, int64_t written_bytes, bool idle)
{
    ASSERT(written_bytes >= 0);
    return f->wal_room < WAL_ROOM_BYTES_MIN || (idle && f->wal_room < f->store + written_bytes);
}

bool node_space_affords_segment(const struct node_space_facts *f, int64_t segment_bytes)
{
    ASSERT(segment_bytes > 0);
    return f->wal_free >= segment_bytes + (f->same_disk ? NODE_UNCOVERED_BYTES : 0);
}

bool node_space_frugal(const struct node_space_facts *f, int64_t segment_bytes, bool was_short)
{
    int64_t room = node_space_room(f);
    bool wal_ends = f->wal_room < WAL_END_BYTES && !node_space_affords_segment(f, segment_bytes);
    return room < NODE_PLENTY_BYTES && (was_short || wal_ends || room <= 0);
}

bool node_space_cramped(const struct node_space_facts *f)
{
    return f->same_disk && f->wal_room > NODE_FRUGAL_SEGMENT_BYTES &&
           node_space_store_room(f) < NODE_FRUGAL_SEGMENT_BYTES;
}

int64_t node_space_ballast_refill(const struct node_space_facts *f)
{
    int64_t possible = f->ballast + f->store_free - f->backlog - NODE_LEFT_FREE_BYTES;
    return possible > f->ballast ? least(possible, NODE_BALLAST_BYTES) : f->ballast;
}

enum node_admission node_space_admit(const struct node_growth *g)
{
    ASSERT(g->bytes > 0);
    if (g->wal_stalled) return NODE_ADMIT; /* node_raft_propose() refuses it */
    if (g->alarm) return NODE_ADMIT_ALARM;
    return g->bytes <= g->room || g->consent ? NODE_ADMIT : NODE_ADMIT_RAISE;
}

bool node_disk_alarm_may_end(const struct health_status *status, int64_t room)
{
    const struct health_condition c = health_condition(status);
    const bool has_room = room >= NODE_BALLAST_BYTES && !health_has_reason(c, HEALTH_DISK_FULL);
    return atomic_load(&status->disk_alarm) && !c.refuses && (has_room || c.consent);
}
