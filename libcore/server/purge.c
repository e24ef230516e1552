/* Removes the .snap files beyond --max-snapshots at the start and then every 30 s, as upstream
 * does. WAL segments are large, and are removed after each snapshot instead (wal_thread.c). */
#include "server/server_int.h"

#define PURGE_INTERVAL_NS UINT64_C(30000000000)

static void purge(struct work *w)
{
    struct server *s = LIST_OBJECT(w, struct server, control.purge);
    const struct storage storage = server__storage(s);
    storage_purge(&storage, s->config->max_snapshots, 0);
    atomic_store(&s->control.purging, false);
}

void server__purge_tick(struct server *s)
{
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    if (now_ns < s->control.purge_due_ns || atomic_exchange(&s->control.purging, true)) return;
    s->control.purge_due_ns = now_ns + PURGE_INTERVAL_NS;
    s->control.purge.run = purge;
    workers_put(s->workers, &s->control.purge);
}
