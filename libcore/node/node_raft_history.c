/* How a member gets its history, and what it does about members with another one.
 *
 * Members of one cluster must never end up with two histories. So a history comes only from what
 * all of them see alike, the restored data and the log, or from another member. */
#include "base/crc32c.h"
#include "node/node_raft_int.h"

/* In election timeouts. An empty member waits longer, or else a restart of the peer that has the
 * data would let it take writes. */
enum { FORGET_AFTER = 5, FORGET_DATA_AFTER = 60 };

/* Of a cluster in which no member saw the beginning, because other software ran it then. */
static const struct node_history INHERITED = {NODE__INHERITED_ORIGIN, 1};

static bool is_whole(struct node_history h)
{
    return node_history_id(h) != 0;
}

static bool is_same(struct node_history a, struct node_history b)
{
    return a.origin == b.origin && a.branch == b.branch;
}

static size_t majority(const struct node_raft *n)
{
    return raft_conf(n->core)->voter_count / 2 + 1;
}

/* What could be loaded of a damaged store is not the cluster's origin. */
static bool is_damaged(const struct node_raft *n)
{
    return node_has_reason(n->condition.now, NODE_STORE_DAMAGED);
}

static void set_own(struct node_raft *n, struct node_history own)
{
    n->history.own = own;
    atomic_store(&n->opts.status->history.origin, own.origin);
    atomic_store(&n->opts.status->history.branch, own.branch);
}

bool node__is_current(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    bool member = node__is_voter(n, n->opts.id) || atomic_load(&n->opts.status->learner);
    return member && st.lead != 0 && !n->condition.behind &&
           raft_term_of(n->core, st.applied) == st.hard_state.term;
}

static struct node_holding own_holding(const struct node_raft *n)
{
    return node_holding(&n->opts.status->history.holding);
}

static bool is_empty(struct node_holding h)
{
    return h.revision != 0 && !h.written;
}

bool node__is_unwritten(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    return st.applied == st.last && is_empty(own_holding(n));
}

/* --- the start -------------------------------------------------------------------------------- */

/* Only the entries that add the first members have term 1; no leader has. */
enum node_past node_raft_past(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    if (st.hard_state.commit == 0) return NODE_PAST_NONE;
    return raft_term_of(n->core, st.hard_state.commit) == 1 ? NODE_PAST_BEGINNING : NODE_PAST_RAN;
}

void node_raft_start_history(struct node_raft *n, const struct node_history_start *start)
{
    struct node_history own = start->marks.history;
    struct raft_status st;
    raft_status(n->core, &st);
    n->history.start_commit = st.hard_state.commit;
    ASSERT(is_whole(own) || own.origin == 0);
    ASSERT(start->origin == 0 || node_raft_past(n) == NODE_PAST_BEGINNING);
    n->history.wanted = n->history.saved = start->marks;
    /* The store and the WAL were put back beside the marks of a mistaken founding. */
    if (start->marks.divergence == NODE_DIVERGED_REFOUNDED && start->had_others)
        own = n->history.wanted.history = (struct node_history){0, 0};
    if (!is_whole(own) && !is_damaged(n))
        own.origin = start->forced ? NODE__FORCED_ORIGIN : start->origin;
    set_own(n, own);
    n->repair.forced = start->forced;
    node__founder_start(n, start);
    node__blank_start(n, start);
    node__judge(n, start->marks.divergence);
}

/* --- getting a history ------------------------------------------------------------------------ */

static bool awaits_first_request(const struct node__history *h)
{
    return h->own.origin != 0 && !is_whole(h->wanted.history);
}

/* A request's ID holds the time at which its member started, so no two beginnings are alike. */
void node__history_committed(struct node_raft *n, const struct raft_entry *entries, size_t count)
{
    struct node__history *h = &n->history;
    node__founder_committed(n, entries, count);
    for (size_t i = 0; i < count && awaits_first_request(h); i++) {
        const struct raft_entry *e = &entries[i];
        const struct bytes data = rcbuf_bytes(e->data);
        if (e->type != RAFT_ENTRY_NORMAL || data.len == 0) continue;
        h->wanted.history = (struct node_history){
            .origin = h->own.origin, .branch = node__history_mix(e->index, crc32c(data))};
    }
}

