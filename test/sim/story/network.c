/* What the transport and the start do between machines: dials, refusals, messages, reports and
 * questions. Each arrives at once, or not at all. */
#include <stdio.h>

#include "base/assert.h"
#include "node/node_health.h"
#include "story.h"

enum { ROUNDS_MAX = 1000 };

#define OTHER_CLUSTER "keep,replace,restore"

raft_id listed_id(const struct membership *members, size_t number)
{
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (bytes_eq(m->peer_urls[0], machine_url(number))) return m->id;
    }
    return 0;
}

static bool lists(const struct machine *m, raft_id id)
{
    return membership_find(machine_members(m), id) != NULL ||
           (m->p->joined != NULL && membership_find(m->p->joined, id) != NULL);
}

static bool has_removed(const struct machine *m, raft_id id)
{
    return membership_is_removed(apply_members(node_apply_core(m->p->apply)), id);
}

/* Returns the running member of the same cluster at the URL that `from` has for `id`, or NULL. */
static struct machine *find(const struct machine *from, raft_id id)
{
    const struct process *p = from->p;
    for (size_t i = 0; i < MACHINES && !has_removed(from, id); i++) {
        struct machine *to = &from->story->machines[i];
        const bool known = listed_id(machine_members(from), i) == id || p->callers[i] == id ||
                           (p->joined != NULL && listed_id(p->joined, i) == id);
        if (known && to != from && to->p != NULL &&
            to->volume->cluster_id == from->volume->cluster_id)
            return to;
    }
    return NULL;
}

static bool has_stream(const struct machine *from, const struct machine *to, raft_id id)
{
    return id == to->volume->id && lists(to, from->volume->id) && lists(from, id) &&
           !(from->blocked && to->blocked) &&
           !health_lineages_differ(health_lineage(&from->p->status.health),
                                   health_lineage(&to->p->status.health));
}

static bool shows(const struct machine *from, raft_id id, struct machine *to, bool claims)
{
    const struct health_contact contact = {
        .id = id,
        .lineage = health_lineage(&from->p->status.health),
        .holding = health_holding(&from->p->status.health.lineage.holding),
        .removed = has_removed(to, id),
        .claims = claims};
    const bool admitted = node_admits(&to->p->status, &contact);
    if (!admitted || health_heeds(&to->p->status.health, &contact))
        node_raft_contact(to->p->raft, &contact);
    judge_contact(from, to);
    if (claims) judge_claim(from, to);
    return admitted;
}

/* A request on the raft routes. A refusal shows the lineage of its sender too. */
static bool request(struct machine *from, struct machine *to, raft_id id, bool heartbeat)
{
    const raft_id own = from->volume->id;
    if (to->blocked) return false;
    const bool admitted =
        shows(from, own, to, heartbeat && id == to->volume->id && !lists(to, own));
    const bool removed = admitted && has_removed(to, own);
    if (admitted) to->p->callers[machine_number(from)] = own;
    if (admitted && !removed && id == to->volume->id) return true;
    (void)shows(to, id, from, false);
    if (removed && (!from->p->forced || (from->p->ready && !has_removed(from, id)))) {
        from->p->exits = true;
        (void)snprintf(from->advice, sizeof from->advice, "keep,replace");
    }
    return false;
}

static bool send_store(struct machine *from, struct machine *to, struct raft_message *m)
{
    struct node_apply *apply = from->p->apply;
    const struct apply *core = node_apply_core(apply);
    if (to->p->received != NULL) return false;
    if (node_apply_durable(apply) < apply_index(core)) {
        node_apply_flush(apply); /* for the next attempt */
        return false;
    }
    m->snapshot->meta.index = apply_index(core);
    m->snapshot->meta.term = apply_term(core);
    (void)node_conf_of_members(apply_members(core), &m->snapshot->meta.conf);
    if (!node_raft_snapshot(to->p->raft, m)) return true;
    to->p->received = store_copy(from->story, from->volume->store);
    to->p->received_writes = machine_writes(from);
    return true;
}

void network_send(struct machine *from, struct raft_message *m)
{
    struct machine *to = find(from, m->to);
    const bool snapshot = m->type == RAFT_MSG_SNAP;
    const bool arrives = to != NULL && ((!snapshot && has_stream(from, to, m->to)) ||
                                        request(from, to, m->to, m->type == RAFT_MSG_HEARTBEAT));
    if (snapshot) {
        node_raft_snapshot_sent(from->p->raft, m->to, arrives && send_store(from, to, m));
    } else if (arrives) {
        (void)node_raft_message(to->p->raft, m);
    } else {
        node_raft_unreachable(from->p->raft, m->to);
    }
    raft_message_deinit(m, &from->story->region.alloc);
}

static bool knows_to_have_run(const struct machine *m, raft_id id)
{
    const struct member *listed = membership_find(machine_members(m), id);
    return listed != NULL && health_id_has_run(listed, 1, id);
}

static enum health_answer answer_of(const struct machine *m, raft_id id)
{
    const struct membership *members = machine_members(m);
    struct member listed[RAFT_MEMBERS_MAX];
    const size_t count = membership_count(members);
    for (size_t i = 0; i < count; i++)
        listed[i] = *membership_at(members, i);
    const bool has_log = !atomic_load(&m->p->status.health.lineage.blank);
    return count > 0 ? health_answer_of(listed, count, has_log, id) : HEALTH_NO_ANSWER;
}

static bool ask_peers(struct machine *m)
{
    bool any = false;
    for (raft_id id; m->p != NULL && (id = node_raft_next_question(m->p->raft)) != 0; any = true) {
        const struct machine *to = find(m, id);
        enum health_answer answer = HEALTH_NO_ANSWER;
        if (to != NULL && !to->blocked && health_lists_members(&to->p->status.health))
            answer = answer_of(to, m->volume->id);
        node_raft_answer(m->p->raft, id, answer);
    }
    return any;
}

