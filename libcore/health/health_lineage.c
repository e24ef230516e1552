/* How a member gets its lineage, and how it treats members of another lineage.
 *
 * The members of one cluster must never end up with two lineages, since they would stop exchanging
 * raft messages. So a lineage comes only from inputs that are equal on all members, the restored
 * data and the log, or from another member. */
#include "base/crc32c.h"
#include "health/health_int.h"
#include "pb/raftpb.h"

/* How long a silent peer is remembered, in election timeouts. An empty member remembers a peer with
 * data for longer. Otherwise a restart of that peer would let the empty member take writes. */
enum { FORGET_AFTER = 5, FORGET_DATA_AFTER = 60 };

/* The lineage of a cluster whose beginning no member has seen, because other software ran it
 * then. */
static const struct health_lineage INHERITED = {HEALTH__INHERITED_ORIGIN, 1};

static bool is_whole(struct health_lineage lineage)
{
    return health_lineage_id(lineage) != 0;
}

static bool is_same(struct health_lineage a, struct health_lineage b)
{
    return a.origin == b.origin && a.branch == b.branch;
}

static size_t majority(const struct health *h)
{
    return raft_conf(h->raft)->voter_count / 2 + 1;
}

/* A damaged store must not give the origin, since only a part of its rows was loaded. */
static bool is_damaged(const struct health *h)
{
    return health_has_reason(h->condition.now, HEALTH_STORE_DAMAGED);
}

static void set_own(struct health *h, struct health_lineage own)
{
    h->lineage.own = own;
    atomic_store(&h->opts.status->lineage.origin, own.origin);
    atomic_store(&h->opts.status->lineage.branch, own.branch);
}

bool health__is_current(const struct health *h)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    bool member = raft_is_voter(h->raft, h->opts.id) || h->seen.learner;
    return member && st.lead != 0 && !h->condition.behind &&
           raft_term_of(h->raft, st.applied) == st.hard_state.term;
}

static struct health_holding own_holding(const struct health *h)
{
    return health_holding(&h->opts.status->lineage.holding);
}

static bool is_empty(struct health_holding holding)
{
    return holding.revision != 0 && !holding.written;
}

bool health__is_unwritten(const struct health *h)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    return st.applied == st.last && is_empty(own_holding(h));
}

/* --- the start -------------------------------------------------------------------------------- */

/* Only the entries that add the first members have term 1. No leader has that term. */
enum health_past health_past(const struct health *h)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    if (st.hard_state.commit == 0) return HEALTH_PAST_NONE;
    return raft_term_of(h->raft, st.hard_state.commit) == 1 ? HEALTH_PAST_BEGINNING
                                                            : HEALTH_PAST_RAN;
}

/* A request's ID holds the time at which its member started, so two foundings with the same data
 * still get different branches. */
static uint64_t branch_of(raft_index request, uint32_t crc)
{
    return request != 0 ? health__lineage_mix(request, crc) : 0;
}

/* A later start cannot derive the origin, and can use a saved one only if the log still shows the
 * branch. */
static struct health_lineage derived(const struct health *h,
                                     const struct health_lineage_start *start,
                                     struct health_first_request first)
{
    const uint64_t saved = first.known ? h->lineage.wanted.lineage.origin : 0;
    const uint64_t origin = start->origin != 0 ? start->origin : saved;
    if (origin == 0 || start->forced || is_damaged(h)) return (struct health_lineage){0, 0};
    return (struct health_lineage){origin, branch_of(first.index, first.crc)};
}

