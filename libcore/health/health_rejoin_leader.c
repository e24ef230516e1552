/* A running member's side of a rejoin (health/rejoin.h). Every member tracks how long each ID has
 * existed and answers questions. The leader also checks the request, and proposes the changes of
 * members. */
#include "base/limits.h"
#include "health/health_int.h"
#include "pb/raftpb.h"

enum { LATE_VOLUME = 60 }; /* election timeouts, for which a missing volume may still appear */

/* --- tenures ---------------------------------------------------------------------------------- */

static struct health__tenure *tenure_of(struct health *h, raft_id id)
{
    struct health__rejoin *r = &h->rejoin;
    for (size_t i = 0; i < r->tenure_count; i++) {
        if (r->tenures[i].id == id) return &r->tenures[i];
    }
    return NULL;
}

void health__rejoin_hear(struct health *h, raft_id from)
{
    struct health__tenure *t = tenure_of(h, from);
    if (t == NULL) return;
    t->heard_ns = h->seen.real_ns;
    t->quiet_ns = h->seen.now_ns;
}

bool health__rejoin_wants_applied(const struct health *h, raft_id to)
{
    return h->rejoin.tenure_count > 0 && to == h->seen.lead && h->seen.learner;
}

/* Drops the oldest tenure of a removed member. */
static void make_room(struct health__rejoin *r, const struct membership *members)
{
    size_t i = 0;
    while (i + 1 < r->tenure_count && membership_find(members, r->tenures[i].id) != NULL)
        i++;
    memmove(&r->tenures[i], &r->tenures[i + 1], (--r->tenure_count - i) * sizeof *r->tenures);
}

static void begin_tenure(struct health *h, const struct health_rejoin_view *v, raft_id id)
{
    struct health__rejoin *r = &h->rejoin;
    struct health__tenure t = {.id = id, .since_ns = v->now_ns, .quiet_ns = h->seen.now_ns};
    const struct health__tenure *old = tenure_of(h, id - v->voter_step);
    if (old == NULL) old = tenure_of(h, id - HEALTH_REJOIN_LEARNER_STEP);
    if (old != NULL && membership_is_removed(v->members, old->id)) {
        int64_t lasted_ns = v->now_ns - old->since_ns;
        bool forgiven = lasted_ns >= HEALTH_REJOIN_FORGIVEN * health__election_ns(h);
        t.strikes = forgiven ? 1 : old->strikes + 1;
    }
    if (r->tenure_count == sizeof r->tenures / sizeof *r->tenures) make_room(r, v->members);
    r->tenures[r->tenure_count++] = t;
}

static void forget_addition(struct health__rejoin *r)
{
    rcbuf_unref(r->addition);
    r->addition = NULL;
}

/* Updates the tenures and the leader's state. Returns true if this member leads. */
static bool follow(struct health *h, const struct health_rejoin_view *v)
{
    struct health__rejoin *r = &h->rejoin;
    struct raft_status st;
    raft_status(h->raft, &st);
    ASSERT(v->now_ns >= h->seen.real_ns);
    for (size_t i = 0; i < membership_count(v->members); i++) {
        raft_id id = membership_at(v->members, i)->id;
        if (tenure_of(h, id) == NULL) begin_tenure(h, v, id);
    }
    bool leads = st.state == RAFT_LEADER && !h->seen.stopping;
    if (!leads || r->term != st.hard_state.term) forget_addition(r);
    if (leads && r->term != st.hard_state.term) {
        r->term = st.hard_state.term;
        r->led_ns = h->seen.now_ns;
        r->mark_ns = 0;
    }
    return leads;
}

/* --- the leader's checks ---------------------------------------------------------------------- */

