/* The decisions of a repair (health/repair.h), in the damaged member and in its donor.
 *
 * A member does not resume applying if it has restarted with damage that hides a key, or in the
 * middle of a change of members. It can identify a damaged row's key unless more than one byte is
 * wrong in the row's first record. It exits if the damage is in the rows that every commit
 * rewrites. */
#include "health/health_int.h"
#include "health/repair.h"

enum { DONOR_AWAITED_FOR = 3 /* election timeouts; every member reports within two */ };
enum { PAUSE_TIMEOUTS_MAX = 16 /* between two requests, in request timeouts */ };

static const char NO_DONOR_ADVICE[] =
    "start a healthy member of this release, or replace this member if a quorum serves without it; "
    "see \"A damaged WAL or store\" in recovery.md";
static const char HALTED_ADVICE[] =
    "it has halted inside an entry; start any member that is down, or else " HEALTH_RESTART_ADVICE;

static bool is_damaged(const struct health *h)
{
    return health_has_reason(h->condition.now, HEALTH_STORE_DAMAGED);
}

void health_repair_begin(struct health *h, struct health_damage damage)
{
    struct health__repair *r = &h->repair;
    /* A start reports the damage itself, so a store may be accepted before apply reports it. */
    ASSERT(r->store_index == 0 || damage.index <= r->store_index);
    if (!is_damaged(h))
        *r = (struct health__repair){.since_ns = h->seen.now_ns, .forced = r->forced};
    if (damage.index > r->needed_index) r->needed_index = damage.index;
    r->unusable |= damage.unusable;
    if (damage.abandoned && !r->abandoned) r->said_no_donor = false; /* the advice changes */
    r->abandoned |= damage.abandoned;
    h->condition.now.goes_on = false;
    health__condition_set(h, HEALTH_STORE_DAMAGED, true);
}

void health_repair_end(struct health *h)
{
    ASSERT(is_damaged(h));
    h->repair = (struct health__repair){.store_index = 0};
    h->condition.now.no_donor = h->condition.now.goes_on = h->opts.stand_in = false;
    atomic_store(&h->opts.status->stand_in, false);
    health__condition_set(h, HEALTH_STORE_DAMAGED, false);
}

/* --- asking ----------------------------------------------------------------------------------- */

/* Only a member that sends reports can send its store. A donor whose disk hangs would leave the
 * request open. */
static bool can_donate(const struct health *h, const struct health__reporter *r)
{
    const uint32_t hung = 1U << HEALTH_WAL_HUNG | 1U << HEALTH_STORE_HUNG;
    return r->heard.from != 0 && health_member_standing(h, r->id).sound &&
           (r->heard.reasons & hung) == 0;
}

/* Every second request goes to the leader, since a member whose log lags can use only the leader's
 * store. */
static raft_id choose_donor(const struct health *h, uint32_t turn)
{
    const struct health__condition *c = &h->condition;
    raft_id able[2 * RAFT_MEMBERS_MAX];
    size_t count = 0;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (!can_donate(h, r)) continue;
        if (r->id == h->seen.lead && turn % 2 == 0) return r->id;
        able[count++] = r->id;
    }
    return count == 0 ? 0 : able[(turn / 2) % count];
}

static bool donor_is_gone(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->id == h->repair.donor) return !can_donate(h, r);
    }
    return true;
}

/* Only a donor with the needed entries counts. A healthy member without them may need a store
 * itself. */
static bool has_current_donor(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (can_donate(h, r) && r->heard.commit >= h->repair.needed_index) return true;
    }
    return false;
}

static void judge_donors(struct health *h)
{
    struct health__repair *r = &h->repair;
    h->condition.now.no_donor = false;
    if (has_current_donor(h)) return;
    if (h->seen.now_ns - r->since_ns < DONOR_AWAITED_FOR * health__election_ns(h)) return;
    h->condition.now.no_donor = !h->opts.stand_in;
    if (r->said_no_donor) return;
    r->said_no_donor = true;
    LOG(h->opts.log, LOG_ERROR, "no member can send a store for the repair",
        LOGF_STR("advice", r->abandoned ? HALTED_ADVICE : NO_DONOR_ADVICE),
        LOGF_STR("advice-code", r->abandoned ? "keep,start-peers,restart,rescue"
                                             : "keep,start-peers,replace,rescue"));
}

/* Returns true if waiting for a repair would stop the whole cluster for good. */
static bool waits_in_vain(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    size_t damaged = raft_is_voter(h->raft, h->opts.id);
    if (h->repair.forced) return true;
    if (has_current_donor(h)) return false;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct health_condition theirs = {.reasons = health_reported_reasons(h, r->id)};
        damaged += r->voter && health_has_reason(theirs, HEALTH_STORE_DAMAGED);
    }
    return c->now.goes_on || 2 * damaged > raft_conf(h->raft)->voter_count;
}

/* Asks a donor for its store, if a request is due. A new term ends a transfer, so the next request
 * then does not wait for the pause. */