void health_start_lineage(struct health *h, const struct health_lineage_start *start,
                          struct health_first_request first)
{
    struct health_lineage own = start->marks.lineage;
    struct raft_status st;
    raft_status(h->raft, &st);
    h->lineage.start_commit = st.hard_state.commit;
    ASSERT(own.origin != 0 || own.branch == 0);
    ASSERT(start->origin == 0 || health_past(h) == HEALTH_PAST_BEGINNING);
    h->lineage.wanted = h->lineage.saved = start->marks;
    /* An operator has put the real store and WAL back, beside the marks of a mistaken founding. */
    if (start->marks.divergence == HEALTH_DIVERGED_REFOUNDED && start->had_others)
        own = h->lineage.wanted.lineage = (struct health_lineage){0, 0};
    if (!is_whole(own)) {
        const struct health_lineage found = derived(h, start, first);
        /* An empty founder saves none, since an operator may yet put the real store beside it. */
        if (start->origin == 0 || start->restored) h->lineage.wanted.lineage = found;
        own.origin = start->forced && !is_damaged(h) ? HEALTH__FORCED_ORIGIN : found.origin;
    }
    set_own(h, own);
    h->repair.forced = start->forced;
    health__founder_start(h, start);
    health__blank_start(h, start);
    health__restore_start(h, start);
    health__judge(h, start->marks.divergence);
}

/* --- getting a lineage ------------------------------------------------------------------------ */

static bool awaits_first_request(const struct health__lineage *l)
{
    return l->own.origin != 0 && !is_whole(l->wanted.lineage);
}

/* The first committed request gives the branch. */
void health_entries_committed(struct health *h, const struct raft_entry *entries, size_t count)
{
    struct health__lineage *l = &h->lineage;
    health__founder_committed(h, entries, count);
    for (size_t i = 0; i < count && awaits_first_request(l); i++) {
        const struct raft_entry *e = &entries[i];
        const struct bytes data = rcbuf_bytes(e->data);
        if (e->type != RAFT_ENTRY_NORMAL || data.len == 0) continue;
        l->wanted.lineage =
            (struct health_lineage){l->own.origin, branch_of(e->index, crc32c(data))};
    }
}

void health_entries_skipped(struct health *h)
{
    if (!awaits_first_request(&h->lineage)) return;
    h->lineage.wanted.lineage = (struct health_lineage){0, 0};
    set_own(h, h->lineage.wanted.lineage);
}

/* The member that has left may have been the last with a lineage, and a peer may be saving that
 * lineage now. So earlier reports of having no lineage must not count. */
void health__lineage_member_left(struct health *h)
{
    h->lineage.settled_ns = h->seen.now_ns + FORGET_AFTER * health__election_ns(h);
}

/* Returns the leader's lineage, or else the only lineage that the peers have. INHERITED requires a
 * report without a lineage from every member. A silent member, or one that awaits the first
 * request, may have another lineage. So may a member without reports, which may have kept its file
 * through a downgrade. */
static struct health_lineage lineage_of_cluster(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    const struct health_lineage none = {0, 0};
    struct health_lineage found = none;
    bool several = false;
    bool all_without = true;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct health__witness *w = &r->witness;
        const bool heard = w->heard_ns != 0;
        const bool without = heard && w->lineage.origin == 0;
        const bool has_one = heard && is_whole(w->lineage);
        if (r->id == h->seen.lead && !without && !w->lacks) return has_one ? w->lineage : none;
        all_without &= without && w->heard_ns >= h->lineage.settled_ns;
        several |= has_one && is_whole(found) && !is_same(found, w->lineage);
        if (has_one) found = w->lineage;
    }
    if (all_without) return INHERITED;
    return several ? none : found;
}

/* --- the marks on disk ------------------------------------------------------------------------ */

bool health_next_marks(struct health *h, struct health_marks *out)
{
    struct health__lineage *l = &h->lineage;
    bool saved = l->wanted.divergence == l->saved.divergence &&
                 l->wanted.founded_ms == l->saved.founded_ms &&
                 l->wanted.restored_ms == l->saved.restored_ms &&
                 is_same(l->wanted.lineage, l->saved.lineage);
    if (saved || l->save_open || h->seen.now_ns < l->save_ns) return false;
    l->save_open = true;
    *out = l->saving = l->wanted;
    return true;
}

/* The new lineage takes effect only once it is durable, so that a crash cannot change a branch for
 * which peers were refused. */
