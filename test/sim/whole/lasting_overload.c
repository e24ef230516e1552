/* Lasting faults in which one client fills the quota or the memory, or leaves many leases to
 * expire. The rule `overload` holds that the other clients do not pay for it. */
#include <inttypes.h>

#include "apply/check.h"
#include "base/assert.h"
#include "overload.h"
#include "pb/unpack.h"
#include "sim.h"

enum {
    VALUE_BYTES = NODE_SMALL_BYTES + 1024,
    BURST_PUTS = 64,
    SMALL_BYTES = 4096,
    SMALL_PUTS = 24, /* they fit beside USED_BYTES */
    GREED_US = 2 * WORLD_S,
    RESERVE_BYTES = 1 << 20,
    MEMORY_BYTES = 1 << 20,
    USED_BYTES = 700 << 10, /* before the first put; the measurement never catches up */
    COPIES = 2,             /* of a put in flight */
    LEASES = 20,
    LEASES_PER_SCAN = 2, /* so upstream's pace takes 5 s */
    LEASE_TTL_S = 2,
    QUICK_EXPIRY_US = LEASE_TTL_S * WORLD_S + 3 * WORLD_S
};

/* No other client writes these keys. */
#define GREEDY_KEY "a9"
#define NEW_KEY    "a8"

static int64_t lasted_us(const struct sim *s)
{
    return s->world.now_us - s->lasting.phase_us;
}

struct client *overload_offender(struct sim *s, struct host *h)
{
    struct client *c = &s->clients[SIM_CLIENTS_MAX - 2]; /* no plan has so many */
    *c = (struct client){.sim = s, .user = AUTH_ROOT};
    return client_connect_to(c, h) ? c : NULL;
}

static void plan_at_rest(struct plan *p, struct world *w)
{
    p->occasion = LASTING_AT_REST;
    p->founders = 3;
}

/* --- large puts ------------------------------------------------------------------------------- */

static bool in_second_half(const struct host *h)
{
    return apply_store_bytes(node_apply_core(h->p->apply)) >=
           APPLY_QUOTA_BYTES_DEFAULT - RESERVE_BYTES / 2;
}

bool overload_put_in_vain(struct host *h, size_t bytes)
{
    static uint8_t value[MEMORY_BYTES / 2];
    struct client *c = overload_offender(h->sim, h);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    ASSERT(c != NULL && bytes <= sizeof value);
    put.key = client_binary(bytes_str(NEW_KEY));
    put.value = client_binary(bytes_of(value, bytes));
    put.lease = REF_LEASES_MAX - 1;
    call_propose(c, FIELD_PUT, client_encode(c, &put.base), NULL);
    return c->request_id != 0;
}

int overload_admit(struct host *h, struct bytes put, uint64_t *cost)
{
    struct sim *s = h->sim;
    struct process *p = h->p;
    ProtobufCMessage *message = NULL;
    struct arena arena;
    if (p->admit.opts.apply == NULL) return 0;
    arena_init(&arena, &h->region.alloc, MEMORY_BYTES);
    int rc = pb_unpack(&etcdserverpb__put_request__descriptor, put, &arena, &message, NULL);
    ASSERT(rc == 0);
    Etcdserverpb__RequestOp op = {.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT,
                                  .request_put = (Etcdserverpb__PutRequest *)message};
    Etcdserverpb__RequestOp *ops = &op;
    const Etcdserverpb__TxnRequest txn = {.n_success = 1, .success = &ops};
    const uint64_t bytes = apply_cost_put(op.request_put->key.len, op.request_put->value.len);
    rc = node_admit_write(&p->admit, &txn, bytes);
    arena_deinit(&arena);
    *cost = rc == 0 ? bytes : 0;
    p->flying_bytes += *cost;
    s->counts[COUNT_RESERVE_REFUSALS] += rc == E_QUOTA;
    s->counts[COUNT_MEMORY_REFUSALS] += rc == E_MEMORY_LIMIT;
    if (rc < 0 && bytes < VALUE_BYTES && !in_second_half(h))
        world_fail(&s->world, "overload: member %" PRIu64 " refuses a small put", h->id);
    if (p->admit.opts.memory_bytes > 0 && USED_BYTES + COPIES * p->flying_bytes > MEMORY_BYTES)
        world_fail(&s->world, "overload: member %" PRIu64 " exceeds its memory limit", h->id);
    return rc;
}

void overload_done(struct host *h, uint64_t cost)
{
    if (cost == 0) return;
    h->p->flying_bytes -= cost;
    node_admit_done(&h->p->admit, cost);
}

static void set_limits(struct host *h, uint64_t reserve_bytes, uint64_t memory_bytes)
{
    struct process *p = h->p;
    p->admit.opts = (struct node_admit_opts){.quota_bytes = APPLY_QUOTA_BYTES_DEFAULT,
                                             .reserve_bytes = reserve_bytes,
                                             .memory_bytes = memory_bytes,
                                             .apply = node_apply_core(p->apply),
                                             .mvcc = p->mvcc,
                                             .status = &p->status,
                                             .alloc = &h->region.alloc};
    atomic_store(&p->admit.memory_used, USED_BYTES);
}

