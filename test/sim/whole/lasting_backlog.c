/* A lasting backlog: one client keeps the slowest member's apply queue full of entries that take
 * several slices each, so that hardly any slice ends between two entries. A compaction and the
 * local snapshots must finish all the same; the probe checks the expiry of its lease. */
#include <inttypes.h>

#include "overload.h"
#include "sim.h"

enum {
    KEYS = 64,
    COMPARES = 24, /* of an entry, each over all of the keys */
    BUDGET = 256,
    SLICE_US = 20 * WORLD_MS,
    ENTRIES = 5, /* that wait; they take less than the patience of the probe */
    REFILL_US = 50 * WORLD_MS,
    COMPACT_AFTER_US = WORLD_S
};

/* No other client writes keys with this prefix. */
#define PREFIX     "d"
#define PREFIX_END "e"

static void plan_backlog(struct plan *p, struct world *w)
{
    p->occasion = LASTING_AT_REST;
    p->founders = world_chance(w, 70) ? 1 : 3;
    p->budget = BUDGET;
    p->snapshot_count = 8 + world_below(w, 8);
    p->commit_interval_us = 100 * WORLD_MS;
    p->portion_rows = KEYS;
    p->writers = 0;
    p->compacts = false;
}

static void write_keys(struct client *c)
{
    uint8_t key[] = PREFIX "?";
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = client_binary(bytes_of(key, sizeof key - 1));
    for (key[1] = 0; key[1] < KEYS; key[1]++)
        call_propose(c, FIELD_PUT, client_encode(c, &put.base), NULL);
}

static void send_slow_entry(struct client *c)
{
    Etcdserverpb__Compare exists = ETCDSERVERPB__COMPARE__INIT;
    exists.key = client_binary(bytes_str(PREFIX));
    exists.range_end = client_binary(bytes_str(PREFIX_END));
    exists.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    Etcdserverpb__Compare *compares[COMPARES];
    for (size_t i = 0; i < COMPARES; i++)
        compares[i] = &exists;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = exists.key;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops = &op;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = &put;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.compare = compares;
    txn.n_compare = COMPARES;
    txn.success = &ops;
    txn.n_success = 1;
    call_propose(c, FIELD_TXN, client_encode(c, &txn.base), NULL);
}

static void compact_once(struct client *c)
{
    struct sim *s = c->sim;
    if (s->ref.now.compacted > 0 || s->world.now_us - s->lasting.phase_us < COMPACT_AFTER_US)
        return;
    Etcdserverpb__CompactionRequest q = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    q.revision = s->ref.now.revision;
    call_propose(c, FIELD_COMPACTION, client_encode(c, &q.base), NULL);
}

static void refill(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    struct client *c = overload_offender(s, sim_leader(s));
    raft_index slowest = s->ref.index;
    if (s->healing || c == NULL) return;
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        if (host_index(&s->hosts[id]) < slowest) slowest = host_index(&s->hosts[id]);
    }
    compact_once(c);
    for (raft_index index = s->ref.index; index < slowest + ENTRIES; index++)
        send_slow_entry(c);
    world_at(&s->world, REFILL_US, (struct world_event){.fn = refill, .arg = s});
}

static uint32_t begin_backlog(struct sim *s, struct host *victim)
{
    for (raft_id id = 1; id <= s->plan.founders; id++)
        s->hosts[id].delay_us[LANE_APPLY] = SLICE_US;
    write_keys(overload_offender(s, victim));
    refill(s, 0, NULL);
    return 0;
}

static void check_backlog(struct sim *s, bool settled)
{
    for (struct host *h = s->hosts + 1; settled && h <= s->hosts + s->plan.founders; h++) {
        s->counts[COUNT_BACKLOGS] += host_index(h) < s->ref.index;
        if (mvcc_compacted(h->p->mvcc) <= 0 || mvcc_compact_pending(h->p->tables->mvcc))
            world_fail(&s->world, "backlog: member %" PRIu64 " does not end a compaction", h->id);
        if (h->p->last_snapshot + s->plan.snapshot_count < s->lasting.due_index)
            world_fail(&s->world, "backlog: member %" PRIu64 " takes no snapshot", h->id);
    }
}

const struct lasting_kind lasting_backlog = {.name = "BEHIND A BACKLOG",
                                             .plan = plan_backlog,
                                             .begin = begin_backlog,
                                             .check = check_backlog};