void health_marks_saved(struct health *h, bool ok)
{
    struct health__lineage *l = &h->lineage;
    ASSERT(l->save_open);
    l->save_open = false;
    if (!ok) {
        l->save_ns = h->seen.now_ns + FORGET_AFTER * health__election_ns(h);
        return;
    }
    l->saved = l->saving;
    if (!is_whole(l->saved.lineage) || is_whole(l->own)) return;
    set_own(h, l->saved.lineage);
    LOG(h->opts.log, LOG_INFO, "recorded the cluster's lineage",
        LOGF_HEX("history-id", health_lineage_id(l->own)));
}

/* --- other lineages -------------------------------------------------------------------------- */

/* Returns true if another voter has data: a voter of another lineage with `foreign`, or else a
 * voter of this member's lineage. */
static bool voter_has_data(const struct health *h, bool foreign)
{
    const struct health__condition *c = &h->condition;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct health__witness *w = &r->witness;
        if (r->voter && w->heard_ns != 0 && w->foreign == foreign && w->holding.written)
            return true;
    }
    return false;
}

/* A member that has yet to catch up is empty too, so the other voters of its lineage count as
 * well. */
static bool lineage_is_empty(const struct health *h)
{
    return is_empty(own_holding(h)) && !voter_has_data(h, false);
}

/* Returns true if an unapplied entry adds `id` as a founder. Until those entries are applied, the
 * other founders are unlisted too. */
static bool is_being_added(const struct health *h, const struct raft_status *st, raft_id id)
{
    for (raft_index i = st->applied + 1; raft_term_of(h->raft, i) == 1; i++) {
        const struct raft_entry *e = raft_entries(h->raft, i, i + 1);
        struct pb_conf_change cc;
        if (e == NULL || e->type != RAFT_ENTRY_CONF_CHANGE) continue;
        if (pb_conf_change_decode(rcbuf_bytes(e->data), &cc) == 0 && cc.node_id == id) return true;
    }
    return false;
}

/* Upstream's members report no data. A founder that runs upstream counts once it has answered that
 * this member has not run. */
static bool has_founder_with_data(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->voter && r->witness.holding.revision == 0 && health__is_cleared_by(h, r->id))
            return true;
    }
    return voter_has_data(h, false);
}

/* Returns true if this empty founder must wait because of an unlisted peer with data. All founders
 * may have lost their directories, and then none lists a member that was added later. That member's
 * log may be outdated, so the founders must not elect it either. A founder that is merely late soon
 * hears a leader, or another founder with data. */
static bool founds_beside(const struct health *h, const struct health_contact *unlisted)
{
    struct raft_status st;
    if (!unlisted->holding.written || !awaits_first_request(&h->lineage)) return false;
    raft_status(h->raft, &st);
    if (is_being_added(h, &st, unlisted->id) || raft_is_voter(h->raft, unlisted->id)) return false;
    return st.lead == 0 && !own_holding(h).written && !has_founder_with_data(h);
}

static enum health_cause sides_with(const struct health *h, const struct health_contact *other)
{
    if (other->id == 0 || other->other_cluster != 0) return HEALTH_NO_CAUSE;
    if (other->claims) return HEALTH_CLAIMED;
    if (lineage_is_empty(h) && other->holding.written) return HEALTH_OWN_IS_EMPTY;
    return own_holding(h).written && is_empty(other->holding) ? HEALTH_OTHER_IS_EMPTY
                                                              : HEALTH_TWO_LINEAGES;
}

static bool is_strange(const struct health *h, const struct health_contact *unlisted)
{
    return health_lineages_differ(h->lineage.own, unlisted->lineage) ||
           health__founder_heeds_calls(h) || founds_beside(h, unlisted);
}

static bool stays_strange(const struct health *h)
{
    if (h->lineage.stranger.other_cluster != 0) return health__founder_heeds_other_clusters(h);
    return health__is_alone(h) || is_strange(h, &h->lineage.stranger);
}

/* Marks the peers of other lineages. The peer with the highest revision represents them in the log
 * and in Status. */