/* Sends puts all at once, up to the first that is refused. */
static void send_burst(struct sim *s, bool settled)
{
    static const uint8_t value[VALUE_BYTES];
    struct client *c = lasted_us(s) < GREED_US ? overload_offender(s, sim_any_host(s)) : NULL;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = client_binary(bytes_str(GREEDY_KEY));
    put.value = client_binary(bytes_of(value, sizeof value));
    for (int i = 0; c != NULL && i < BURST_PUTS && (i == 0 || c->request_id != 0); i++)
        call_propose(c, FIELD_PUT, client_encode(c, &put.base), NULL);
}

static uint32_t limit_memory(struct sim *s, struct host *victim)
{
    for (raft_id id = 1; id <= s->plan.founders; id++)
        set_limits(&s->hosts[id], 0, MEMORY_BYTES);
    for (int i = 0; i < SMALL_PUTS; i++)
        (void)overload_put_in_vain(victim, SMALL_BYTES);
    return 0;
}

static void follow_small_puts(struct sim *s, bool settled)
{
    if (lasted_us(s) > GREED_US / 2) send_burst(s, settled);
}

const struct lasting_kind lasting_greedy_for_memory = {.name = "SHORT OF MEMORY",
                                                       .plan = plan_at_rest,
                                                       .begin = limit_memory,
                                                       .check = follow_small_puts};

/* When the large puts end, others have filled more than half of the reserve. In the end, the
 * keys of the offender are deleted. */
uint64_t overload_store_bytes(const struct sim *s)
{
    uint64_t bytes = APPLY_QUOTA_BYTES_DEFAULT - RESERVE_BYTES - 2 * (uint64_t)VALUE_BYTES;
    for (const struct ref_change *c = s->ref.changes + 1; c < s->ref.changes + s->ref.change_count;
         c++) {
        if (c->version > 0 && ref_key_in(c->key, bytes_str(GREEDY_KEY), BYTES_EMPTY))
            bytes += VALUE_BYTES;
    }
    const uint64_t filled = APPLY_QUOTA_BYTES_DEFAULT - RESERVE_BYTES * 3 / 8;
    if (lasted_us(s) >= 2 * GREED_US) return APPLY_QUOTA_BYTES_DEFAULT - 2 * RESERVE_BYTES;
    return lasted_us(s) < GREED_US || bytes > filled ? bytes : filled;
}

static void plan_reserve(struct plan *p, struct world *w)
{
    plan_at_rest(p, w);
    p->maintenance_us = WORLD_S;
    p->reserve_bytes = RESERVE_BYTES;
}

static uint32_t approach_reserve(struct sim *s, struct host *victim)
{
    for (struct host *h = s->hosts + 1; h <= s->hosts + s->plan.founders; h++) {
        set_limits(h, RESERVE_BYTES, 0);
        h->bloated = true;
        apply_set_store_bytes(node_apply_core(h->p->apply), store_bytes(h));
    }
    return 0;
}

static void check_reserve(struct sim *s, bool settled)
{
    send_burst(s, settled);
    if (s->ref.nospace_raised) world_fail(&s->world, "overload: large puts have raised NOSPACE");
    for (struct host *h = s->hosts + 1; h <= s->hosts + s->plan.founders; h++) {
        const bool within = node_admit_tick(&h->p->admit) != NODE_RESERVE_UNUSED;
        if (in_second_half(h) && overload_put_in_vain(h, 1))
            world_fail(&s->world, "overload: member %" PRIu64 " takes a new key too late", h->id);
        if (within && settled && store_bytes(h) >= APPLY_QUOTA_BYTES_DEFAULT - RESERVE_BYTES)
            world_fail(&s->world, "overload: member %" PRIu64 " stays in its reserve", h->id);
    }
}

const struct lasting_kind lasting_greedy_for_space = {.name = "NEAR ITS QUOTA",
                                                      .plan = plan_reserve,
                                                      .begin = approach_reserve,
                                                      .check = check_reserve};

/* --- leases ----------------------------------------------------------------------------------- */

static void plan_leases(struct plan *p, struct world *w)
{
    plan_at_rest(p, w);
    p->lessees = 0;
    p->expired_per_scan = LEASES_PER_SCAN;
    if (world_chance(w, 50)) p->strangers = model_bit(1 + world_below(w, p->founders));
}

static uint32_t abandon_leases(struct sim *s, struct host *victim)
{
    struct client *c = overload_offender(s, victim);
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    ASSERT(c != NULL && s->last_lease == 0);
    grant.ttl = LEASE_TTL_S;
    while (s->last_lease < LEASES) {
        grant.id = ++s->last_lease;
        call_propose(c, FIELD_LEASE_GRANT, client_encode(c, &grant.base), NULL);
    }
    return 0;
}

static void check_expiry(struct sim *s, bool settled)
{
    int expired = 0;
    for (int id = 1; id <= LEASES; id++)
        expired += s->ref.leases[id].revoked != 0;
    const bool early = lasted_us(s) < QUICK_EXPIRY_US;
    s->counts[COUNT_QUICK_EXPIRIES] += early && expired == LEASES;
    if (s->plan.strangers == 0 && !early && expired < LEASES)
        world_fail(&s->world, "overload: only %d of %d leases have expired", expired, LEASES);
    if (s->plan.strangers != 0 && early && expired == LEASES)
        world_fail(&s->world, "overload: leases expire too fast for upstream's members");
}

const struct lasting_kind lasting_abandoned_leases = {
    .name = "EXPIRING LEASES", .plan = plan_leases, .begin = abandon_leases, .check = check_expiry};
