/* What fits on the disk: measurement, the backlog of the store, and admission; see space.h. */
#include "alarm/alarm.h"
#include "base/assert.h"
#include "server/space_int.h"

enum {
    PAGE_BYTES = 4096,
    ROW_BYTES = 64,       /* a row's revision, metadata and node */
    TOMBSTONE_BYTES = 96, /* with a key of typical length */
    MARK_BYTES = 1 << 20  /* a mark takes further entries until it has this much */
};

#define MARGIN_BYTES        SPACE_MIB /* for branch pages, the free list and .snap files */
#define TOMBSTONE_BYTES_MAX (256 * SPACE_MIB)
#define UNKNOWN_FREE_BYTES  (INT64_MAX / 4)

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* A value takes whole pages, or shares one that may stay half empty. */
int64_t space__store_bytes(uint64_t bytes)
{
    return (int64_t)(bytes + bytes / 8 + ROW_BYTES) + least((int64_t)bytes, PAGE_BYTES);
}

bool space__in_cluster(struct server *s)
{
    struct membership *members = s->face.member.members(s);
    bool several = membership_count(members) > 1;
    membership_unref(members);
    return several;
}

/* --- the backlog ------------------------------------------------------------------------------ */

void space__backlog_add(struct space_backlog *b, raft_index index, uint64_t bytes)
{
    mutex_lock(&b->mutex);
    bool begins = b->count == 0 || b->marks[b->count - 1].bytes >= MARK_BYTES;
    if (begins && b->count < SPACE_MARKS_MAX) b->marks[b->count++].bytes = 0;
    b->marks[b->count - 1].index = index;
    b->marks[b->count - 1].bytes += bytes;
    atomic_fetch_add(&b->bytes, bytes);
    mutex_unlock(&b->mutex);
}

/* A mark whose entries were overwritten goes with the first later one that is committed. */
static void backlog_drop(struct space_backlog *b, raft_index index)
{
    mutex_lock(&b->mutex);
    size_t gone = b->count;
    while (gone > 0 && b->marks[gone - 1].index > index)
        gone--;
    for (size_t i = 0; i < gone; i++)
        atomic_fetch_sub(&b->bytes, b->marks[i].bytes);
    b->count -= gone;
    memmove(b->marks, b->marks + gone, b->count * sizeof *b->marks);
    mutex_unlock(&b->mutex);
}

void server__space_committed(struct server *s, raft_index index)
{
    if (index != 0) backlog_drop(&s->space.backlog, index);
    atomic_store(&s->space.store_short, false);
    if (atomic_exchange(&s->space.store_stalled, false))
        LOG(s->log, LOG_INFO, "the store has space to commit again");
}

/* --- measuring -------------------------------------------------------------------------------- */

static int64_t free_bytes(const struct server *s, const char *path)
{
    struct disk_space space;
    if (s->disk->space(s->disk->arg, path, &space) < 0) return UNKNOWN_FREE_BYTES;
    return space.free_bytes < UNKNOWN_FREE_BYTES ? (int64_t)space.free_bytes : UNKNOWN_FREE_BYTES;
}

/* Returns what the store may still grow by. Free pages may be scattered or still in use by a read,
 * so they count by half, and never for more than the ballast could make up for. */
static int64_t store_room(struct server *s, int64_t disk_free)
{
    const struct space *sp = &s->space;
    int64_t in_use = (int64_t)atomic_load(&s->store.db_in_use_bytes);
    int64_t reusable = ((int64_t)atomic_load(&s->store.db_bytes) - in_use) / 2;
    if (reusable < 0) reusable = 0; /* the two sizes are of different commits */
    /* Deleting keys is the way out, and first writes a tombstone for each. */
    int64_t tombstones =
        least((int64_t)mvcc_live_count(s->mvcc) * TOMBSTONE_BYTES, TOMBSTONE_BYTES_MAX);
    int64_t kept = SPACE_BALLAST_BYTES + MARGIN_BYTES + tombstones;
    return disk_free + (int64_t)atomic_load(&sp->ballast_bytes) +
           least(reusable, SPACE_BALLAST_BYTES / 2 + tombstones) - kept -
           (int64_t)atomic_load(&sp->backlog.bytes);
}

struct space_view space__measure(struct server *s)
{
    struct space *sp = &s->space;
    struct space_view v = {.store_free = free_bytes(s, s->dir.member)};
    v.wal_free = sp->same_disk ? v.store_free : free_bytes(s, s->dir.wal);
    int64_t store = store_room(s, v.store_free);
    int64_t wal = (int64_t)atomic_load(&sp->wal_room) - SPACE_WAL_FLOOR_BYTES;
    /* On one disk, what exceeds the WAL's allocation takes free space twice. */
    v.room = least(store, sp->same_disk ? (store + wal) / 2 : wal + v.wal_free);
    atomic_store(&sp->room, v.room);
    return v;
}

/* --- admission -------------------------------------------------------------------------------- */

enum rpc_space server__space_admit(void *server, uint64_t cost)
{
    struct server *s = server;
    struct space *sp = &s->space;
    ASSERT(cost > 0);
    if (atomic_load(&sp->wal_stalled)) return RPC_SPACE_OK; /* raft refuses it */
    if (atomic_load(&sp->alarm) && (atomic_load(&sp->frugal) || space__in_cluster(s)))
        return RPC_SPACE_ALARM;
    int64_t bytes = space__store_bytes(cost);
    int64_t total = atomic_fetch_add(&sp->admitted, bytes) + bytes;
    /* The last measurement may be older than the operator's cleanup. */
    if (total <= atomic_load(&sp->room) || total <= space__measure(s).room) return RPC_SPACE_OK;
    atomic_store(&sp->refused, true);
    return RPC_SPACE_LOW;
}

bool server__space_takes_snapshot(struct server *s, uint64_t bytes)
{
    if (store_room(s, free_bytes(s, s->dir.member)) > (int64_t)bytes + MARGIN_BYTES) return true;
    atomic_store(&s->space.refused, true);
    return false;
}

void server__space_alarms(struct server *s, const struct alarms *alarms)
{
    atomic_store(&s->space.alarm,
                 alarm_has(alarms, ALARM_NOSPACE) && !alarm_has(alarms, ALARM_CORRUPT));
}

const char *server__space_fault(const struct server *s)
{
    if (atomic_load(&s->space.wal_stalled)) return "no disk space to write the WAL";
    return atomic_load(&s->space.store_stalled) ? "no disk space to commit the store" : NULL;
}