/* Returns true if no change of members is in flight, and the table is the one in force. */
static bool is_settled(const struct health *h, const struct membership *members)
{
    const struct raft_conf_state *conf = raft_conf(h->raft);
    if (!raft_may_change_conf(h->raft)) return false;
    if (membership_count(members) != (size_t)conf->voter_count + conf->learner_count) return false;
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        struct raft_progress_status pr;
        if (raft_progress(h->raft, m->id, &pr) < 0 || pr.learner != m->is_learner) return false;
    }
    return true;
}

static bool is_healthy(struct health *h, const struct health_rejoin_view *v, raft_id id)
{
    const bool votes = health_member_standing(h, id).votes;
    if (id == h->opts.id || !votes) return votes;
    const struct health__tenure *t = tenure_of(h, id);
    struct raft_progress_status pr;
    ASSERT(t != NULL);
    return t->heard_ns != 0 && v->now_ns - t->heard_ns <= health__election_ns(h) &&
           raft_progress(h->raft, id, &pr) == 0 && pr.state == RAFT_REPLICATE;
}

/* Returns true if the healthy voters other than `old` can commit, both with it and without it. */
static bool has_majority(struct health *h, const struct health_rejoin_view *v, raft_id old)
{
    const struct raft_conf_state *conf = raft_conf(h->raft);
    uint32_t healthy = 0;
    for (uint32_t i = 0; i < conf->voter_count; i++)
        healthy += conf->voters[i] != old && is_healthy(h, v, conf->voters[i]);
    return healthy > conf->voter_count / 2;
}

/* Followers send only to the leader, so silence counts from the leader's election on. */
static bool is_silent(struct health *h, raft_id id)
{
    const struct health__tenure *t = tenure_of(h, id);
    ASSERT(t != NULL);
    const int64_t since_ns = t->quiet_ns > h->rejoin.led_ns ? t->quiet_ns : h->rejoin.led_ns;
    return id != h->opts.id &&
           h->seen.now_ns - since_ns >= HEALTH_REJOIN_SILENCE * health__election_ns(h);
}

/* Returns how long the member must still wait for its next replacement, or at most 0. */
static int64_t back_off_ns(struct health *h, const struct health_rejoin_view *v, raft_id id)
{
    const struct health__tenure *t = tenure_of(h, id);
    ASSERT(t != NULL);
    int64_t pause = t->strikes > 0 ? HEALTH_REJOIN_PAUSE_MIN : 0;
    for (uint32_t i = 1; i < t->strikes && pause < HEALTH_REJOIN_PAUSE_MAX; i++)
        pause *= 2;
    return t->since_ns + pause * health__election_ns(h) - v->now_ns;
}

/* Returns how long the empty voter `old` must wait for its replacement, or at most 0. A volume that
 * is mounted late hides the data of the ID that was started beneath it. So a recently replaced
 * voter may lose its data again, and a majority must be free of that risk. */
static int64_t late_volumes_ns(struct health *h, const struct health_rejoin_view *v, raft_id old)
{
    const struct raft_conf_state *conf = raft_conf(h->raft);
    int64_t next_ns = 0;
    uint32_t safe = 0;
    for (const raft_id *id = conf->voters; id < conf->voters + conf->voter_count; id++) {
        if (*id == old) continue;
        const struct health__tenure *t = tenure_of(h, *id);
        ASSERT(t != NULL);
        const int64_t left_ns = t->since_ns + LATE_VOLUME * health__election_ns(h) - v->now_ns;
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
        if (m->id != old && health_rejoin_share_a_url(m, who)) return true;
    }
    return false;
}

