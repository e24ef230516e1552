/* The raft half's part of a repair (node/node_repair.h), in the damaged member and in its donor. */
#include "node/node_raft_int.h"
#include "node/node_repair.h"

enum { DONOR_AWAITED_FOR = 3 /* election timeouts; every member reports within two */ };
enum { PAUSE_TIMEOUTS_MAX = 16 /* between two requests, in request timeouts */ };

static const char NO_DONOR_ADVICE[] =
    "start a healthy member of this release; if a majority serves without this one, replace it "
    "with `etcd-ctl member remove` and `member add`; if all are damaged, empty or "
    "outdated, " NODE_RESCUE_ADVICE;
static const char HALTED_ADVICE[] =
    "it has halted inside an entry; start any member that is down, or else " NODE_RESTART_ADVICE;

static bool is_damaged(const struct node_raft *n)
{
    return node_has_reason(n->condition.now, NODE_STORE_DAMAGED);
}

void node__repair_begin(struct node_raft *n, const struct node_to_raft *note)
{
    struct node__repair *r = &n->repair;
    /* A start reports the damage itself, so a store may be here before the apply half's note. */
    ASSERT(r->store_index == 0 || note->index <= r->store_index);
    if (!is_damaged(n)) *r = (struct node__repair){.since_ns = n->now_ns, .forced = r->forced};
    if (note->index > r->needed_index) r->needed_index = note->index;
    r->unusable |= note->unusable;
    if (note->abandoned && !r->abandoned) r->said_no_donor = false; /* the advice changes */
    r->abandoned |= note->abandoned;
    n->condition.now.goes_on = false;
    node__condition_set(n, NODE_STORE_DAMAGED, true);
}

void node__repair_end(struct node_raft *n)
{
    ASSERT(is_damaged(n));
    n->repair = (struct node__repair){.store_index = 0};
    n->condition.now.no_donor = n->condition.now.goes_on = n->opts.stand_in = false;
    atomic_store(&n->opts.status->stand_in, false);
    node__condition_set(n, NODE_STORE_DAMAGED, false);
}

/* --- asking ----------------------------------------------------------------------------------- */

/* Only a member that reports has the feature. One whose disk hangs would leave the request open. */
static bool can_donate(const struct node_raft *n, const struct node__reporter *r)
{
    const uint32_t hung = 1U << NODE_WAL_HUNG | 1U << NODE_STORE_HUNG;
    return r->heard.from != 0 && node__standing_of(n, r->id).sound &&
           (r->heard.reasons & hung) == 0;
}

/* Every other request goes to the leader, since only its store is of use to a log that lags. */
static raft_id choose_donor(const struct node_raft *n, uint32_t turn)
{
    const struct node__condition *c = &n->condition;
    raft_id able[2 * RAFT_MEMBERS_MAX];
    size_t count = 0;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (!can_donate(n, r)) continue;
        if (r->id == n->lead_told && turn % 2 == 0) return r->id;
        able[count++] = r->id;
    }
    return count == 0 ? 0 : able[(turn / 2) % count];
}

static bool donor_is_gone(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->id == n->repair.donor) return !can_donate(n, r);
    }
    return true;
}

/* A healthy member that lacks the entries may need a store itself. */
static bool has_current_donor(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (can_donate(n, r) && r->heard.commit >= n->repair.needed_index) return true;
    }
    return false;
}

static void judge_donors(struct node_raft *n)
{
    struct node__repair *r = &n->repair;
    n->condition.now.no_donor = false;
    if (has_current_donor(n)) return;
    if (n->now_ns - r->since_ns < DONOR_AWAITED_FOR * node__raft_election_ns(n)) return;
    n->condition.now.no_donor = !n->opts.stand_in;
    if (r->said_no_donor) return;
    r->said_no_donor = true;
    LOG(n->opts.log, LOG_ERROR, "no member can send a store for the repair",
        LOGF_STR("advice", r->abandoned ? HALTED_ADVICE : NO_DONOR_ADVICE),
        LOGF_STR("advice-code", r->abandoned ? "keep,start-peers,restart,rescue"
                                             : "keep,start-peers,replace,rescue"));
}

/* Returns true if waiting for a repair would stop the whole cluster for good. */
static bool waits_in_vain(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    size_t damaged = node__is_voter(n, n->opts.id);
    if (n->repair.forced) return true;
    if (has_current_donor(n)) return false;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct node_condition theirs = {.reasons = node__reasons_of(n, r->id)};
        damaged += r->voter && node_has_reason(theirs, NODE_STORE_DAMAGED);
    }
    return c->now.goes_on || 2 * damaged > raft_conf(n->core)->voter_count;
}

/* Returns true while the apply half may use the damaged store, so that no other is asked for. */
static bool go_on_tick(struct node_raft *n)
{
    struct node__repair *r = &n->repair;
    struct node_condition *now = &n->condition.now;
    const bool awaited = n->now_ns - r->since_ns >= DONOR_AWAITED_FOR * node__raft_election_ns(n);
    const bool wanted = (awaited || r->forced) && !r->unusable && waits_in_vain(n);
    if (wanted == now->goes_on || node__out_reserve(n, 1) < 0) return now->goes_on;
    node__out_note(n, (struct node_to_apply){.kind = wanted ? NODE_GO_ON : NODE_HALT});
    if (!wanted) return true; /* until NODE_DAMAGED */
    r->donor = 0;
    now->goes_on = true;
    node__condition_set(n, NODE_STORE_DAMAGED, true);
    LOG(n->opts.log, LOG_ERROR, "no member has an intact store; going on with the damaged one",
        LOGF_STR("advice", NODE_SOLE_DAMAGE_ADVICE),
        LOGF_STR("advice-code", NODE_SOLE_DAMAGE_CODE));
    return true;
}

