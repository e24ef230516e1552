/* Which entries each member has synced, by index and term, and the durability rules 2 and 3. */
#include <inttypes.h>

#include "sim.h"

static uint64_t key_of(raft_index index, raft_term term)
{
    return index << 32 | term;
}

void durability_synced(struct host *h, const struct raft_entry *entries, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        uint64_t key = key_of(entries[i].index, entries[i].term);
        if (map_u64_get(&h->synced_entries, key) == NULL)
            (void)map_u64_put(&h->synced_entries, key, h);
    }
}

void durability_snapshot(struct host *h, raft_index index)
{
    if (index > h->synced_snapshot) h->synced_snapshot = index;
}

static bool has_synced(const struct host *h, raft_index index, raft_term term)
{
    return index <= h->synced_snapshot ||
           map_u64_get(&h->synced_entries, key_of(index, term)) != NULL;
}

/* The first entries are committed without a vote. A leader counts by the configuration that it has
 * applied, which may be the one before the model's. That is too little after a voter's removal. */
void durability_check_quorum(struct host *h, const struct raft_entry *e)
{
    struct sim *s = h->sim;
    uint32_t have = 0;
    if (e->term == 1) return;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (has_synced(&s->hosts[id], e->index, e->term)) have |= model_bit(id);
    }
    if (model_quorum(s->ref.now.conf, have)) return;
    const bool has_shrunk = (s->ref.previous_conf.voters & ~s->ref.now.conf.voters) != 0;
    if (!has_shrunk && model_quorum(s->ref.previous_conf, have)) return;
    world_fail(&s->world,
               "durability: member %" PRIu64 " applies entry %" PRIu64
               " before a quorum has synced it",
               h->id, e->index);
}

void durability_check_own(struct host *h, const char *act, raft_index index)
{
    struct sim *s = h->sim;
    if (s->world.failed || has_synced(h, index, s->check.slots[index].committed)) return;
    world_fail(&s->world, "durability: member %" PRIu64 " %s entry %" PRIu64 " before its sync%s",
               h->id, act, index, index <= h->synced ? ", above one of another term" : "");
}