/* Returns TICKET if `who` can be added in place of `old`, once that is removed. */
static enum health_rejoin_verdict check_addition(struct health *h,
                                                 const struct health_rejoin_view *v,
                                                 struct health_ticket old, const struct member *who)
{
    size_t learners = 0;
    if (!has_majority(h, v, old.id)) return HEALTH_REJOIN_UNHEALTHY;
    if (is_taken(v->members, health_rejoin_successor(old, v->voter_step)) ||
        has_rival(v->members, old.id, who))
        return HEALTH_REJOIN_UNLISTED;
    if (h->rejoin.addition != NULL && h->rejoin.removed_id != old.id) return HEALTH_REJOIN_BUSY;
    for (size_t i = 0; i < membership_count(v->members); i++) {
        const struct member *m = membership_at(v->members, i);
        if (m->id == old.id) continue;
        if (health_rejoin_stands_in(v->members, m->id, v->voter_step)) return HEALTH_REJOIN_BUSY;
        learners += m->is_learner;
    }
    bool full = membership_count(v->members) - (membership_find(v->members, old.id) != NULL) >=
                RAFT_MEMBERS_MAX;
    return learners >= v->learners_max || full ? HEALTH_REJOIN_LEARNERS : HEALTH_REJOIN_TICKET;
}

/* --- the leader's changes --------------------------------------------------------------------- */

/* Gives the entry for a change of members, or NULL without memory. */
static struct rcbuf *change_entry(struct health *h, enum pb_conf_change_type type,
                                  const struct member_context *context)
{
    struct buf json;
    buf_init(&json, h->opts.alloc, MAX_REQUEST_BYTES_DEFAULT);
    int rc = type == PB_REMOVE_NODE ? 0 : member_put_context(context, &json);
    const struct pb_conf_change cc = {.id = ids_next(h->opts.ids),
                                      .type = type,
                                      .node_id = context->member.id,
                                      .context = buf_bytes(&json)};
    struct rcbuf *entry = rc < 0 ? NULL : rcbuf_new(h->opts.alloc, pb_conf_change_size(&cc));
    if (entry != NULL) (void)pb_conf_change_write(&cc, entry->data);
    buf_deinit(&json);
    return entry;
}

static struct rcbuf *addition_entry(struct health *h, const struct health_rejoin_view *v,
                                    struct health_ticket old, const struct member *who)
{
    const struct member_context context = {
        .member = {.id = health_rejoin_successor(old, v->voter_step),
                   .name = who->name,
                   .peer_urls = who->peer_urls,
                   .peer_url_count = who->peer_url_count,
                   .is_learner = true},
        .has_limit = true,
        .learners_max = v->learners_max};
    return change_entry(h, PB_ADD_LEARNER_NODE, &context);
}

/* Asks for the entry to be appended at once, so that the checks still hold. Takes `entry`, which is
 * NULL if there was no memory for it. `done` is called in either case. */
static void propose(struct health *h, struct rcbuf *entry, raft_id id, health__done_fn *done)
{
    const struct health_action a = {.kind = HEALTH_DO_CHANGE_MEMBERS, .member = id, .entry = entry};
    ASSERT(raft_may_change_conf(h->raft));
    if (entry != NULL) {
        health__act(h, a, done);
    } else {
        done(h, &a, E_NOMEM);
    }
}

static void log_change(const struct health *h, const struct health_action *a, const char *what)
{
    LOG(h->opts.log, LOG_WARN, what, LOGF_HEX("member-id", a->member));
}

static void addition_proposed(struct health *h, const struct health_action *a, int rc)
{
    if (rc == 0) log_change(h, a, "auto-rejoin: adding a learner in place of a removed member");
    forget_addition(&h->rejoin);
}

static void newcomer_proposed(struct health *h, const struct health_action *a, int rc)
{
    if (rc == 0) log_change(h, a, "auto-rejoin: adding a new member as a learner");
}

static void removal_proposed(struct health *h, const struct health_action *a, int rc)
{
    if (rc == 0) {
        log_change(h, a, "auto-rejoin: removing a member that lost its data");
    } else {
        forget_addition(&h->rejoin);
    }
}

static void promotion_proposed(struct health *h, const struct health_action *a, int rc)
{
    if (rc == 0) log_change(h, a, "auto-rejoin: promoting a learner that has caught up");
}

/* Prepares the addition too, which follows without another question. Otherwise a requester that
 * lost its ticket between the two changes could never return. */
