/* Removes old files. The .snap files beyond --max-snapshots go at the start and then every 30 s, as
 * upstream's do. WAL segments are large, and go after each snapshot instead (wal_thread.c); those
 * that stayed for a member that is away also go every 30 s, and at once when space gets short. */
#include "server/role.h"
#include "server/server_int.h"

#define PURGE_INTERVAL_NS UINT64_C(30000000000)

static raft_index wal_kept_from(const struct server *s)
{
    if (s->config->origin[CONFIG_max_wals] != CONFIG_FROM_DEFAULT) return 0;
    int64_t room = atomic_load(&s->space.frugal) ? 0 : atomic_load(&s->space.room);
    return node_wal_kept_from(&s->status, room);
}

void server__purge_wal(struct server *s)
{
    const struct storage storage = server__storage(s);
    size_t keep = s->config->max_wals;
    if (keep > 0 && atomic_load(&s->space.frugal)) keep = 1;
    atomic_store(&s->control.wal_kept, storage_purge_wal(&storage, keep, wal_kept_from(s)));
}

static void purge(struct work *w)
{
    struct server *s = LIST_OBJECT(w, struct server, control.purge);
    const struct storage storage = server__storage(s);
    storage_purge_snaps(&storage, s->config->max_snapshots);
    if (atomic_load(&s->control.wal_kept)) server__purge_wal(s);
    atomic_store(&s->control.purging, false);
}

void server__purge_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    bool due = now_ns >= s->control.purge_due_ns ||
               (atomic_load(&s->control.wal_kept) && wal_kept_from(s) == 0);
    if (!due || atomic_exchange(&s->control.purging, true)) return;
    s->control.purge_due_ns = now_ns + PURGE_INTERVAL_NS;
    s->control.purge.run = purge;
    workers_put(s->workers, &s->control.purge);
}