/* The server itself gives this advice, since the transport refuses another cluster ID. */
static void note_other_clusters(struct machine *m)
{
    for (size_t i = 0; i < MACHINES && m->advice[0] == '\0'; i++) {
        const struct machine *peer = &m->story->machines[i];
        if (peer->p != NULL && peer->volume->cluster_id != m->volume->cluster_id &&
            (listed_id(machine_members(m), i) != 0 ||
             listed_id(machine_members(peer), machine_number(m)) != 0))
            (void)snprintf(m->advice, sizeof m->advice, OTHER_CLUSTER);
    }
}

static void dial_and_report(struct machine *m)
{
    const struct membership *members = machine_members(m);
    struct health_report report;
    for (size_t i = 0; i < membership_count(members); i++) {
        const raft_id id = membership_at(members, i)->id;
        struct machine *to = find(m, id);
        if (to == NULL || has_stream(m, to, id)) continue;
        if (request(m, to, id, false)) (void)shows(to, id, m, false);
    }
    while (node_raft_next_report(m->p->raft, &report)) {
        struct machine *to = find(m, report.to);
        const bool arrives = to != NULL && !to->blocked;
        if (arrives) node_raft_report(to->p->raft, &report);
        if (arrives) judge_contact(m, to);
        node_raft_report_sent(m->p->raft, report.to,
                              arrives ? HEALTH_REPORT_DELIVERED : HEALTH_REPORT_LOST);
    }
}

/* --- the start -------------------------------------------------------------------------------- */

static bool permits(struct machine *m, struct health_facts facts)
{
    const struct health_verdict verdict = health_judge(&facts);
    if (health_permits(verdict, HEALTH_MAY_FOUND)) return true;
    (void)snprintf(m->advice, sizeof m->advice, "%s", health_cause_text(verdict.cause)->code);
    story_note(m->story, "%c does not start: %s", 'a' + (int)machine_number(m), verdict.name);
    return false;
}

static const struct machine *answering(const struct machine *m, size_t number)
{
    const struct machine *peer = &m->story->machines[number];
    const bool asked = (m->initial_cluster >> number & 1) != 0;
    if (!asked || peer->p == NULL || peer->blocked) return NULL;
    return health_lists_members(&peer->p->status.health) ? peer : NULL;
}

/* The first peer that answers decides. */
static bool founds(struct machine *m, struct volume *v)
{
    const size_t own = machine_number(m);
    const struct machine *peer = NULL;
    struct health_facts facts = {.blank = true};
    for (size_t i = 0; i < MACHINES && peer == NULL; i++)
        peer = answering(m, i);
    if (peer != NULL) {
        const struct membership *members = machine_members(peer);
        const struct member *listed = membership_find(members, listed_id(members, own));
        facts.id_has_run = peer->volume->cluster_id >> MACHINES == m->token &&
                           knows_to_have_run(peer, own + 1);
        facts.was_added = listed != NULL && listed->name.len == 0;
    }
    if (!permits(m, facts)) return false;
    v->id = own + 1;
    v->cluster_id = m->token << MACHINES | m->initial_cluster;
    return true;
}

static bool any_knows(const struct machine *m, uint64_t cluster_id, raft_id id)
{
    for (size_t i = 0; i < MACHINES; i++) {
        const struct machine *peer = answering(m, i);
        if (peer != NULL && peer->volume->cluster_id == cluster_id && knows_to_have_run(peer, id))
            return true;
    }
    return false;
}

/* A list that does not fit may be outdated, so the next peer is asked. */
static bool joins(struct machine *m, struct volume *v, struct membership **joined)
{
    (void)snprintf(m->advice, sizeof m->advice, "start-peers,list-peers,found");
    for (size_t i = 0; i < MACHINES; i++) {
        const struct machine *peer = answering(m, i);
        if (peer == NULL) continue;
        const struct membership *members = machine_members(peer);
        const raft_id id = listed_id(members, machine_number(m));
        const struct health_facts facts = {
            .blank = true, .id_has_run = any_knows(m, peer->volume->cluster_id, id)};
        (void)snprintf(m->advice, sizeof m->advice, "join,replace");
        if (id == 0 || !permits(m, facts)) continue;
        *joined = membership_ref((struct membership *)(uintptr_t)members);
        v->id = id;
        v->cluster_id = peer->volume->cluster_id;
        return true;
    }
    return false;
}

bool network_ask_cluster(struct machine *m, struct volume *v, struct membership **joined)
{
    return m->existing ? joins(m, v, joined) : founds(m, v);
}

/* --- time ------------------------------------------------------------------------------------- */

static void settle(struct story *s)
{
    bool any = true;
    for (int round = 0; any; round++) {
        ASSERT(round < ROUNDS_MAX);
        any = false;
        for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
            if (m->p != NULL) any |= machine_work(m);
            any |= ask_peers(m);
        }
    }
}

void story_run(struct story *s, int ticks)
{
    settle(s);
    for (; ticks > 0; ticks--) {
        const int64_t now_ns = (++s->tick + 1) * TICK_NS;
        for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
            if (m->supervised && s->tick % (3 * ELECTION_TICKS) == 0) machine_start(m);
            if (m->p == NULL) continue;
            (void)node_raft_tick(m->p->raft, now_ns);
            node_apply_tick(m->p->apply, now_ns);
            dial_and_report(m);
            if (s->tick % ELECTION_TICKS == 0) note_other_clusters(m);
        }
        settle(s);
    }
}
