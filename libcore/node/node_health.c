/* The adapter between `node` and `health` (node/node_health.h): observations in, actions out. */
#include "node/node_health.h"

#include "auth/auth.h"
#include "base/endian.h"
#include "node/node_apply_int.h"
#include "node/node_raft_int.h"

int node__health_new(struct node_raft *n)
{
    const struct health_opts opts = {.id = n->opts.id,
                                     .election_ticks = n->opts.election_ticks,
                                     .tick_ns = n->opts.tick_ns,
                                     .timeout_ns = n->timeout_ns,
                                     .pre_vote = n->opts.pre_vote,
                                     .stand_in = n->opts.stand_in,
                                     .seed = n->opts.seed,
                                     .ids = &n->opts.ids->counter,
                                     .status = &n->opts.status->health,
                                     .alloc = n->alloc,
                                     .log = n->opts.log,
                                     .wal_path = n->opts.wal_path,
                                     .store_path = n->opts.store_path};
    return health_new(&opts, n->core, &n->health);
}

/* --- observations ----------------------------------------------------------------------------- */

/* The raft actor has written these fields of the status itself, so relaxed loads see them. */
void node__health_observe(struct node_raft *n)
{
    const struct node_status *s = n->opts.status;
    const struct health_observation seen = {
        .now_ns = n->now_ns,
        .real_ns = n->real_ns,
        .term = atomic_load_explicit(&s->term, memory_order_relaxed),
        .commit = atomic_load_explicit(&s->commit, memory_order_relaxed),
        .last = atomic_load_explicit(&s->last, memory_order_relaxed),
        .lead = n->lead_told,
        .leading = n->leading,
        .learner = atomic_load_explicit(&s->learner, memory_order_relaxed),
        .had_leader = n->had_leader,
        .leaving = n->leaving,
        .stopping = n->stopping};
    health_observe(n->health, &seen);
}

/* The empty store that stands in for a damaged one shows nothing about the member's data. */
void node__holding_publish(const struct node_apply *n)
{
    const struct auth *auth = apply_auth(n->core);
    struct health_holding h = {.revision = mvcc_revision(n->mvcc),
                               .keys = mvcc_live_count(n->mvcc)};
    h.written = health_is_written(h.revision, lease_count(n->leases) > 0,
                                  auth != NULL ? auth_revision(auth) : 0);
    if (h.written || !n->damage.found)
        health_holding_put(&n->opts.status->health.lineage.holding, h);
}

/* --- actions: each returns 0 or an error, for health_action_done() ---------------------------- */

static int send_timeout_now(struct node_raft *n, raft_id to)
{
    struct raft_status st;
    raft_status(n->core, &st);
    const struct raft_message m = {
        .type = RAFT_MSG_TIMEOUT_NOW, .from = st.id, .to = to, .term = st.hard_state.term};
    if (node__out_reserve(n, 1) < 0) return E_NOMEM;
    node__out(n, (struct node_raft_output){.kind = NODE_RAFT_SEND, .u.message = m});
    return 0;
}

static int probe(struct node_raft *n, uint64_t id)
{
    struct rcbuf *context = rcbuf_new(n->alloc, sizeof id);
    if (context == NULL) return E_NOMEM;
    endian_store_be64(context->data, id);
    const int rc = raft_read_index(n->core, context);
    rcbuf_unref(context);
    return rc;
}

static int change_members(struct node_raft *n, struct rcbuf *data)
{
    const struct raft_entry entry = {.type = RAFT_ENTRY_CONF_CHANGE, .data = data};
    return raft_propose(n->core, &entry, 1);
}

static int tell_apply(struct node_raft *n, enum node_to_apply_kind kind)
{
    if (node__out_reserve(n, 1) < 0) return E_NOMEM;
    node__out_note(n, (struct node_to_apply){.kind = kind});
    return 0;
}

static int refuse_reads(struct node_raft *n)
{
    if (node__out_reserve(n, n->read_count) < 0) return E_NOMEM;
    node__reads_fail_list(n, &n->round, E_STEPPED_ASIDE);
    node__reads_fail_list(n, &n->next_round, E_STEPPED_ASIDE);
    return 0;
}

