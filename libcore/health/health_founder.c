/* A member that has been alone since it was founded empty.
 *
 * A cluster that was grown from one member keeps the IDs of that founding. If its first member
 * starts on an empty directory, that member founds a second cluster with the same IDs, and knows no
 * peer to ask. Any other member that names only itself founds one with other IDs. Only the requests
 * of the old peers reveal the mistake (doc/decisions/lineage.md). */
#include "health/health_int.h"
#include "pb/raftpb.h"

enum {
    LISTEN_TICKS = 3,      /* the first tick comes at once, so two intervals pass */
    CALL_WITHIN = 2,       /* election timeouts for a caller's handshake and request */
    ESTABLISHED_AFTER = 60 /* election timeouts */
};

bool health__is_alone(const struct health *h)
{
    return h->lineage.wanted.founded_ms != 0;
}

static bool listens(const struct health *h)
{
    return h->lineage.founder.listens > 0;
}

static void set_founded(struct health *h, int64_t founded_ms)
{
    h->lineage.wanted.founded_ms = founded_ms;
    atomic_store(&h->opts.status->lineage.alone, founded_ms != 0);
}

/* The log of a founder has one entry of term 1 for each member. The log of a restored member begins
 * with a snapshot. */
bool health_founds_alone(const struct health *h)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    return health_past(h) == HEALTH_PAST_BEGINNING && st.hard_state.commit == 1 && st.floor == 0;
}

/* If the clock has gone back, the age is not known, and the member counts as established. */
void health__founder_start(struct health *h, const struct health_lineage_start *start)
{
    struct health__founder *f = &h->lineage.founder;
    int64_t founded_ms = start->marks.founded_ms;
    ASSERT(start->wall_ms > 0);
    if (founded_ms == 0 && health_founds_alone(h)) founded_ms = start->wall_ms;
    set_founded(h, start->forced || start->had_others ? 0 : founded_ms);
    if (!health__is_alone(h)) return;
    const uint64_t age_ms = (uint64_t)(start->wall_ms - founded_ms);
    f->age = age_ms > UINT32_MAX ? UINT32_MAX : age_ms * 1000000 / (uint64_t)h->opts.tick_ns;
    f->has_own_url = start->listens;
    if (start->listens && health_founds_alone(h)) f->listens = LISTEN_TICKS;
}

/* A caller that has connected gets time to speak: over TLS, that takes several round trips. */
void health__founder_tick(struct health *h)
{
    struct health__founder *f = &h->lineage.founder;
    const bool awaits_call = atomic_load(&h->opts.status->lineage.callers) > 0 &&
                             f->age < (uint64_t)CALL_WITHIN * h->opts.election_ticks;
    f->age++;
    f->listens -= listens(h) && !awaits_call;
}

void health__founder_committed(struct health *h, const struct raft_entry *entries, size_t count)
{
    for (size_t i = 0; i < count && health__is_alone(h); i++) {
        struct pb_conf_change cc;
        if (entries[i].type == RAFT_ENTRY_NORMAL) continue;
        if (pb_conf_change_decode(rcbuf_bytes(entries[i].data), &cc) < 0 ||
            (cc.node_id != h->opts.id && cc.type != PB_REMOVE_NODE && cc.type != PB_UPDATE_NODE))
            set_founded(h, 0);
    }
}

bool health__founder_heeds_calls(const struct health *h)
{
    if (!health__is_alone(h)) return false;
    const struct health_facts if_called = {
        .alone = true, .listens = listens(h), .unwritten = health__is_unwritten(h), .called = true};
    return !health_permits(health_judge(&if_called), HEALTH_MAY_SERVE);
}

bool health__founder_heeds_other_clusters(const struct health *h)
{
    return health__is_alone(h) && h->lineage.founder.has_own_url &&
           !health_holding(&h->opts.status->lineage.holding).written;
}

bool health__founder_is_claimed(const struct health *h, const struct health_contact *contact)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    /* After a crash, the entry that adds this very peer may be yet to come. */
    const bool replayed = h->seen.had_leader || st.applied >= st.hard_state.commit;
    return contact->claims && health__is_alone(h) && replayed;
}

void health__founder_facts(const struct health *h, struct health_facts *f)
{
    const struct health__lineage *l = &h->lineage;
    const uint64_t own = health_lineage_id(l->own);
    f->alone = health__is_alone(h);
    f->young = l->founder.age < (uint64_t)ESTABLISHED_AFTER * h->opts.election_ticks;
    f->listens = listens(h);
    f->called = l->stranger.id != 0;
    f->claimed = l->stranger.claims;
    f->claimed_by_own = own != 0 && own == health_lineage_id(l->stranger.lineage);
}