static void ask_donor(struct health *h)
{
    struct health__repair *r = &h->repair;
    struct raft_status st;
    raft_status(h->raft, &st);
    judge_donors(h);
    const bool hands_over = h->seen.leading &&
                            h->seen.now_ns - r->since_ns < health__election_ns(h);
    const bool due = h->seen.now_ns >= r->ask_ns || r->term != st.hard_state.term ||
                     donor_is_gone(h);
    if (hands_over || !due) return;
    r->donor = choose_donor(h, r->turn);
    if (r->donor == 0) return;
    r->turn++;
    r->term = st.hard_state.term;
    r->serial = (uint64_t)h->seen.real_ns;
    r->ask_ns = h->seen.now_ns +
                h->opts.timeout_ns * (r->turn < PAUSE_TIMEOUTS_MAX ? r->turn : PAUSE_TIMEOUTS_MAX);
    LOG(h->opts.log, LOG_INFO, "asking a member for its store",
        LOGF_HEX("remote-peer-id", r->donor), LOGF_UINT("lowest-index", r->needed_index));
}

static void apply_resumed(struct health *h, const struct health_action *a, int rc)
{
    ASSERT(a->kind == HEALTH_DO_RESUME_APPLY);
    if (rc < 0) {
        ask_donor(h);
        return;
    }
    h->repair.donor = 0;
    h->condition.now.goes_on = true;
    health__condition_set(h, HEALTH_STORE_DAMAGED, true);
    LOG(h->opts.log, LOG_ERROR, "no member has an intact store; going on with the damaged one",
        LOGF_STR("advice", HEALTH_SOLE_DAMAGE_ADVICE),
        LOGF_STR("advice-code", HEALTH_SOLE_DAMAGE_CODE));
}

/* No store is asked for while apply may use the damaged one. After HEALTH_DO_HALT_APPLY, that lasts
 * until health_repair_begin() confirms the halt. */
static void damaged_tick(struct health *h, bool receives_snapshot)
{
    struct health__repair *r = &h->repair;
    const bool goes_on = h->condition.now.goes_on;
    if (r->since_ns == 0) r->since_ns = h->seen.now_ns;
    if (receives_snapshot || r->store_index != 0) return;
    if (h->condition.disks.wal_stalled || health_abstains(h)) return;
    const bool awaited = h->seen.now_ns - r->since_ns >= DONOR_AWAITED_FOR * health__election_ns(h);
    const bool wanted = (awaited || r->forced) && !r->unusable && waits_in_vain(h);
    if (wanted && !goes_on)
        health__act(h, (struct health_action){.kind = HEALTH_DO_RESUME_APPLY}, apply_resumed);
    if (!wanted && goes_on)
        health__act(h, (struct health_action){.kind = HEALTH_DO_HALT_APPLY}, NULL);
    if (!wanted && !goes_on) ask_donor(h);
}

/* --- donating --------------------------------------------------------------------------------- */

/* E_AGAIN and E_NOMEM leave the request open for the next tick. After any other outcome, the
 * damaged member has to ask again. */
static void store_sent(struct health *h, const struct health_action *a, int rc)
{
    struct health__reporter *r = health__reporter_of(h, a->member);
    ASSERT(r != NULL);
    if (rc == E_AGAIN || rc == E_NOMEM) return;
    r->served = r->heard.repair_serial;
    if (rc < 0) return;
    LOG(h->opts.log, LOG_INFO, "sending the store to a member whose own is damaged",
        LOGF_HEX("remote-peer-id", r->id));
}

static void donate(struct health *h, const struct raft_status *st, const struct health__reporter *r)
{
    const struct health_report *asked = &r->heard;
    if (asked->from == 0 || asked->repair_serial == 0 || asked->repair_serial == r->served) return;
    if (st->applied < asked->repair_index || st->applied == 0) return;
    health__act(h, (struct health_action){.kind = HEALTH_DO_SEND_STORE, .member = r->id},
                store_sent);
}

void health_tick_repair(struct health *h, bool receives_snapshot)
{
    struct health__condition *c = &h->condition;
    struct raft_status st;
    raft_status(h->raft, &st);
    h->repair.forced &= !raft_is_sole_voter(h->raft);
    if (h->seen.stopping || health_is_diverged(h)) return;
    if (is_damaged(h)) {
        damaged_tick(h, receives_snapshot);
        return;
    }
    for (struct health__reporter *r = c->others; r < c->others + c->other_count; r++)
        donate(h, &st, r);
}

/* --- accepting -------------------------------------------------------------------------------- */

bool health_repair_accepts(struct health *h, const struct raft_snapshot_meta *meta)
{
    struct health__repair *r = &h->repair;
    struct raft_status st;
    raft_status(h->raft, &st);
    ASSERT(r->store_index == 0);
    if (!is_damaged(h) || h->condition.now.goes_on || meta->index < r->needed_index) return false;
    if (meta->index > st.hard_state.commit || meta->index < st.applied) return false;
    if (meta->term == 0 || raft_term_of(h->raft, meta->index) != meta->term) return false;
    r->store_index = meta->index;
    r->conf = meta->conf;
    r->donor = 0;
    return true;
}

bool health_repair_needs_sync(struct health *h)
{
    struct health__repair *r = &h->repair;
    if (r->store_index == 0 || r->syncing || h->seen.stopping || raft_has_work(h->raft))
        return false;
    r->syncing = true;
    return true;
}

raft_index health_repair_index(const struct health *h)
{
    return h->repair.store_index;
}

const struct raft_conf_state *health_repair_conf(const struct health *h)
{
    ASSERT(h->repair.syncing);
    return &h->repair.conf;
}