void node__history_skipped(struct node_raft *n)
{
    if (awaits_first_request(&n->history)) set_own(n, (struct node_history){0, 0});
}

/* It may have been the last with a history, which another member is just recording. */
void node__history_member_left(struct node_raft *n)
{
    n->history.settled_ns = n->now_ns + FORGET_AFTER * node__raft_election_ns(n);
}

/* Returns the leader's history, or else the only one that the others have. INHERITED takes the word
 * of every member: one that is silent, or awaits the first request, may have another, and one that
 * lacks the feature may have kept the file through a rollback. */
static struct node_history history_of_cluster(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    const struct node_history none = {0, 0};
    struct node_history found = none;
    bool several = false;
    bool all_without = true;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct node__witness *w = &r->witness;
        const bool heard = w->heard_ns != 0;
        const bool without = heard && w->history.origin == 0;
        const bool has_one = heard && is_whole(w->history);
        if (r->id == n->lead_told && !without && !w->lacks) return has_one ? w->history : none;
        all_without &= without && w->heard_ns >= n->history.settled_ns;
        several |= has_one && is_whole(found) && !is_same(found, w->history);
        if (has_one) found = w->history;
    }
    if (all_without) return INHERITED;
    return several ? none : found;
}

/* --- the marks on disk ------------------------------------------------------------------------ */

bool node_raft_next_marks(struct node_raft *n, struct node_marks *out)
{
    struct node__history *h = &n->history;
    bool saved = h->wanted.divergence == h->saved.divergence &&
                 h->wanted.founded_ms == h->saved.founded_ms &&
                 is_same(h->wanted.history, h->saved.history);
    if (saved || h->save_open || n->now_ns < h->save_ns) return false;
    h->save_open = true;
    *out = h->saving = h->wanted;
    return true;
}

/* No member hears of a new branch that a crash could take back. */
void node_raft_marks_saved(struct node_raft *n, bool ok)
{
    struct node__history *h = &n->history;
    ASSERT(h->save_open);
    h->save_open = false;
    if (!ok) {
        h->save_ns = n->now_ns + FORGET_AFTER * node__raft_election_ns(n);
        return;
    }
    h->saved = h->saving;
    if (!is_whole(h->saved.history) || is_whole(h->own)) return;
    set_own(n, h->saved.history);
    LOG(n->opts.log, LOG_INFO, "recorded the cluster's history",
        LOGF_HEX("history-id", node_history_id(h->own)));
}

/* --- other histories -------------------------------------------------------------------------- */

/* Returns true if a voter has data: one of another history, or else one of this member's. */
static bool voter_has_data(const struct node_raft *n, bool foreign)
{
    const struct node__condition *c = &n->condition;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct node__witness *w = &r->witness;
        if (r->voter && w->heard_ns != 0 && w->foreign == foreign && w->holding.written)
            return true;
    }
    return false;
}

/* A member that has yet to catch up is empty too, but its history is not. */
static bool history_is_empty(const struct node_raft *n)
{
    return is_empty(own_holding(n)) && !voter_has_data(n, false);
}

/* Until the first members are applied, the other founders are unlisted too. */
static bool is_being_added(const struct node_raft *n, const struct raft_status *st, raft_id id)
{
    for (raft_index i = st->applied + 1; raft_term_of(n->core, i) == 1; i++) {
        const struct raft_entry *e = raft_entries(n->core, i, i + 1);
        struct pb_conf_change cc;
        if (e == NULL || e->type != RAFT_ENTRY_CONF_CHANGE) continue;
        if (pb_conf_change_decode(rcbuf_bytes(e->data), &cc) == 0 && cc.node_id == id) return true;
    }
    return false;
}

/* Other programs report no data, so a founder that runs one counts once it has vouched. */
static bool has_founder_with_data(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->voter && r->witness.holding.revision == 0 && node__has_vouched(n, r->id))
            return true;
    }
    return voter_has_data(n, false);
}

/* All founders may have started without their data, and they do not list a member that was added
 * later. Its log may be outdated, so they must not elect it either. A founder that is merely late
 * hears a leader, or another founder with data. */