static int refuse_moving_reads(struct node_raft *n)
{
    struct list moving;
    if (node__out_reserve(n, n->read_count) < 0) return E_NOMEM;
    list_init(&moving);
    node__take_moving(&n->round, &moving);
    node__take_moving(&n->next_round, &moving);
    node__reads_fail_list(n, &moving, E_STEPPED_ASIDE);
    return 0;
}

/* `reject` tells the receiver that the sender is a donor, and need not be the leader. */
static int send_store(struct node_raft *n, raft_id to)
{
    struct raft_status st;
    raft_status(n->core, &st);
    if (node__transfer_runs(n, to)) return E_AGAIN;
    if (node__out_reserve(n, 1) < 0) return E_NOMEM;
    struct raft_snapshot *snapshot = alloc_zero(n->alloc, sizeof *snapshot);
    if (snapshot == NULL) return E_NOMEM;
    snapshot->meta.index = st.applied;
    struct raft_message m = {.type = RAFT_MSG_SNAP,
                             .to = to,
                             .from = st.id,
                             .term = st.hard_state.term,
                             .reject = true,
                             .snapshot = snapshot};
    if (!node__donation_begins(n, to)) {
        raft_message_deinit(&m, n->alloc);
        return E_TOO_MANY_REQUESTS;
    }
    node__out(n, (struct node_raft_output){.kind = NODE_RAFT_SEND_SNAPSHOT, .u.message = m});
    return 0;
}

static int perform(struct node_raft *n, const struct health_action *a)
{
    switch (a->kind) {
    case HEALTH_DO_TRANSFER_LEADER: return raft_transfer_leader(n->core, a->member);
    case HEALTH_DO_STEP_DOWN: return raft_step_down(n->core, a->member);
    case HEALTH_DO_FORGET_LEADER: return raft_forget_leader(n->core);
    case HEALTH_DO_SEND_TIMEOUT_NOW: return send_timeout_now(n, a->member);
    case HEALTH_DO_PROBE: return probe(n, a->probe);
    case HEALTH_DO_CHANGE_MEMBERS: return change_members(n, a->entry);
    case HEALTH_DO_RAISE_NOSPACE: return tell_apply(n, NODE_NO_SPACE);
    case HEALTH_DO_REFUSE_READS: return refuse_reads(n);
    case HEALTH_DO_REFUSE_MOVING_READS: return refuse_moving_reads(n);
    case HEALTH_DO_RESUME_APPLY: return tell_apply(n, NODE_GO_ON);
    case HEALTH_DO_HALT_APPLY: return tell_apply(n, NODE_HALT);
    case HEALTH_DO_SEND_STORE: return send_store(n, a->member);
    }
    return E_INVAL;
}

void node__health_act(struct node_raft *n)
{
    const struct health_action *a = NULL;
    while ((a = health_next_action(n->health)) != NULL)
        health_action_done(n->health, perform(n, a));
}

/* --- ticks ------------------------------------------------------------------------------------ */

void node__health_tick(struct node_raft *n)
{
    node__health_observe(n);
    health_tick_condition(n->health);
    node__health_act(n);
    health_tick_yield(n->health);
    node__health_act(n);
    health_tick_lineage(n->health, atomic_load(&n->opts.status->applied));
    node__health_act(n);
}

void node__health_tick_repair(struct node_raft *n)
{
    health_tick_repair(n->health, node__transfer_arrives(n));
    node__health_act(n);
}

void node__health_tick_isolation(struct node_raft *n)
{
    health_tick_isolation(n->health, node__transfer_progresses(n));
    node__health_act(n);
}

/* --- a repair --------------------------------------------------------------------------------- */

void node__repair_begin(struct node_raft *n, const struct node_to_raft *note)
{
    const struct health_damage damage = {
        .index = note->index, .abandoned = note->abandoned, .unusable = note->unusable};
    health_repair_begin(n->health, damage);
    node__health_act(n);
}