static void propose_removal(struct health *h, const struct health_rejoin_view *v,
                            struct health_ticket old)
{
    struct health__rejoin *r = &h->rejoin;
    const struct member_context context = {.member.id = old.id};
    forget_addition(r);
    r->removed_id = old.id;
    r->addition = addition_entry(h, v, old, membership_find(v->members, old.id));
    if (r->addition != NULL)
        propose(h, change_entry(h, PB_REMOVE_NODE, &context), old.id, removal_proposed);
}

/* `mark` was committed at most an election timeout ago. */
static bool has_caught_up(struct health *h, const struct health_rejoin_view *v,
                          const struct member *m)
{
    return is_healthy(h, v, m->id) && health__applied_by(h, m->id) >= h->rejoin.mark;
}

static void promote(struct health *h, const struct health_rejoin_view *v)
{
    for (size_t i = 0; i < membership_count(v->members); i++) {
        const struct member *m = membership_at(v->members, i);
        if (!health_rejoin_stands_in(v->members, m->id, v->voter_step)) continue;
        if (!has_caught_up(h, v, m) || !has_majority(h, v, 0)) continue;
        const struct member_context context = {.member.id = m->id, .is_promote = true};
        propose(h, change_entry(h, PB_ADD_NODE, &context), m->id, promotion_proposed);
        return;
    }
}

void health_tick_rejoin(struct health *h, const struct health_rejoin_view *view)
{
    struct health__rejoin *r = &h->rejoin;
    if (!follow(h, view) || !is_settled(h, view->members)) return;
    if (r->mark_ns == 0 || view->now_ns - r->mark_ns >= health__election_ns(h)) {
        r->mark = h->seen.commit;
        r->mark_ns = view->now_ns;
    }
    if (r->addition == NULL) {
        promote(h, view);
    } else if (membership_is_removed(view->members, r->removed_id)) {
        propose(h, rcbuf_ref(r->addition), r->removed_id, addition_proposed);
    } else {
        forget_addition(r);
    }
}

/* --- questions -------------------------------------------------------------------------------- */

/* A member that an operator has removed has data but no ticket, and so stays out. */
static enum health_rejoin_verdict judge_unlisted(struct health *h,
                                                 const struct health_rejoin_view *v,
                                                 const struct health_rejoin_question *q)
{
    const bool returns = q->ticket.id != 0 && membership_is_removed(v->members, q->ticket.id);
    if (!returns && !q->newcomer)
        return has_majority(h, v, 0) ? HEALTH_REJOIN_UNLISTED : HEALTH_REJOIN_UNHEALTHY;
    const struct health_ticket old =
        returns ? q->ticket : health_rejoin_vacancy(v->members, &q->who, v->voter_step);
    enum health_rejoin_verdict verdict = check_addition(h, v, old, &q->who);
    if (verdict != HEALTH_REJOIN_TICKET) return verdict;
    if (q->unconfirmed) return HEALTH_REJOIN_ELSEWHERE;
    struct rcbuf *entry = addition_entry(h, v, old, &q->who);
    if (returns) {
        propose(h, entry, old.id, addition_proposed);
    } else {
        propose(h, entry, health_rejoin_successor(old, v->voter_step), newcomer_proposed);
    }
    return HEALTH_REJOIN_WORKING;
}

/* The quorum may need a member that an operator has added, which has no name yet. */
static enum health_rejoin_verdict judge_unstarted(struct health *h,
                                                  const struct health_rejoin_view *v,
                                                  const struct health_rejoin_question *q,
                                                  const struct health_rejoin_answer *a)
{
    if (a->named && !has_majority(h, v, 0)) return HEALTH_REJOIN_UNHEALTHY;
    return q->unconfirmed ? HEALTH_REJOIN_ELSEWHERE : HEALTH_REJOIN_JOIN;
}

