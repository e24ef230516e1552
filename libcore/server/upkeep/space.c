/* Measuring the disks, the backlog of the store, and admission; see space.h. */
#include "alarm/alarm.h"
#include "base/assert.h"
#include "maintenance/reclaim.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/upkeep/store_format.h"
#include "snap/marker.h"

enum { MARK_BYTES = 1 << 20 }; /* a mark takes further entries until it has this much */

#define UNKNOWN_FREE_BYTES (INT64_MAX / 4)

static bool in_cluster(struct server *s)
{
    struct membership *members = s->face.member.members(s);
    bool several = membership_count(members) > 1;
    membership_unref(members);
    return several;
}

/* --- the backlog ------------------------------------------------------------------------------ */

void server__space_written(struct server *s, raft_index index, uint64_t bytes)
{
    ASSERT(server__has_role(ROLE_WAL));
    struct space_backlog *b = &s->space.backlog;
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
    ASSERT(server__has_role(ROLE_STORE));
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

struct node_space_facts server__space_measure(struct server *s)
{
    struct space *sp = &s->space;
    struct node_space_facts f = {.same_disk = sp->same_disk,
                                 .store_free = free_bytes(s, s->dir.member)};
    f.wal_free = sp->same_disk ? f.store_free : free_bytes(s, s->dir.wal);
    f.ballast = (int64_t)atomic_load(&sp->ballast_bytes);
    f.wal_room = (int64_t)atomic_load(&sp->wal_room);
    f.store = (int64_t)atomic_load(&s->store.db_bytes);
    f.store_in_use = (int64_t)atomic_load(&s->store.db_in_use_bytes);
    f.backlog = (int64_t)atomic_load(&sp->backlog.bytes);
    f.key_count = (int64_t)mvcc_live_count(s->mvcc);
    atomic_store(&sp->room, node_space_room(&f));
    atomic_store(&sp->store_room, node_space_store_room(&f));
    atomic_store(&sp->ample, node_space_ample(&f));
    return f;
}

static struct rpc_store_space measure_for_readers(void *server)
{
    struct server *s = server;
    const int64_t copy = maintenance_reclaim_needed_bytes((int64_t)server__store_copy_bytes(s));
    return (struct rpc_store_space){.file_bytes = (int64_t)atomic_load(&s->store.db_bytes),
                                    .in_use_bytes = (int64_t)atomic_load(&s->store.db_in_use_bytes),
                                    .quota_bytes = (int64_t)s->pressure.admit.opts.quota_bytes,
                                    .disk_room_bytes = atomic_load(&s->space.store_room),
                                    .copy_bytes = atomic_load(&s->counts.defragmenting) ? 0 : copy,
                                    .stalled = atomic_load(&s->space.store_stalled)};
}

struct rpc_readers *server__space_readers(struct server *s, uint64_t memory_bytes)
{
    struct rpc_readers *readers = &s->space.readers;
    rpc_readers_set_budgets(readers, memory_bytes);
    readers->dir = s->dir.snap;
    readers->measure = measure_for_readers;
    return readers;
}

/* --- admission -------------------------------------------------------------------------------- */

enum rpc_space server__space_admit(void *server, uint64_t cost)
{
    struct server *s = server;
    struct space *sp = &s->space;
    int64_t bytes = node_space_entry_bytes(cost);
    ASSERT(cost > 0);
    /* The WAL thread subtracts first, and only then raises a negative result to zero. */
    const int64_t admitted = atomic_load(&sp->admitted);
    struct node_growth g = {.bytes = (admitted > 0 ? admitted : 0) + bytes,
                            .room = atomic_load(&sp->room),
                            .wal_stalled = atomic_load(&sp->wal_stalled),
                            .consent = health_condition(&s->status.health).consent,
                            .alarm = atomic_load(&sp->alarm) &&
                                     (atomic_load(&sp->frugal) || in_cluster(s))};
    if (node_space_admit(&g) == NODE_ADMIT_RAISE) {
        /* The last measurement may be older than the operator's cleanup. */
        const struct node_space_facts f = server__space_measure(s);
        g.room = node_space_room(&f);
    }
    switch (node_space_admit(&g)) {
    case NODE_ADMIT: atomic_fetch_add(&sp->admitted, bytes); break;
    case NODE_ADMIT_RAISE: atomic_store(&sp->refused, true); return RPC_SPACE_LOW;
    case NODE_ADMIT_ALARM: return RPC_SPACE_ALARM;
    }
    return RPC_SPACE_OK;
}

bool server__space_takes_snapshot(struct server *s, uint64_t bytes)
{
    const struct node_space_facts f = server__space_measure(s);
    if (node_space_takes_snapshot(&f, (int64_t)bytes)) return true;
    atomic_store(&s->space.refused, true);
    return false;
}

void server__space_alarms(struct server *s, const struct alarms *alarms)
{
    atomic_store(&s->space.alarm,
                 alarm_has(alarms, ALARM_NOSPACE) && !alarm_has(alarms, ALARM_CORRUPT));
}

/* A change whose sync has failed is visible all the same. */
static void record_cause(struct server *s, enum snap_marker m, bool for_disk, bool *recorded)
{
    if (for_disk == *recorded) return;
    int rc = for_disk ? snap_marker_write(s->disk, s->dir.member, m, BYTES_EMPTY, NULL)
                      : snap_marker_remove(s->disk, s->dir.member, m, NULL);
    *recorded = rc == 0 ? for_disk : snap_marker_exists(s->disk, s->dir.member, m);
}

void server__space_record_alarm(struct server *s)
{
    ASSERT(server__has_role(ROLE_STORE));
    record_cause(s, SNAP_MARKER_DISK_ALARM, atomic_load(&s->status.health.disk_alarm),
                 &s->space.alarm_recorded);
    record_cause(s, SNAP_MARKER_OTHERS_DISK_ALARMS, atomic_load(&s->status.others_disk_alarms),
                 &s->space.others_recorded);
}
