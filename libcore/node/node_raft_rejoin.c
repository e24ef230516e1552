/* A running member's side of a rejoin: what it knows of the others, and as the leader its checks
 * and its changes of members (node/node_rejoin.h). */
#include "node/node_raft_int.h"
#include "pb/raftpb.h"

enum { LATE_VOLUME = 60 }; /* election timeouts, for which a missing volume may still appear */

/* --- tenures ---------------------------------------------------------------------------------- */

static struct node__tenure *tenure_of(struct node_raft *n, raft_id id)
{
    struct node__rejoin *r = &n->rejoin;
    for (size_t i = 0; i < r->tenure_count; i++) {
        if (r->tenures[i].id == id) return &r->tenures[i];
    }
    return NULL;
}

void node__rejoin_hear(struct node_raft *n, raft_id from)
{
    struct node__tenure *t = tenure_of(n, from);
    if (t == NULL) return;
    t->heard_ns = n->real_ns;
    t->quiet_ns = n->now_ns;
}

raft_index node__rejoin_applied(const struct node_raft *n, raft_id to)
{
    const struct node_status *status = n->opts.status;
    bool wanted = n->rejoin.tenure_count > 0 && to == n->lead_told && atomic_load(&status->learner);
    return wanted ? atomic_load(&status->applied) : 0;
}

/* Drops the oldest tenure of a removed member. */
static void make_room(struct node__rejoin *r, const struct membership *members)
{
    size_t i = 0;
    while (i + 1 < r->tenure_count && membership_find(members, r->tenures[i].id) != NULL)
        i++;
    memmove(&r->tenures[i], &r->tenures[i + 1], (--r->tenure_count - i) * sizeof *r->tenures);
}

static void begin_tenure(struct node_raft *n, const struct node_rejoin_view *v, raft_id id)
{
    struct node__rejoin *r = &n->rejoin;
    struct node__tenure t = {.id = id, .since_ns = v->now_ns, .quiet_ns = n->now_ns};
    const struct node__tenure *old = tenure_of(n, id - v->voter_step);
    if (old == NULL) old = tenure_of(n, id - NODE_REJOIN_LEARNER_STEP);
    if (old != NULL && membership_is_removed(v->members, old->id)) {
        int64_t lasted_ns = v->now_ns - old->since_ns;
        bool forgiven = lasted_ns >= NODE_REJOIN_FORGIVEN * node__raft_election_ns(n);
        t.strikes = forgiven ? 1 : old->strikes + 1;
    }
    if (r->tenure_count == sizeof r->tenures / sizeof *r->tenures) make_room(r, v->members);
    r->tenures[r->tenure_count++] = t;
}

static void forget_addition(struct node__rejoin *r)
{
    rcbuf_unref(r->addition);
    r->addition = NULL;
}

/* Follows the member table and the leadership. Returns true if this member leads. */
static bool follow(struct node_raft *n, const struct node_rejoin_view *v)
{
    struct node__rejoin *r = &n->rejoin;
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(v->now_ns >= n->real_ns);
    for (size_t i = 0; i < membership_count(v->members); i++) {
        raft_id id = membership_at(v->members, i)->id;
        if (tenure_of(n, id) == NULL) begin_tenure(n, v, id);
    }
    bool leads = st.state == RAFT_LEADER && !n->stopping;
    if (!leads || r->term != st.hard_state.term) forget_addition(r);
    if (leads && r->term != st.hard_state.term) {
        r->term = st.hard_state.term;
        r->led_ns = n->now_ns;
        r->mark_ns = 0;
    }
    return leads;
}

/* --- the leader's checks ---------------------------------------------------------------------- */

/* Returns true if no change of members is in flight, and the table is the one in force. */
static bool is_settled(const struct node_raft *n, const struct membership *members)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    if (!raft_may_change_conf(n->core)) return false;
    if (membership_count(members) != (size_t)conf->voter_count + conf->learner_count) return false;
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        struct raft_progress_status pr;
        if (raft_progress(n->core, m->id, &pr) < 0 || pr.learner != m->is_learner) return false;
    }
    return true;
}

static bool is_healthy(struct node_raft *n, const struct node_rejoin_view *v, raft_id id)
{
    const bool votes = node__standing_of(n, id).votes;
    if (id == n->opts.id || !votes) return votes;
    const struct node__tenure *t = tenure_of(n, id);
    struct raft_progress_status pr;
    ASSERT(t != NULL);
    return t->heard_ns != 0 && v->now_ns - t->heard_ns <= node__raft_election_ns(n) &&
           raft_progress(n->core, id, &pr) == 0 && pr.state == RAFT_REPLICATE;
}