static enum health_rejoin_verdict judge_listed(struct health *h, const struct health_rejoin_view *v,
                                               const struct health_rejoin_question *q,
                                               struct health_rejoin_answer *a)
{
    const struct member *m = membership_find(v->members, a->listed.id);
    if (!a->ran && (!a->named || m->is_learner)) return judge_unstarted(h, v, q, a);
    if (!is_silent(h, m->id)) return HEALTH_REJOIN_ALIVE;
    enum health_rejoin_verdict verdict = check_addition(h, v, a->listed, m);
    if (verdict != HEALTH_REJOIN_TICKET) return verdict;
    int64_t wait_ns = back_off_ns(h, v, m->id);
    const bool empty = q->cluster_id == 0 && q->lineage == 0;
    if (wait_ns <= 0 && empty && !m->is_learner) wait_ns = late_volumes_ns(h, v, m->id);
    if (wait_ns > 0) {
        a->wait_ns = wait_ns;
        return HEALTH_REJOIN_BACKS_OFF;
    }
    if (q->unconfirmed) return HEALTH_REJOIN_ELSEWHERE;
    if (q->ticket.id != m->id || q->ticket.voter != a->listed.voter) return HEALTH_REJOIN_TICKET;
    propose_removal(h, v, a->listed);
    return HEALTH_REJOIN_WORKING;
}

static bool differ(uint64_t a, uint64_t b)
{
    return a != 0 && b != 0 && a != b;
}

static bool is_known_to_have_run(struct health *h, const struct health_rejoin_question *q,
                                 raft_id id)
{
    const struct health__tenure *t = tenure_of(h, id);
    ASSERT(t != NULL);
    return t->heard_ns != 0 || id == h->opts.id || id == q->ran_id || id == q->ticket.id;
}

/* The log of a founder or of a restored member ends in term 1. A higher term proves an election
 * only with pre-vote, since otherwise the term also grows while the member is alone. */
static bool saw_election(const struct health *h, const struct raft_status *st)
{
    return raft_term_of(h->raft, st->last) > 1 || (h->opts.pre_vote && st->hard_state.term > 1);
}

static bool is_foreign(const struct health *h, const struct health_rejoin_view *view,
                       const struct health_rejoin_question *q)
{
    return differ(q->cluster_id, view->cluster_id) ||
           (differ(q->lineage, view->lineage) && q->lineage != h->lineage.own.origin);
}

struct health_rejoin_answer health_answer_rejoin(struct health *h,
                                                 const struct health_rejoin_view *view,
                                                 const struct health_rejoin_question *q)
{
    struct health_rejoin_answer a = health_rejoin_describe(view->members, &q->who);
    struct raft_status st;
    raft_status(h->raft, &st);
    bool leads = follow(h, view);
    if (a.listed.id != 0) {
        a.listed.voter |= health_rejoin_stands_in(view->members, a.listed.id, view->voter_step);
        a.ran |= is_known_to_have_run(h, q, a.listed.id);
    }
    a.restored = st.floor > 0 && !saw_election(h, &st);
    a.cluster_ran = st.floor > 0 || saw_election(h, &st);
    a.cluster_id = view->cluster_id;
    a.lead = st.lead;
    a.term = st.hard_state.term;
    if (!leads) {
        a.verdict = HEALTH_REJOIN_FOLLOWS;
    } else if (is_foreign(h, view, q)) {
        a.verdict = HEALTH_REJOIN_FOREIGN;
    } else if (!is_settled(h, view->members)) {
        /* A leader with damaged or diverged data may never apply its change, nor get it
         * committed. */
        a.verdict = health_member_standing(h, h->opts.id).sound ? HEALTH_REJOIN_WORKING
                                                                : HEALTH_REJOIN_UNHEALTHY;
    } else {
        a.verdict = a.listed.id == 0 ? judge_unlisted(h, view, q) : judge_listed(h, view, q, &a);
    }
    return a;
}
