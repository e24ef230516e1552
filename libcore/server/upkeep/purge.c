/* Removes old files. The .snap files beyond --max-snapshots go at the start and then every 30 s, as
 * upstream's do. WAL segments are large, and go after each snapshot instead (wal_thread.c); those
 * that stayed for a member that is away also go every 30 s, and at once when space gets short.
 *
 * A member that is short of space keeps one small segment, which can go within milliseconds of its
 * last record. So the segments that an archiver has not copied yet stay, as long as they take no
 * more than --max-wals ordinary ones would. */
#include "server/role.h"
#include "server/server_int.h"

#define PURGE_INTERVAL_NS UINT64_C(30000000000)
/* So long may an archiver take to restart. */
#define ARCHIVER_AWAY_NS UINT64_C(600000000000)
/* With less room than this, segments stay only for the time that a running archiver needs. */
#define ARCHIVER_ROOM_BYTES (32 * NODE_MIB)
#define ARCHIVER_GRACE_NS   UINT64_C(5000000000)

static raft_index wal_kept_from(const struct server *s)
{
    if (s->config->origin[CONFIG_max_wals] != CONFIG_FROM_DEFAULT) return 0;
    int64_t room = atomic_load(&s->space.frugal) ? 0 : atomic_load(&s->space.room);
    return node_wal_kept_from(&s->status, room);
}

/* Returns true if segments were kept that the archiver no longer needs, or may no longer have. */
static bool follow_archiver(struct server *s, uint64_t now_ns)
{
    struct archiver *a = &s->control.archiver;
    const uint64_t kept_for = atomic_load(&a->kept_for);
    uint64_t segment = 0;
    a->follows = pulse_wanted(&s->control.pulse, &segment);
    atomic_store(&s->status.archived, a->follows);
    if (a->follows) {
        a->position = segment + 1;
        a->seen_ns = now_ns;
    }
    if (kept_for == 0 || atomic_load(&s->space.room) >= ARCHIVER_ROOM_BYTES)
        a->harmless_ns = now_ns;
    const bool allowed = now_ns - a->seen_ns < ARCHIVER_AWAY_NS &&
                         now_ns - a->harmless_ns < ARCHIVER_GRACE_NS;
    atomic_store(&a->granted, allowed ? a->position : 0);
    return kept_for != 0 && kept_for != atomic_load(&a->granted);
}

void server__purge_wal(struct server *s)
{
    const struct storage storage = server__storage(s);
    const uint64_t granted = atomic_load(&s->control.archiver.granted);
    struct wal_keep keep = {.count = s->config->max_wals, .from = wal_kept_from(s)};
    if (granted != 0) {
        keep.seq = granted - 1;
        keep.seq_bytes_max = (uint64_t)keep.count * WAL_SEGMENT_BYTES;
    }
    if (keep.count > 0 && atomic_load(&s->space.frugal)) keep.count = 1;
    const int kept = storage_purge_wal(&storage, keep);
    atomic_store(&s->control.wal_kept, (kept & WAL_KEPT_BY_INDEX) != 0);
    atomic_store(&s->control.archiver.kept_for, (kept & WAL_KEPT_BY_SEQ) != 0 ? granted : 0);
}

static void purge(struct work *w)
{
    struct server *s = LIST_OBJECT(w, struct server, control.purge);
    const struct storage storage = server__storage(s);
    storage_purge_snaps(&storage, s->config->max_snapshots);
    if (atomic_load(&s->control.wal_kept) || atomic_load(&s->control.archiver.kept_for) != 0)
        server__purge_wal(s);
    atomic_store(&s->control.purging, false);
}

void server__purge_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    bool due = follow_archiver(s, now_ns) || now_ns >= s->control.purge_due_ns ||
               (atomic_load(&s->control.wal_kept) && wal_kept_from(s) == 0);
    if (!due || atomic_exchange(&s->control.purging, true)) return;
    s->control.purge_due_ns = now_ns + PURGE_INTERVAL_NS;
    s->control.purge.run = purge;
    workers_put(s->workers, &s->control.purge);
}
