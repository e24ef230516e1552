/* What a learner serves; see learner.h. */
#include "rpc/admit/learner.h"

/* Upstream's learner serves only the first three. A login is forwarded as any proposal is. */
bool rpc__learner_serves(const struct rpc_method *m)
{
    static void (*const HANDLERS[])(struct rpc_call *, struct bytes) = {
        rpc__kv_range,        rpc__status,      rpc__snapshot,
        rpc__kv_range_stream, rpc__watch,       rpc__auth_authenticate,
        rpc__defragment,      rpc__hash,        rpc__hash_kv,
        rpc__health_check,    rpc__health_list, rpc__health_watch};
    for (size_t i = 0; i < sizeof HANDLERS / sizeof *HANDLERS; i++) {
        if (m->handle == HANDLERS[i]) return true;
    }
    return false;
}

bool rpc__has_leader(const struct rpc_thread *t)
{
    const struct rpc_member *m = t->member;
    struct rpc_status s;
    m->status(m->arg, &s);
    if (s.leader == 0 || !s.is_learner) return s.leader != 0;
    /* A learner never campaigns, so raft does not forget a leader that has gone silent. */
    const struct health_isolation i = rpc__isolation(t);
    return (!i.starved || i.slow) && m->connected_ns(m->arg, s.leader) >= 0;
}