/* Returns true if the healthy voters other than `old` can commit, both with it and without it. */
static bool has_majority(struct node_raft *n, const struct node_rejoin_view *v, raft_id old)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    uint32_t healthy = 0;
    for (uint32_t i = 0; i < conf->voter_count; i++)
        healthy += conf->voters[i] != old && is_healthy(n, v, conf->voters[i]);
    return healthy > conf->voter_count / 2;
}

/* Followers send only to the leader, so silence counts from its election on. */
static bool is_silent(struct node_raft *n, raft_id id)
{
    const struct node__tenure *t = tenure_of(n, id);
    ASSERT(t != NULL);
    const int64_t since_ns = t->quiet_ns > n->rejoin.led_ns ? t->quiet_ns : n->rejoin.led_ns;
    return id != n->opts.id &&
           n->now_ns - since_ns >= NODE_REJOIN_SILENCE * node__raft_election_ns(n);
}

/* Returns how long the member must still wait for its next replacement, or at most 0. */
static int64_t back_off_ns(struct node_raft *n, const struct node_rejoin_view *v, raft_id id)
{
    const struct node__tenure *t = tenure_of(n, id);
    ASSERT(t != NULL);
    int64_t pause = t->strikes > 0 ? NODE_REJOIN_PAUSE_MIN : 0;
    for (uint32_t i = 1; i < t->strikes && pause < NODE_REJOIN_PAUSE_MAX; i++)
        pause *= 2;
    return t->since_ns + pause * node__raft_election_ns(n) - v->now_ns;
}

/* A volume that appears late hides the data of the ID that was started beneath it. Returns how long
 * the empty voter `old` must wait until a majority is free of that risk, or at most 0. */
static int64_t late_volumes_ns(struct node_raft *n, const struct node_rejoin_view *v, raft_id old)
{
    const struct raft_conf_state *conf = raft_conf(n->core);
    int64_t next_ns = 0;
    uint32_t safe = 0;
    for (const raft_id *id = conf->voters; id < conf->voters + conf->voter_count; id++) {
        if (*id == old) continue;
        const struct node__tenure *t = tenure_of(n, *id);
        ASSERT(t != NULL);
        const int64_t left_ns = t->since_ns + LATE_VOLUME * node__raft_election_ns(n) - v->now_ns;
        if (left_ns <= 0 || !membership_is_removed(v->members, *id - v->voter_step)) {
            safe++;
        } else if (next_ns == 0 || left_ns < next_ns) {
            next_ns = left_ns;
        }
    }
    return safe > conf->voter_count / 2 ? 0 : next_ns;
}

static bool is_taken(const struct membership *members, uint64_t id)
{
    return id == 0 || membership_find(members, id) != NULL || membership_is_removed(members, id);
}

/* Returns true if a member other than `old` has one of the URLs of `who`. */
static bool has_rival(const struct membership *members, raft_id old, const struct member *who)
{
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (m->id != old && node_rejoin_share_a_url(m, who)) return true;
    }
    return false;
}

/* Returns TICKET if `who` can be added in place of `old`, once that is removed. */
static enum node_rejoin_verdict check_addition(struct node_raft *n,
                                               const struct node_rejoin_view *v,
                                               struct node_ticket old, const struct member *who)
{
    size_t learners = 0;
    if (!has_majority(n, v, old.id)) return NODE_REJOIN_UNHEALTHY;
    if (is_taken(v->members, node_rejoin_successor(old, v->voter_step)) ||
        has_rival(v->members, old.id, who))
        return NODE_REJOIN_UNLISTED;
    if (n->rejoin.addition != NULL && n->rejoin.removed_id != old.id) return NODE_REJOIN_BUSY;
    for (size_t i = 0; i < membership_count(v->members); i++) {
        const struct member *m = membership_at(v->members, i);
        if (m->id == old.id) continue;
        if (node_rejoin_stands_in(v->members, m->id, v->voter_step)) return NODE_REJOIN_BUSY;
        learners += m->is_learner;
    }
    bool full = membership_count(v->members) - (membership_find(v->members, old.id) != NULL) >=
                RAFT_MEMBERS_MAX;
    return learners >= v->learners_max || full ? NODE_REJOIN_LEARNERS : NODE_REJOIN_TICKET;
}

/* --- the leader's changes --------------------------------------------------------------------- */

