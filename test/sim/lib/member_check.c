/* What the checker is told of a member after each of its steps, and what must hold of the member alone. */
#include <inttypes.h>

#include "cluster.h"
#include "member.h"

/* Terms and commits only grow; a vote is not changed within a term. */
static void check_monotonic(struct member *m, const struct raft_status *now)
{
    const struct raft_hard_state *was = &m->seen.hard_state;
    const struct raft_hard_state *is = &now->hard_state;
    if (is->term < was->term || is->commit < was->commit || now->applied < m->seen.applied)
        world_fail(m->w, "monotonic: term, commit or applied index of member %" PRIu64 " fell",
                   m->id);
    if (is->term == was->term && was->vote != 0 && is->vote != was->vote)
        world_fail(m->w, "election safety: member %" PRIu64 " changed its vote in term %" PRIu64,
                   m->id, is->term);
}

/* The term of an entry, as far as its memory reaches; 0 behind that, the largest term before the log's end. */
static raft_term term_for_completeness(const struct member *m, const struct raft_status *st,
                                       raft_index index)
{
    if (index > st->last) return UINT64_MAX;
    return raft_term_of(m->raft, index);
}

static void check_leader(struct member *m, const struct raft_status *st)
{
    struct check *c = &m->c->check;
    raft_term term = st->hard_state.term;
    check_leads(c, m->id, term, model_of(&m->conf),
                term_for_completeness(m, st, check_must_have(c, term)));
    m->led = true;
    cluster_leads(m->c, m);
}

/* Paper 5.3: an entry is committed "once the leader that created the entry has replicated it on a majority of the
 * servers": on their disks. */
static void check_quorum(struct member *m, raft_index index, raft_term term)
{
    uint32_t have = 0;
    for (raft_id id = 1; id < NET_HOSTS; id++)
        if (m->c->members[id].used && member__shadow_has(&m->c->members[id], index, term))
            have |= model_bit(id);
    if (!model_quorum(model_of(&m->conf), have))
        world_fail(m->w,
                   "commit: leader %" PRIu64 " commits entry %" PRIu64
                   ", which no quorum of voters has on disk",
                   m->id, index);
}

static void check_commit(struct member *m, const struct raft_status *st, bool leads)
{
    struct check *c = &m->c->check;
    raft_index from = m->seen.hard_state.commit;
    raft_index to = st->hard_state.commit;
    if (from + 1 < st->first) from = st->first - 1; /* a snapshot, of what others have committed */
    for (raft_index i = from + 1; i <= to; i++)
        (void)check_committed(c, m->id, st->hard_state.term, i, raft_term_of(m->raft, i));
    if (!leads || to <= from) return;
    /* Paper 5.4.2: older entries are committed only through one of the leader's own term. Beside a
     * removal, the commit index may stay before that one. */
    while (to < st->last && raft_term_of(m->raft, to) != st->hard_state.term)
        to++;
    check_quorum(m, to, st->hard_state.term);
}

static raft_index first_written(const struct member_write *w)
{
    return w->own_snapshot || w->p.entry_count == 0 ? UINT64_MAX : w->p.entries[0].index;
}

void member__check_stable(struct member *m)
{
    struct raft_status now;
    const struct raft_status *st = &now;
    raft_status(m->raft, &now);
    raft_index from = st->first;
    for (size_t i = 0; i < m->write_count; i++)
        if (m->writes[i].p.snapshot != NULL) return; /* the log is to begin anew behind it */
    for (size_t i = 0; i < m->write_count; i++)
        if (first_written(&m->writes[i]) <= st->stable)
            world_fail(m->w,
                       "durability: member %" PRIu64 " takes entry %" PRIu64
                       " for stable, and a write of it is under way",
                       m->id, st->stable);
    if (st->stable >= from && !member__shadow_has(m, st->stable, raft_term_of(m->raft, st->stable)))
        world_fail(m->w,
                   "durability: member %" PRIu64 " takes entry %" PRIu64
                   " for stable, which is not on its disk",
                   m->id, st->stable);
}

void member__check(struct member *m)
{
    struct raft_status st;
    raft_status(m->raft, &st);
    bool leads = st.state == RAFT_LEADER;
    bool led_before = m->led && m->seen.hard_state.term == st.hard_state.term;
    check_monotonic(m, &st);
    if (leads && !led_before) check_leader(m, &st);
    if (!leads) m->led = false;
    if (st.hard_state.commit != m->seen.hard_state.commit)
        check_commit(m, &st, leads && led_before);
    if (!raft_conf_state_eq(raft_conf(m->raft), &m->conf))
        world_fail(m->w,
                   "configuration: member %" PRIu64
                   " acts under one that its applied entries do not make",
                   m->id);
    m->seen = st;
}