void node__repair_end(struct node_raft *n)
{
    health_repair_end(n->health);
    node__health_act(n);
}

static bool skips_conf_change(const struct node_raft *n, raft_index store_index)
{
    struct raft_status st;
    raft_status(n->core, &st);
    for (raft_index i = st.applied + 1; i <= store_index; i++) {
        if (raft_entries(n->core, i, i + 1)->type != RAFT_ENTRY_NORMAL) return true;
    }
    return false;
}

/* A skipped change of members may have added a learner that was refused, which only applying the
 * entry would show. So the skipped entries go below the barrier, and are never sent. */
int node__repair_synced(struct node_raft *n, struct errmsg *em)
{
    const raft_index index = health_repair_index(n->health);
    int rc = raft_replace_conf(n->core, health_repair_conf(n->health), em);
    if (rc < 0) return rc;
    if (skips_conf_change(n, index)) n->barrier_index = n->shared_index = index;
    node__out_note(n, (struct node_to_apply){.kind = NODE_REPAIR, .index = index});
    return 0;
}

/* --- the driver's inputs ---------------------------------------------------------------------- */

enum health_past node_raft_past(const struct node_raft *n)
{
    return health_past(n->health);
}

bool node_raft_founds_alone(const struct node_raft *n)
{
    return health_founds_alone(n->health);
}

void node_raft_start_lineage(struct node_raft *n, const struct health_lineage_start *start)
{
    struct raft_status st;
    raft_status(n->core, &st);
    const struct node_term *t = node_terms_first_request(&n->terms, st.floor);
    struct health_first_request first = {.known = false};
    if (t != NULL) first = (struct health_first_request){true, t->request, t->request_crc};
    health_start_lineage(n->health, start, first);
    node__health_act(n);
}

void node_raft_diverged(struct node_raft *n, bool diverged)
{
    health_set_diverged(n->health, diverged);
    node__health_act(n);
}

void node_raft_disks(struct node_raft *n, const struct health_disks *disks)
{
    n->disk_full = disks->wal_stalled;
    health_observe_disks(n->health, disks);
    node__health_act(n);
}

void node_raft_compacted(struct node_raft *n, int64_t revision)
{
    health_observe_compacted(n->health, revision);
}

bool node_raft_next_marks(struct node_raft *n, struct health_marks *out)
{
    return health_next_marks(n->health, out);
}

void node_raft_marks_saved(struct node_raft *n, bool ok)
{
    health_marks_saved(n->health, ok);
}

raft_id node_raft_next_question(struct node_raft *n)
{
    return health_next_question(n->health);
}

void node_raft_answer(struct node_raft *n, raft_id from, enum health_answer answer)
{
    health_hear_answer(n->health, from, answer);
    node__health_act(n);
}

bool node_raft_next_report(struct node_raft *n, struct health_report *out)
{
    return health_next_report(n->health, atomic_load(&n->opts.status->applied), out);
}

void node_raft_report_sent(struct node_raft *n, raft_id to, enum health_report_outcome outcome)
{
    health_report_sent(n->health, to, outcome);
}

void node_raft_report(struct node_raft *n, const struct health_report *report)
{
    health_hear_report(n->health, report);
    node__health_act(n);
}

void node_raft_contact(struct node_raft *n, const struct health_contact *contact)
{
    health_hear_contact(n->health, contact);
    node__health_act(n);
}

void node_raft_rejoin_tick(struct node_raft *n, const struct health_rejoin_view *view)
{
    health_tick_rejoin(n->health, view);
    node__health_act(n);
}

struct health_rejoin_answer node_raft_rejoin(struct node_raft *n,
                                             const struct health_rejoin_view *view,
                                             const struct health_rejoin_question *q)
{
    const struct health_rejoin_answer answer = health_answer_rejoin(n->health, view, q);
    node__health_act(n);
    return answer;
}

bool node_admits(const struct node_status *status, const struct health_contact *contact)
{
    const struct health_role role = {.sole_voter = atomic_load(&status->sole_voter),
                                     .has_leader = atomic_load(&status->lead) != 0};
    return health_admits(&status->health, role, contact);
}