static void mark_foreign(struct health *h)
{
    struct health__condition *c = &h->condition;
    struct health__lineage *l = &h->lineage;
    struct health_lineage_status *status = &h->opts.status->lineage;
    if (!stays_strange(h)) l->stranger = (struct health_contact){.id = 0};
    struct health_contact other = l->stranger;
    const size_t before = l->foreign_count;
    l->foreign_count = other.id != 0;
    for (struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        struct health__witness *w = &r->witness;
        w->foreign = w->heard_ns != 0 && health_lineages_differ(l->own, w->lineage);
        if (!w->foreign) continue;
        r->heard.from = 0;
        l->foreign_count++;
        if (w->holding.revision >= other.holding.revision)
            other =
                (struct health_contact){.id = r->id, .lineage = w->lineage, .holding = w->holding};
    }
    l->other = other;
    health_holding_put(&status->other_holding, other.holding);
    atomic_store(&status->foreign_peers, l->foreign_count);
    if (l->foreign_count > before) l->remind_ns = 0;
}

/* Notes a peer that is not among the members. Such a peer was added only to the other lineage,
 * which may be a cluster with a majority of its own. A leader is remembered in preference to its
 * followers. */
static void hear_stranger(struct health *h, const struct health_contact *contact)
{
    struct health__lineage *l = &h->lineage;
    const bool claims = health__founder_is_claimed(h, contact);
    if (!claims && (l->stranger.claims || !is_strange(h, contact))) return;
    if (contact->holding.written && l->verdict.mark == HEALTH_DIVERGED_EMPTY)
        l->stranger_ns = h->seen.now_ns;
    if (!claims && contact->holding.revision < l->stranger.holding.revision) return;
    l->stranger = *contact;
    l->stranger.claims = claims;
    l->stranger_ns = h->seen.now_ns;
}

/* Such a call proves less than one with this cluster's ID, and never replaces that. */
static void hear_other_cluster(struct health *h, const struct health_contact *contact)
{
    struct health__lineage *l = &h->lineage;
    if (!health__founder_heeds_other_clusters(h)) return;
    if (l->stranger.id != 0 && l->stranger.other_cluster == 0) return;
    l->stranger = *contact;
    l->stranger_ns = h->seen.now_ns;
}

bool health__is_foreign(const struct health *h, raft_id id)
{
    const struct health__condition *c = &h->condition;
    for (size_t i = 0; h->lineage.foreign_count > 0 && i < c->other_count; i++) {
        if (c->others[i].id == id) return c->others[i].witness.foreign;
    }
    return false;
}

/* Counts the other voters that are known to have `lineage`. */
static size_t voters_with(const struct health *h, struct health_lineage lineage)
{
    const struct health__condition *c = &h->condition;
    size_t count = 0;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct health__witness *w = &r->witness;
        count += r->voter && w->heard_ns != 0 && w->lineage.origin != 0 &&
                 !health_lineages_differ(lineage, w->lineage);
    }
    return count;
}

/* Returns true if a majority shares another lineage. A member that has had no leader since its
 * start serves no client yet, so it stops already when its own lineage cannot reach a quorum. */
static bool is_outvoted(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    size_t foreign = 0;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (!r->voter || !r->witness.foreign) continue;
        if (voters_with(h, r->witness.lineage) >= majority(h)) return true;
        foreign++;
    }
    return foreign > 0 && !h->seen.had_leader &&
           raft_conf(h->raft)->voter_count - foreign < majority(h);
}

/* Returns true if the leader is lost and all committed entries are applied. The peers may have
 * stopped first, and then the rest of the log is never committed. */
static bool is_stranded(const struct health *h)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    return h->seen.had_leader && st.lead == 0 && st.applied == st.hard_state.commit;
}

/* Returns true while a start replays the log. The replay may pass through earlier lists of members,
 * in which this member was a majority. */
static bool replays(const struct health *h)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    return st.applied < h->lineage.start_commit && !is_damaged(h);
}