/* A new term ends a transfer, and so does not wait for the pause. */
static void ask_tick(struct node_raft *n, const struct raft_status *st)
{
    struct node__repair *r = &n->repair;
    if (r->since_ns == 0) r->since_ns = n->now_ns;
    if (!list_empty(&n->transfers.arrivals) || n->transfers.installing != 0) return;
    if (r->store_index != 0 || n->disk_full || node__abstains(n) || go_on_tick(n)) return;
    judge_donors(n);
    const bool hands_over = n->leading && n->now_ns - r->since_ns < node__raft_election_ns(n);
    const bool due = n->now_ns >= r->ask_ns || r->term != st->hard_state.term || donor_is_gone(n);
    if (hands_over || !due) return;
    r->donor = choose_donor(n, r->turn);
    if (r->donor == 0) return;
    r->turn++;
    r->term = st->hard_state.term;
    r->serial = (uint64_t)n->real_ns;
    r->ask_ns = n->now_ns +
                n->timeout_ns * (r->turn < PAUSE_TIMEOUTS_MAX ? r->turn : PAUSE_TIMEOUTS_MAX);
    LOG(n->opts.log, LOG_INFO, "asking a member for its store",
        LOGF_HEX("remote-peer-id", r->donor), LOGF_UINT("lowest-index", r->needed_index));
}

/* --- donating --------------------------------------------------------------------------------- */

static void donate(struct node_raft *n, const struct raft_status *st, struct node__reporter *r)
{
    const struct node_report *asked = &r->heard;
    if (asked->from == 0 || asked->repair_serial == 0 || asked->repair_serial == r->served) return;
    if (st->applied < asked->repair_index || st->applied == 0) return;
    if (node__transfer_runs(n, r->id) || node__out_reserve(n, 1) < 0) return;
    struct raft_snapshot *snapshot = alloc_zero(n->alloc, sizeof *snapshot);
    if (snapshot == NULL) return;
    snapshot->meta.index = st->applied;
    struct raft_message m = {.type = RAFT_MSG_SNAP,
                             .to = r->id,
                             .from = st->id,
                             .term = st->hard_state.term,
                             .reject = true,
                             .snapshot = snapshot};
    r->served = asked->repair_serial;
    if (!node__donation_begins(n, r->id)) {
        raft_message_deinit(&m, n->alloc);
        return;
    }
    LOG(n->opts.log, LOG_INFO, "sending the store to a member whose own is damaged",
        LOGF_HEX("remote-peer-id", r->id));
    node__out(n, (struct node_raft_output){.kind = NODE_RAFT_SEND_SNAPSHOT, .u.message = m});
}

void node__repair_tick(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    struct raft_status st;
    raft_status(n->core, &st);
    n->repair.forced &= !raft_is_sole_voter(n->core);
    if (n->stopping || node__is_diverged(n)) return;
    if (is_damaged(n)) {
        ask_tick(n, &st);
        return;
    }
    for (struct node__reporter *r = c->others; r < c->others + c->other_count; r++)
        donate(n, &st, r);
}

/* --- accepting -------------------------------------------------------------------------------- */

bool node__repair_accepts(struct node_raft *n, const struct raft_snapshot_meta *meta)
{
    struct node__repair *r = &n->repair;
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(r->store_index == 0);
    if (!is_damaged(n) || n->condition.now.goes_on || meta->index < r->needed_index) return false;
    if (meta->index > st.hard_state.commit || meta->index < st.applied) return false;
    if (meta->term == 0 || raft_term_of(n->core, meta->index) != meta->term) return false;
    r->store_index = meta->index;
    r->conf = meta->conf;
    r->donor = 0;
    return true;
}

bool node__repair_needs_sync(struct node_raft *n)
{
    struct node__repair *r = &n->repair;
    if (r->store_index == 0 || r->syncing || n->stopping || raft_has_work(n->core)) return false;
    r->syncing = true;
    return true;
}

/* Whether a learner was refused is known only from applying the entry. */
static bool skips_conf_change(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    for (raft_index i = st.applied + 1; i <= n->repair.store_index; i++) {
        if (raft_entries(n->core, i, i + 1)->type != RAFT_ENTRY_NORMAL) return true;
    }
    return false;
}

int node__repair_synced(struct node_raft *n, struct errmsg *em)
{
    const struct node__repair *r = &n->repair;
    ASSERT(r->syncing);
    int rc = raft_replace_conf(n->core, &r->conf, em);
    if (rc < 0) return rc;
    if (skips_conf_change(n)) n->barrier_index = n->shared_index = r->store_index;
    node__out_note(n, (struct node_to_apply){.kind = NODE_REPAIR, .index = r->store_index});
    return 0;
}
