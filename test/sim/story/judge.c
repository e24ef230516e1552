/* The checks of a story, and its end, at which the operator does what the members advise. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "story.h"

enum {
    MEMORY_TICKS = 50 * ELECTION_TICKS, /* for which a peer with the data may just be restarting */
    PATIENCE_TICKS = 12 * ELECTION_TICKS,
    ADVICE_ROUNDS = 8
};

static int name_of(const struct machine *m)
{
    return 'a' + (int)machine_number(m);
}

void story_note(const struct story *s, const char *format, ...)
{
    va_list args;
    if (!s->tracing) return;
    va_start(args, format);
    printf("%6" PRId64 " ", s->tick);
    (void)vprintf(format, args);
    printf("\n");
    va_end(args);
}

void story_fail(struct story *s, const char *format, ...)
{
    va_list args;
    if (s->failure.text[0] != '\0') return;
    va_start(args, format);
    (void)vsnprintf(s->failure.text, sizeof s->failure.text, format, args);
    va_end(args);
    story_note(s, "FAILED: %s", s->failure.text);
}

/* --- during the story ------------------------------------------------------------------------- */

static bool has_client_data(const struct machine *m)
{
    return health_holding(&m->p->status.health.lineage.holding).written;
}

/* A stray must not stop a cluster that has a leader, so there only a listed peer counts. */
void judge_contact(const struct machine *from, struct machine *to)
{
    if (has_client_data(to) || !has_client_data(from) || to->blocked) return;
    if (from->volume->cluster_id != to->volume->cluster_id) return;
    const bool heeded = (to->initial_cluster >> machine_number(from) & 1) != 0 ||
                        to->initial_cluster == 1U << machine_number(to) ||
                        atomic_load(&to->p->status.term) <= 1;
    if (heeded && (volume_writes(from->volume) & from->story->wanted) != 0)
        to->p->informed_tick = to->story->tick + 1;
}

void judge_claim(const struct machine *leader, struct machine *to)
{
    const bool sole = to->initial_cluster == 1U << machine_number(to);
    const uint64_t wanted = to->story->wanted;
    to->volume->claimed |= sole && volume_writes(to->volume) == 0 && wanted != 0 &&
                           (wanted & ~volume_writes(leader->volume)) == 0;
}

/* A serializable read needs no leader. */
void judge_reads(struct story *s)
{
    for (const struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (m->p == NULL || !m->p->ready || health_condition(&m->p->status.health).refuses ||
            (machine_writes(m) & s->given_up) == 0)
            continue;
        size_t others = 0;
        for (const struct machine *o = s->machines; o < s->machines + MACHINES; o++) {
            others += judge_serves_wanted(o) && o->volume->cluster_id == m->volume->cluster_id &&
                      listed_id(machine_members(m), machine_number(o)) == o->volume->id;
        }
        if (others > membership_count(machine_members(m)) / 2)
            story_fail(s, "stale: %c serves what a majority has given up", name_of(m));
    }
}

static bool has_voted_for(const struct machine *m, const struct machine *leader)
{
    const struct node_status *won = &leader->p->status;
    return m->p != NULL && m->volume->cluster_id == leader->volume->cluster_id &&
           atomic_load(&m->p->status.term) == atomic_load(&won->term) &&
           atomic_load(&m->p->status.vote) == leader->volume->id;
}

static bool is_blank(const struct volume *v)
{
    return v->snapshot_index == 0 &&
           (v->entry_count == 0 || v->entries[v->entry_count - 1].term == 1);
}

/* Returns true if one of the leader's voters, which `blank` could ask, knew that it had run. */
static bool is_known(const struct machine *blank, const struct machine *leader)
{
    const struct story *s = leader->story;
    for (const struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (m == blank || m->blocked || !has_voted_for(m, leader)) continue;
        const struct member *listed = membership_find(machine_members(m), blank->volume->id);
        if (listed != NULL && listed->client_url_count > 0) return true;
    }
    return false;
}

/* Returns a member on the leader's list whose mounted volume has wanted writes. */
static const struct machine *founder_with_data(const struct machine *leader)
{
    const struct story *s = leader->story;
    for (const struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        const struct volume *v = m->volume;
        if (listed_id(machine_members(leader), machine_number(m)) == v->id &&
            v->cluster_id == leader->volume->cluster_id && v->id != 0 &&
            (volume_writes(v) & s->wanted) != 0)
            return m;
    }
    return NULL;
}