/* Gives the entry; NULL without memory. */
static struct rcbuf *change_entry(struct node_raft *n, enum pb_conf_change_type type,
                                  const struct member_context *context)
{
    struct buf json;
    buf_init(&json, n->alloc, MAX_REQUEST_BYTES_DEFAULT);
    int rc = type == PB_REMOVE_NODE ? 0 : member_put_context(context, &json);
    const struct pb_conf_change cc = {.id = node_ids_next(n->opts.ids),
                                      .type = type,
                                      .node_id = context->member.id,
                                      .context = buf_bytes(&json)};
    struct rcbuf *entry = rc < 0 ? NULL : rcbuf_new(n->alloc, pb_conf_change_size(&cc));
    if (entry != NULL) (void)pb_conf_change_write(&cc, entry->data);
    buf_deinit(&json);
    return entry;
}

static struct rcbuf *addition_entry(struct node_raft *n, const struct node_rejoin_view *v,
                                    struct node_ticket old, const struct member *who)
{
    const struct member_context context = {
        .member = {.id = node_rejoin_successor(old, v->voter_step),
                   .name = who->name,
                   .peer_urls = who->peer_urls,
                   .peer_url_count = who->peer_url_count,
                   .is_learner = true},
        .has_limit = true,
        .learners_max = v->learners_max};
    return change_entry(n, PB_ADD_LEARNER_NODE, &context);
}

/* Appends the entry at once, so that the checks still hold. Takes `data`, which may be NULL. */
static bool propose(struct node_raft *n, struct rcbuf *data, const char *what, raft_id id)
{
    const struct raft_entry entry = {.type = RAFT_ENTRY_CONF_CHANGE, .data = data};
    ASSERT(raft_may_change_conf(n->core));
    bool appended = data != NULL && raft_propose(n->core, &entry, 1) == 0;
    rcbuf_unref(data);
    if (appended) LOG(n->opts.log, LOG_WARN, what, LOGF_HEX("member-id", id));
    return appended;
}

static void propose_addition(struct node_raft *n, struct rcbuf *entry, raft_id old)
{
    (void)propose(n, entry, "auto-rejoin: adding a learner in place of a removed member", old);
    forget_addition(&n->rejoin);
}

/* The addition follows without another question: a requester that loses its ticket in between
 * could not come back. */
static void propose_removal(struct node_raft *n, const struct node_rejoin_view *v,
                            struct node_ticket old)
{
    struct node__rejoin *r = &n->rejoin;
    const struct member_context context = {.member.id = old.id};
    forget_addition(r);
    r->removed_id = old.id;
    r->addition = addition_entry(n, v, old, membership_find(v->members, old.id));
    if (r->addition == NULL ||
        !propose(n, change_entry(n, PB_REMOVE_NODE, &context),
                 "auto-rejoin: removing a member that lost its data", old.id))
        forget_addition(r);
}

/* `mark` was committed at most an election timeout ago. */
static bool has_caught_up(struct node_raft *n, const struct node_rejoin_view *v,
                          const struct member *m)
{
    return is_healthy(n, v, m->id) && node__applied_by(n, m->id) >= n->rejoin.mark;
}

static void promote(struct node_raft *n, const struct node_rejoin_view *v)
{
    for (size_t i = 0; i < membership_count(v->members); i++) {
        const struct member *m = membership_at(v->members, i);
        if (!node_rejoin_stands_in(v->members, m->id, v->voter_step)) continue;
        if (!has_caught_up(n, v, m) || !has_majority(n, v, 0)) continue;
        const struct member_context context = {.member.id = m->id, .is_promote = true};
        (void)propose(n, change_entry(n, PB_ADD_NODE, &context),
                      "auto-rejoin: promoting a learner that has caught up", m->id);
        return;
    }
}

void node_raft_rejoin_tick(struct node_raft *n, const struct node_rejoin_view *view)
{
    struct node__rejoin *r = &n->rejoin;
    if (!follow(n, view) || !is_settled(n, view->members)) return;
    if (r->mark_ns == 0 || view->now_ns - r->mark_ns >= node__raft_election_ns(n)) {
        r->mark = atomic_load(&n->opts.status->commit);
        r->mark_ns = view->now_ns;
    }
    if (r->addition == NULL) {
        promote(n, view);
    } else if (membership_is_removed(view->members, r->removed_id)) {
        propose_addition(n, rcbuf_ref(r->addition), r->removed_id);
    } else {
        forget_addition(r);
    }
}

/* --- questions -------------------------------------------------------------------------------- */