void health__lineage_facts(const struct health *h, struct health_facts *f)
{
    const struct health__lineage *l = &h->lineage;
    const size_t others = l->own.origin != 0 ? voters_with(h, l->own) : 0;
    const bool in_majority = others + raft_is_voter(h->raft, h->opts.id) >= majority(h);
    f->unwritten = health__is_unwritten(h);
    f->stranded = is_stranded(h);
    f->has_lineage = l->own.origin != 0;
    f->sole_voter = raft_is_sole_voter(h->raft) && !replays(h);
    f->added_has_data = founds_beside(h, &l->stranger);
    f->in_majority = in_majority && !(f->mark == HEALTH_DIVERGED_LINEAGE && replays(h));
    f->outvoted = is_outvoted(h);
    f->beside_data = voter_has_data(h, true) && lineage_is_empty(h);
    /* Between two contacts, a leader may have shown that the unlisted peer is of this cluster. */
    const bool cleared = l->other.id == l->stranger.id && !stays_strange(h);
    f->sides = cleared ? HEALTH_NO_CAUSE : sides_with(h, &l->other);
}

void health_hear_contact(struct health *h, const struct health_contact *contact)
{
    struct health__reporter *r = health__reporter_of(h, contact->id);
    if (contact->other_cluster != 0) {
        hear_other_cluster(h, contact);
    } else if (r != NULL) {
        r->witness.lineage = contact->lineage;
        r->witness.holding = contact->holding;
        r->witness.heard_ns = h->seen.now_ns;
        r->witness.lacks = false;
        if (h->lineage.stranger.id == r->id) h->lineage.stranger = (struct health_contact){.id = 0};
    } else {
        hear_stranger(h, contact);
    }
    if (contact->other_cluster == 0) health__blank_contact(h, contact);
    mark_foreign(h);
    health__judge(h, h->lineage.verdict.mark); /* now, before a write changes the facts */
}

static bool is_forgotten(const struct health *h, int64_t heard_ns, bool foreign)
{
    const bool awaited = foreign && h->lineage.verdict.mark == HEALTH_DIVERGED_EMPTY;
    const int64_t timeouts = awaited ? FORGET_DATA_AFTER : FORGET_AFTER;
    return h->seen.now_ns - heard_ns > timeouts * health__election_ns(h);
}

int64_t health__stop_left_ns(const struct health *h)
{
    const struct health__condition *c = &h->condition;
    int64_t heard_ns = h->lineage.stranger.id != 0 ? h->lineage.stranger_ns : 0;
    struct health_facts lasting = {.mark = HEALTH_NOT_DIVERGED};
    health__blank_facts(h, &lasting);
    if (!health_permits(health_judge(&lasting), HEALTH_MAY_CAMPAIGN)) return 0;
    for (const struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->witness.foreign && r->witness.heard_ns > heard_ns) heard_ns = r->witness.heard_ns;
    }
    return heard_ns + FORGET_DATA_AFTER * health__election_ns(h) - h->seen.now_ns;
}

void health__lineage_tick(struct health *h)
{
    struct health__condition *c = &h->condition;
    struct health__lineage *l = &h->lineage;
    for (struct health__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (is_forgotten(h, r->witness.heard_ns, r->witness.foreign)) r->witness.heard_ns = 0;
    }
    if (is_forgotten(h, l->stranger_ns, true)) l->stranger = (struct health_contact){.id = 0};
    l->tentative_ticks = l->verdict.tentative ? l->tentative_ticks + 1 : 0;
    health__founder_tick(h);
    health__bootstrap_tick(h);
    health__restore_tick(h);
    if (is_damaged(h)) health_entries_skipped(h);
    mark_foreign(h);
    health__judge(h, l->verdict.mark);
    const bool needs_one = l->own.origin == 0 && !is_whole(l->wanted.lineage);
    if (needs_one && !health_is_diverged(h) && health__is_current(h))
        l->wanted.lineage = lineage_of_cluster(h);
}