/* A leader of the same data that lacks writes overwrites them. No design prevents that if its
 * voters have forgotten them, and none knows that. */
void judge_election(struct machine *leader)
{
    struct story *s = leader->story;
    const uint64_t has = volume_writes(leader->volume);
    story_note(s, "%c leads", name_of(leader));
    if ((s->wanted & ~has) == 0) return;
    for (const struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (has_voted_for(m, leader) && is_blank(m->volume) && is_known(m, leader)) {
            story_fail(s,
                       "lost: %c lacks a write, and is elected by %c, which is known to have run",
                       name_of(leader), name_of(m));
        }
    }
    const struct machine *holder = founder_with_data(leader);
    if (!s->with_majority && has == 0 && leader->volume->snapshot_index == 0 && holder != NULL) {
        story_fail(s, "empty: %c is elected without the data of the initial member %c",
                   name_of(leader), name_of(holder));
    }
    if ((s->wanted & has) == 0) return;
    story_note(s, "nobody can know of the writes %" PRIx64, s->wanted & ~has);
    s->wanted &= has;
    s->unknowable = true;
}

void judge_write(struct machine *m)
{
    struct story *s = m->story;
    if (!machine_serves(m) || s->write_count == WRITES_MAX) return;
    const struct process *p = m->p;
    for (const struct machine *o = s->machines; o < s->machines + MACHINES; o++) {
        if (o->p != NULL && o->p->number < p->number &&
            listed_id(machine_members(o), machine_number(m)) != 0)
            judge_contact(o, m); /* it has been dialing, and is about to get through */
    }
    const uint64_t has = volume_writes(m->volume);
    const bool informed = m->volume->claimed ||
                          (p->informed_tick != 0 && s->tick - p->informed_tick < MEMORY_TICKS);
    const bool empty = !has_client_data(m);
    const unsigned write = s->write_count++;
    if (!machine_put(m, write)) return;
    story_note(s, "%c acknowledges write %u", name_of(m), write);
    const uint64_t now = volume_writes(m->volume);
    if ((s->wanted & ~now) == 0 && (has & s->given_up) == 0) {
        s->wanted |= UINT64_C(1) << write;
    } else if (empty && informed && (s->wanted & now) == 0) {
        story_fail(s, "empty: %c takes a write, although it could know of the data", name_of(m));
    }
}

void judge_count_copies(struct story *s)
{
    uint64_t copies = 0;
    for (const struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        copies |= volume_writes(m->volume);
        if (m->unmounted != NULL) copies |= volume_writes(m->unmounted);
    }
    s->wanted &= copies;
}

/* --- the end ---------------------------------------------------------------------------------- */

static bool is_member(const struct machine *m)
{
    return (m->story->members >> machine_number(m) & 1) != 0;
}

bool judge_serves_wanted(const struct machine *m)
{
    if (!machine_serves(m)) return false;
    const uint64_t writes = machine_writes(m);
    return (m->story->wanted & ~writes) == 0 && (writes & m->story->given_up) == 0;
}

static bool agree(const struct machine *a, const struct machine *b)
{
    return b->p != NULL && machine_writes(a) == machine_writes(b) &&
           atomic_load(&a->p->status.lead) == atomic_load(&b->p->status.lead);
}

/* Returns a member that does not serve the data, or not as one cluster with the others. */
static const struct machine *odd_one(const struct story *s)
{
    const struct machine *first = NULL;
    for (const struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (!is_member(m)) continue;
        if (!judge_serves_wanted(m)) return m;
        if (first == NULL) first = m;
        if (!agree(m, first)) return m;
    }
    return NULL;
}

/* Of two equal copies, the better one is that whose member does not exit at each start. */
static int worth(const struct machine *m)
{
    const uint64_t writes = volume_writes(m->volume);
    return 4 * __builtin_popcountll(writes & m->story->wanted) +
           2 * (m->volume->hard_state.term > 1) + (m->p != NULL) -
           (writes & m->story->given_up ? 8 * WRITES_MAX : 0);
}