static bool founds_beside(const struct node_raft *n, const struct node_contact *unlisted)
{
    struct raft_status st;
    if (!unlisted->holding.written || !awaits_first_request(&n->history)) return false;
    raft_status(n->core, &st);
    if (is_being_added(n, &st, unlisted->id) || node__is_voter(n, unlisted->id)) return false;
    return st.lead == 0 && !own_holding(n).written && !has_founder_with_data(n);
}

static enum node_cause sides_with(const struct node_raft *n, const struct node_contact *other)
{
    if (other->id == 0) return NODE_NO_CAUSE;
    if (other->claims) return NODE_CLAIMED;
    if (history_is_empty(n) && other->holding.written) return NODE_OWN_IS_EMPTY;
    return own_holding(n).written && is_empty(other->holding) ? NODE_OTHER_IS_EMPTY
                                                              : NODE_TWO_HISTORIES;
}

static bool is_strange(const struct node_raft *n, const struct node_contact *unlisted)
{
    return node_histories_differ(n->history.own, unlisted->history) ||
           node__founder_heeds_calls(n) || founds_beside(n, unlisted);
}

static bool stays_strange(const struct node_raft *n)
{
    return node__is_alone(n) || is_strange(n, &n->history.stranger);
}

/* The peer with the highest revision stands for the other side. */
static void mark_foreign(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    struct node__history *h = &n->history;
    struct node_history_status *status = &n->opts.status->history;
    if (!stays_strange(n)) h->stranger = (struct node_contact){.id = 0};
    struct node_contact other = h->stranger;
    const size_t before = h->foreign_count;
    h->foreign_count = other.id != 0;
    for (struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        struct node__witness *w = &r->witness;
        w->foreign = w->heard_ns != 0 && node_histories_differ(h->own, w->history);
        if (!w->foreign) continue;
        r->heard.from = 0;
        h->foreign_count++;
        if (w->holding.revision >= other.holding.revision)
            other =
                (struct node_contact){.id = r->id, .history = w->history, .holding = w->holding};
    }
    h->other = other;
    node__holding_put(&status->other_holding, other.holding);
    atomic_store(&status->foreign_peers, h->foreign_count);
    if (h->foreign_count > before) h->remind_ns = 0;
}

/* It was added to the other history only, which may be a cluster with a majority of its own. A
 * leader stands for its followers. */
static void hear_stranger(struct node_raft *n, const struct node_contact *contact)
{
    struct node__history *h = &n->history;
    const bool claims = node__founder_is_claimed(n, contact);
    if (!claims && (h->stranger.claims || !is_strange(n, contact))) return;
    if (contact->holding.written && h->verdict.mark == NODE_DIVERGED_EMPTY)
        h->stranger_ns = n->now_ns;
    if (!claims && contact->holding.revision < h->stranger.holding.revision) return;
    h->stranger = *contact;
    h->stranger.claims = claims;
    h->stranger_ns = n->now_ns;
}

bool node__is_foreign(const struct node_raft *n, raft_id id)
{
    const struct node__condition *c = &n->condition;
    for (size_t i = 0; n->history.foreign_count > 0 && i < c->other_count; i++) {
        if (c->others[i].id == id) return c->others[i].witness.foreign;
    }
    return false;
}

/* Counts the other voters that are known to have `history`. */
static size_t voters_with(const struct node_raft *n, struct node_history history)
{
    const struct node__condition *c = &n->condition;
    size_t count = 0;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        const struct node__witness *w = &r->witness;
        count += r->voter && w->heard_ns != 0 && w->history.origin != 0 &&
                 !node_histories_differ(history, w->history);
    }
    return count;
}

/* True if a majority shares another history. A member that has not had a leader since its start
 * serves nobody yet, so for it the lack of any possible quorum is enough. */
static bool is_outvoted(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    size_t foreign = 0;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (!r->voter || !r->witness.foreign) continue;
        if (voters_with(n, r->witness.history) >= majority(n)) return true;
        foreign++;
    }
    return foreign > 0 && !n->had_leader && raft_conf(n->core)->voter_count - foreign < majority(n);
}