/* Only a ticket's holder is added, so a member that an operator has removed stays out. */
static enum node_rejoin_verdict judge_unlisted(struct node_raft *n,
                                               const struct node_rejoin_view *v,
                                               const struct node_rejoin_question *q)
{
    if (q->ticket.id == 0 || !membership_is_removed(v->members, q->ticket.id))
        return has_majority(n, v, 0) ? NODE_REJOIN_UNLISTED : NODE_REJOIN_UNHEALTHY;
    enum node_rejoin_verdict verdict = check_addition(n, v, q->ticket, &q->who);
    if (verdict != NODE_REJOIN_TICKET) return verdict;
    propose_addition(n, addition_entry(n, v, q->ticket, &q->who), q->ticket.id);
    return NODE_REJOIN_WORKING;
}

static enum node_rejoin_verdict judge_listed(struct node_raft *n, const struct node_rejoin_view *v,
                                             const struct node_rejoin_question *q,
                                             struct node_rejoin_answer *a)
{
    const struct member *m = membership_find(v->members, a->listed.id);
    if (!a->ran && !a->named) return NODE_REJOIN_JOIN; /* the quorum may need it */
    if (!a->ran && m->is_learner)
        return has_majority(n, v, 0) ? NODE_REJOIN_JOIN : NODE_REJOIN_UNHEALTHY;
    if (!is_silent(n, m->id)) return NODE_REJOIN_ALIVE;
    enum node_rejoin_verdict verdict = check_addition(n, v, a->listed, m);
    if (verdict != NODE_REJOIN_TICKET) return verdict;
    int64_t wait_ns = back_off_ns(n, v, m->id);
    const bool empty = q->cluster_id == 0 && q->history == 0;
    if (wait_ns <= 0 && empty && !m->is_learner) wait_ns = late_volumes_ns(n, v, m->id);
    if (wait_ns > 0) {
        a->wait_ns = wait_ns;
        return NODE_REJOIN_BACKS_OFF;
    }
    if (q->ticket.id != m->id || q->ticket.voter != a->listed.voter) return NODE_REJOIN_TICKET;
    propose_removal(n, v, a->listed);
    return NODE_REJOIN_WORKING;
}

static bool differ(uint64_t a, uint64_t b)
{
    return a != 0 && b != 0 && a != b;
}

static bool is_known_to_have_run(struct node_raft *n, const struct node_rejoin_question *q,
                                 raft_id id)
{
    const struct node__tenure *t = tenure_of(n, id);
    ASSERT(t != NULL);
    return t->heard_ns != 0 || id == n->opts.id || id == q->ran_id || id == q->ticket.id;
}

/* The log of a founder or of a restored member ends in term 1. Without pre-vote the term also grows
 * while that member is alone. */
static bool saw_election(const struct node_raft *n, const struct raft_status *st)
{
    return raft_term_of(n->core, st->last) > 1 || (n->opts.pre_vote && st->hard_state.term > 1);
}

static bool is_foreign(const struct node_raft *n, const struct node_rejoin_view *view,
                       const struct node_rejoin_question *q)
{
    return differ(q->cluster_id, view->cluster_id) ||
           (differ(q->history, view->history) && q->history != n->history.own.origin);
}

struct node_rejoin_answer node_raft_rejoin(struct node_raft *n, const struct node_rejoin_view *view,
                                           const struct node_rejoin_question *q)
{
    struct node_rejoin_answer a = node_rejoin_describe(view->members, &q->who);
    struct raft_status st;
    raft_status(n->core, &st);
    bool leads = follow(n, view);
    if (a.listed.id != 0) {
        a.listed.voter |= node_rejoin_stands_in(view->members, a.listed.id, view->voter_step);
        a.ran |= is_known_to_have_run(n, q, a.listed.id);
    }
    a.restored = st.floor > 0 && !saw_election(n, &st);
    a.cluster_ran = st.floor > 0 || saw_election(n, &st);
    a.cluster_id = view->cluster_id;
    a.lead = st.lead;
    a.term = st.hard_state.term;
    if (!leads) {
        a.verdict = NODE_REJOIN_FOLLOWS;
    } else if (is_foreign(n, view, q)) {
        a.verdict = NODE_REJOIN_FOREIGN;
    } else if (!is_settled(n, view->members)) {
        /* A leader without sound data may never apply its change, nor get it committed. */
        a.verdict = node__standing_of(n, n->opts.id).sound ? NODE_REJOIN_WORKING
                                                           : NODE_REJOIN_UNHEALTHY;
    } else {
        a.verdict = a.listed.id == 0 ? judge_unlisted(n, view, q) : judge_listed(n, view, q, &a);
    }
    return a;
}
