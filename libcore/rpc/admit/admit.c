/* Decides what a member may answer. Its state follows from its condition, from whether it has
 * caught up since its start, and from its removal or stop. admits() is the table of the methods
 * that each state answers. The state is computed for each call, so no change can be missed. */
#include "rpc/admit/admit.h"
#include "health/lineage.h"

#include "base/assert.h"
#include "rpc/rpc_int.h"

bool rpc_is_catching_up(const struct rpc_member *m)
{
    return m->published != NULL && !atomic_load(m->published);
}

bool rpc_is_removed(const struct rpc_member *m)
{
    return m->removed != NULL && atomic_load(m->removed);
}

/* The condition changes only after the WAL has waited for a while, since that fails the writes in
 * flight. New writes must not join them meanwhile, if they can go elsewhere. */
static bool is_about_to_freeze(const struct rpc_thread *t, struct health_condition c)
{
    return c.consent && health_has_reason(c, HEALTH_DISK_FULL) && t->member->wal_waits != NULL &&
           atomic_load(t->member->wal_waits) && rpc__isolation(t).led_elsewhere;
}

static enum rpc_state state_of(struct health_condition c)
{
    const bool diverged = health_has_reason(c, HEALTH_DIVERGED);
    if (c.blocked || (diverged && health_has_reason(c, HEALTH_STORE_DAMAGED))) return RPC_CLOSED;
    if (diverged) return RPC_DIVERGED;
    if (health_is_closed(c)) return c.no_donor ? RPC_INTACT_KEYS : RPC_CLOSED;
    return c.refuses ? RPC_FROZEN : RPC_SERVING;
}

/* A member that has stopped at its start applies nothing new, so its own users guard its own data.
 * Once that stop ends, it applies what was written since, and must first catch up. */
static enum rpc_state state_of_data(const struct rpc_thread *t)
{
    const struct node_status *node = t->member->node;
    if (node == NULL) return RPC_SERVING;
    struct health_condition c = health_condition(&node->health);
    c.refuses |= is_about_to_freeze(t, c);
    if (atomic_load(&node->health.stand_in)) return RPC_UNKNOWING;
    if (!rpc_is_catching_up(t->member)) return state_of(c);
    if (health_has_reason(c, HEALTH_STORE_DAMAGED))
        return c.goes_on ? RPC_INTACT_KEYS : state_of(c);
    if (!health_holding(&node->health.lineage.holding).written) return RPC_EMPTY;
    const bool stopped = health_has_reason(c, HEALTH_DIVERGED) ||
                         health_has_reason(c, HEALTH_FILES_GONE);
    return stopped ? state_of(c) : RPC_UNKNOWING;
}

enum rpc_state rpc_state(const struct rpc_thread *t)
{
    const enum rpc_state state = state_of_data(t);
    if (state < RPC_REMOVED && rpc_is_removed(t->member)) return RPC_REMOVED;
    return state == RPC_SERVING && t->failover.stopping ? RPC_STOPPING : state;
}

static bool tells_state(const struct rpc_method *m)
{
    return m->handle == rpc__status || m->handle == rpc__health_check ||
           m->handle == rpc__health_list || m->handle == rpc__health_watch;
}

bool rpc__reads_keys(const struct rpc_method *m)
{
    return m->handle == rpc__kv_range || m->handle == rpc__kv_range_stream ||
           m->handle == rpc__kv_txn;
}

static bool compares(const struct rpc_method *m)
{
    return m->handle == rpc__hash || m->handle == rpc__hash_kv || m->handle == rpc__member_list;
}

bool rpc__asks_leader(const struct rpc_method *m)
{
    return m->handle == rpc__lease_keep_alive || m->handle == rpc__lease_time_to_live;
}

static bool admits(enum rpc_state state, const struct rpc_method *m)
{
    switch (state) {
    case RPC_SERVING: return true;
    case RPC_STOPPING:
    case RPC_FROZEN: return m->handle != rpc__watch;
    case RPC_REMOVED: return m->handle != rpc__watch && !rpc__asks_leader(m);
    case RPC_INTACT_KEYS: return tells_state(m) || rpc__reads_keys(m);
    case RPC_DIVERGED: return tells_state(m) || compares(m);
    case RPC_CLOSED:
    case RPC_EMPTY:
    case RPC_UNKNOWING: break;
    }
    return tells_state(m);
}

int rpc_admit(enum rpc_state state, size_t method)
{
    ASSERT(method < rpc__method_count);
    if (admits(state, &rpc__methods[method])) return 0;
    return state == RPC_STOPPING ? E_STOPPED : E_STEPPED_ASIDE;
}