/* The others may have stopped first, and then the rest of the log is never committed. */
static bool is_stranded(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    return n->had_leader && st.lead == 0 && st.applied == st.hard_state.commit;
}

/* A start may pass through earlier lists of members, in which this one was a majority. */
static bool replays(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    return st.applied < n->history.start_commit && !is_damaged(n);
}

void node__history_facts(const struct node_raft *n, struct node_facts *f)
{
    const struct node__history *h = &n->history;
    const size_t others = h->own.origin != 0 ? voters_with(n, h->own) : 0;
    const bool in_majority = others + node__is_voter(n, n->opts.id) >= majority(n);
    f->unwritten = node__is_unwritten(n);
    f->stranded = is_stranded(n);
    f->has_history = h->own.origin != 0;
    f->sole_voter = raft_is_sole_voter(n->core) && !replays(n);
    f->added_has_data = founds_beside(n, &h->stranger);
    f->in_majority = in_majority && !(f->mark == NODE_DIVERGED_HISTORY && replays(n));
    f->outvoted = is_outvoted(n);
    f->beside_data = voter_has_data(n, true) && history_is_empty(n);
    /* Between two contacts, a leader may have shown that the unlisted peer is of this cluster. */
    const bool cleared = h->other.id == h->stranger.id && !stays_strange(n);
    f->sides = cleared ? NODE_NO_CAUSE : sides_with(n, &h->other);
}

void node_raft_contact(struct node_raft *n, const struct node_contact *contact)
{
    struct node__condition *c = &n->condition;
    struct node__reporter *r = c->others;
    while (r < c->others + c->other_count && r->id != contact->id)
        r++;
    if (r < c->others + c->other_count) {
        r->witness.history = contact->history;
        r->witness.holding = contact->holding;
        r->witness.heard_ns = n->now_ns;
        r->witness.lacks = false;
        if (n->history.stranger.id == r->id) n->history.stranger = (struct node_contact){.id = 0};
    } else {
        hear_stranger(n, contact);
    }
    node__blank_contact(n, contact);
    mark_foreign(n);
    node__judge(n, n->history.verdict.mark); /* a write before the next tick could change it */
}

static bool is_forgotten(const struct node_raft *n, int64_t heard_ns, bool foreign)
{
    const bool awaited = foreign && n->history.verdict.mark == NODE_DIVERGED_EMPTY;
    const int64_t timeouts = awaited ? FORGET_DATA_AFTER : FORGET_AFTER;
    return n->now_ns - heard_ns > timeouts * node__raft_election_ns(n);
}

int64_t node__stop_left_ns(const struct node_raft *n)
{
    const struct node__condition *c = &n->condition;
    int64_t heard_ns = n->history.stranger.id != 0 ? n->history.stranger_ns : 0;
    struct node_facts lasting = {.mark = NODE_NOT_DIVERGED};
    node__blank_facts(n, &lasting);
    if (!node_permits(node_judge(&lasting), NODE_MAY_CAMPAIGN)) return 0;
    for (const struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (r->witness.foreign && r->witness.heard_ns > heard_ns) heard_ns = r->witness.heard_ns;
    }
    return heard_ns + FORGET_DATA_AFTER * node__raft_election_ns(n) - n->now_ns;
}

void node__history_tick(struct node_raft *n)
{
    struct node__condition *c = &n->condition;
    struct node__history *h = &n->history;
    for (struct node__reporter *r = c->others; r < c->others + c->other_count; r++) {
        if (is_forgotten(n, r->witness.heard_ns, r->witness.foreign)) r->witness.heard_ns = 0;
    }
    if (is_forgotten(n, h->stranger_ns, true)) h->stranger = (struct node_contact){.id = 0};
    h->tentative_ticks = h->verdict.tentative ? h->tentative_ticks + 1 : 0;
    node__founder_tick(n);
    if (is_damaged(n)) node__history_skipped(n);
    mark_foreign(n);
    node__judge(n, h->verdict.mark);
    const bool needs_one = h->own.origin == 0 && !is_whole(h->wanted.history);
    if (needs_one && !node__is_diverged(n) && node__is_current(n))
        h->wanted.history = history_of_cluster(n);
}