static struct machine *best_copy(struct story *s)
{
    struct machine *best = NULL;
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (is_member(m) && m->volume->id != 0 && (best == NULL || worth(m) > worth(best)))
            best = m;
    }
    return best;
}

static void stop_all(struct story *s)
{
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        machine_kill(m);
        m->supervised = false;
    }
}

static bool continue_from_survivor(struct story *s, bool restore)
{
    struct machine *best = best_copy(s);
    if (best == NULL) return false;
    stop_all(s);
    story_force(best);
    if (restore) {
        story_restore(s, s->members, best->volume, true);
        return true;
    }
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (is_member(m) && m != best) (void)story_replace(m);
    }
    return true;
}

static bool take_step(struct machine *m, const char *step, bool drastic)
{
    if (strcmp(step, "replace") == 0) return story_replace(m);
    if (strcmp(step, "found") == 0 && best_copy(m->story) == NULL) {
        story_rebuild(m->story, m->story->members);
        return true;
    }
    if (strcmp(step, "join") == 0 && !m->existing) {
        m->existing = true;
        machine_start(m);
        return true;
    }
    if (strcmp(step, "unforce") == 0 && m->keeps_force) {
        m->keeps_force = false;
        machine_start(m);
        return true;
    }
    const bool restore = strcmp(step, "restore") == 0;
    return drastic && (restore || strcmp(step, "force") == 0) &&
           continue_from_survivor(m->story, restore);
}

/* All members run on their own volumes by now. Of two that serve, the one with the data stays. */
static bool follow_advice(struct story *s, bool drastic)
{
    bool any = false;
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        char steps[CODE_BYTES_MAX];
        char *rest = NULL;
        if (!is_member(m) || (judge_serves_wanted(m) && agree(m, best_copy(s)))) continue;
        const bool has_verdict = m->advice[0] != '\0' || m->p == NULL;
        memcpy(steps, has_verdict ? m->advice : m->p->isolation_advice, sizeof steps);
        for (char *at = steps, *step; (step = strtok_r(at, ",", &rest)) != NULL; at = NULL) {
            if (!take_step(m, step, drastic)) continue;
            story_note(s, "the advice of %c was followed: %s", name_of(m), step);
            if (drastic) return true;
            any = true;
            break;
        }
    }
    return any;
}

static bool recovers(struct story *s)
{
    for (int i = 0; i < PATIENCE_TICKS; i += ELECTION_TICKS) {
        story_run(s, ELECTION_TICKS);
        if (odd_one(s) == NULL) return true;
    }
    return false;
}

static bool leads_in(const struct machine *m, uint64_t cluster_id, raft_term term)
{
    return m->p != NULL && m->volume->cluster_id == cluster_id &&
           atomic_load(&m->p->status.term) == term && atomic_load(&m->p->status.leader);
}

/* Returns true if a member that was rolled back leads a list without the other leader of its term.
 * Neither hears of a higher term, and a follower of both takes their entries for the same. */
static bool has_two_leaders(const struct story *s)
{
    for (const struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        const struct volume *v = m->volume;
        if (!v->rewound || !leads_in(m, v->cluster_id, v->hard_state.term)) continue;
        for (const struct machine *o = s->machines; o < s->machines + MACHINES; o++) {
            if (leads_in(o, v->cluster_id, v->hard_state.term) &&
                membership_find(machine_members(m), o->volume->id) == NULL)
                return true;
        }
    }
    return false;
}

void judge_end(struct story *s)
{
    story_note(s, "the end");
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        m->blocked = m->stalled = false;
        story_mount(m);
    }
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (is_member(m)) machine_start(m);
    }
    for (int round = 0; !recovers(s); round++) {
        const struct machine *odd = odd_one(s);
        if (!s->mishap) {
            story_fail(s, "stuck: %c needs advice after correct steps", name_of(odd));
        } else if (round == ADVICE_ROUNDS || !(follow_advice(s, false) || follow_advice(s, true))) {
            if (s->unknowable && has_two_leaders(s)) return;
            story_fail(s, "%s: no advice makes %c serve the data",
                       machine_serves(odd) ? "wrong" : "stuck", name_of(odd));
        }
        if (s->failure.text[0] != '\0') return;
    }
}
