/* The raft half's log: what stays in memory, what is read back from the WAL, and from which index
 * on a follower is sent a snapshot instead.
 *
 *      floor ...... read from the WAL ...... first .... in memory .... applied .... last
 *
 * The floor only rises. It is never below a restored, converted or installed snapshot
 * (storage/sendable.h), nor below a barrier: the addition of a learner that was refused, or an
 * entry that would harm upstream. Otherwise it follows COMPACT_LOG, and with `floor_by_size` only
 * as far as the entries outweigh the store. See doc/decisions/raft.md. */
#include "node/node_admit.h"
#include "node/node_raft_int.h"
#include "node/node_space.h"

enum {
    /* Applied entries kept in memory, so that a new leader rarely has to read the WAL. */
    KEPT_BYTES_MAX = 16 * 1024 * 1024,
    OLD_BYTES_MAX = 1024 * 1024, /* the same limit once they have been kept for KEPT_NS */
    KEPT_ENTRY_OVERHEAD_BYTES = 64
};

#define KEPT_NS INT64_C(10000000000)

/* How long the floor waits for a follower that has just received a snapshot, as upstream. */
#define CATCH_UP_NS INT64_C(30000000000)

void node__log_init(struct node_raft *n, const struct raft_restored *restored)
{
    ASSERT(n->opts.floor_wanted <= restored->snapshot.index);
    n->kept_index = restored->snapshot.index;
    n->floor_wanted = n->opts.floor_wanted;
    n->barrier_index = n->opts.barrier_index;
    n->store_bytes = UINT64_MAX;
    if (n->opts.sizes != NULL) n->sizes = *n->opts.sizes;
    n->opts.sizes = NULL;
}

static size_t kept_bytes_of(const struct node_raft *n, raft_index index)
{
    const struct raft_entry *e = raft_entries(n->core, index, index + 1);
    ASSERT(e != NULL);
    return rcbuf_bytes(e->data).len + KEPT_ENTRY_OVERHEAD_BYTES;
}

/* Drops applied entries from memory: all up to `index`, then the oldest ones above the limit. */
static void evict(struct node_raft *n, raft_index index)
{
    struct raft_status st;
    raft_status(n->core, &st);
    raft_index last = st.first - 1;
    const size_t bytes_max = node_buffer_bytes(n->opts.memory_limit, KEPT_BYTES_MAX);
    ASSERT(last <= n->kept_index);
    while (last < n->kept_index &&
           (last < index || n->kept_bytes > (last < n->old_index ? OLD_BYTES_MAX : bytes_max)))
        n->kept_bytes -= kept_bytes_of(n, ++last);
    if (last >= st.first) raft_evict(n->core, last);
}

/* Returns the last entry that may leave memory: it is applied, and can be read from the WAL. */
static raft_index settled_index(const struct raft_status *st)
{
    ASSERT(st->stable <= st->last);
    return st->applied < st->stable ? st->applied : st->stable;
}

void node__log_applied(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    raft_index index = settled_index(&st);
    ASSERT(index <= st.hard_state.commit);
    while (n->kept_index < index) {
        size_t bytes = kept_bytes_of(n, ++n->kept_index);
        n->kept_bytes += bytes;
        node_log_sizes_add(&n->sizes, n->kept_index, bytes - KEPT_ENTRY_OVERHEAD_BYTES);
    }
    evict(n, raft_follower_count(n->core) == 0 ? index : 0);
}

/* Only committed entries count: they drain without the leader's help, so dropping cannot stall the
 * follower for ever. They are summed again whenever the bound exceeds the limit. */
bool node__log_admits(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_APP);
    const size_t bytes_max = 2 *
                             node_buffer_bytes(n->opts.memory_limit, NODE__UNAPPLIED_BYTES_MAX / 2);
    if (n->backlog_bound > bytes_max) {
        struct raft_status st;
        raft_status(n->core, &st);
        size_t bytes = 0;
        for (raft_index i = n->kept_index + 1; i <= st.hard_state.commit; i++)
            bytes += kept_bytes_of(n, i);
        n->backlog_bound = bytes;
        if (bytes > bytes_max) return false;
    }
    for (size_t i = 0; i < m->entry_count; i++)
        n->backlog_bound += rcbuf_bytes(m->entries[i].data).len + KEPT_ENTRY_OVERHEAD_BYTES;
    return true;
}

/* Whether a follower that is being sent a snapshot, or just was, needs entries up to `index`. */
static bool floor_held(struct node_raft *n, raft_index index)
{
    struct raft_progress_status followers[RAFT_FOLLOWERS_MAX];
    size_t count = raft_followers(n->core, followers);
    bool lagging = false;
    ASSERT(index > 0);
    for (size_t i = 0; i < count; i++) {
        if (node__transfer_runs(n, followers[i].id)) return true;
        lagging |= followers[i].match < index;
    }
    return lagging && n->now_ns < n->catch_up_until_ns;
}

/* The apply half names no member in a change that it has refused. */
void node__log_conf_change(struct node_raft *n, const struct node_to_raft *note)
{
    ASSERT(note->kind == NODE_CONF_CHANGE);
    if (note->conf.type == RAFT_CONF_ADD_LEARNER && note->conf.node_id == 0)
        n->barrier_index = note->index;
}

static raft_index higher(raft_index a, raft_index b)
{
    return a > b ? a : b;
}

static raft_index lower(raft_index a, raft_index b)
{
    return a < b ? a : b;
}

void node__log_barrier(struct node_raft *n, raft_index index)
{
    ASSERT(index > 0);
    n->barrier_index = higher(n->barrier_index, index);
    node__log_step(n);
}

/* A member with an empty log gets the store as soon as upstream would send it: that member would
 * judge every old change of members by its own flags. */
static void raise_floor(struct node_raft *n, const struct raft_status *st, raft_index reach)
{
    raft_index wanted = lower(n->floor_wanted, n->kept_index);
    raft_index floor = n->opts.floor_by_size ? lower(wanted, higher(reach, 1)) : wanted;
    ASSERT(st->floor < st->first);
    if (floor > st->floor && st->state == RAFT_LEADER && floor_held(n, floor)) wanted = floor = 0;
    if (n->barrier_index <= n->kept_index) floor = higher(floor, n->barrier_index);
    evict(n, higher(wanted, floor));
    if (floor > st->floor) raft_compact(n->core, floor);
    node_log_sizes_drop(&n->sizes, floor);
}

/* Returns the lowest index from `from` on that a follower may still ask for, or 0. */
static raft_index needed_from(const struct node_raft *n, raft_index from)
{
    struct raft_progress_status followers[RAFT_FOLLOWERS_MAX];
    size_t count = raft_followers(n->core, followers);
    raft_index lowest = 0;
    ASSERT(from > 0);
    for (size_t i = 0; i < count; i++) {
        raft_index index = higher(followers[i].match, from);
        if (followers[i].next >= from && (lowest == 0 || index < lowest)) lowest = index;
    }
    return lowest;
}

raft_index node_wal_kept_from(const struct node_status *status, int64_t room_bytes)
{
    ASSERT(status != NULL);
    return room_bytes < NODE_PLENTY_BYTES ? 0 : atomic_load(&status->needed_from);
}

void node_raft_store_bytes(struct node_raft *n, uint64_t bytes)
{
    ASSERT(n->core != NULL);
    n->store_bytes = bytes;
}

static void age_entries(struct node_raft *n)
{
    if (n->now_ns < n->ageing_until_ns) return;
    ASSERT(n->now_ns >= 0);
    n->ageing_until_ns = n->now_ns + KEPT_NS;
    n->old_index = n->ageing_index;
    n->ageing_index = n->kept_index;
}

void node__log_step(struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.floor < st.first);
    bool leads = st.state == RAFT_LEADER;
    /* raft only decides that a snapshot is needed; the one that is sent is at least this new. */
    if (leads && st.applied > n->offered_index &&
        raft_set_snapshot(n->core, st.applied, raft_conf(n->core), NULL) == 0)
        n->offered_index = st.applied;
    raft_index reach = node_log_sizes_reach(&n->sizes, n->store_bytes);
    age_entries(n);
    raise_floor(n, &st, reach);
    raft_index from = higher(higher(reach, st.floor), 1);
    atomic_store(&n->opts.status->needed_from, leads ? needed_from(n, from) : 0);
}

int node_raft_loaded(struct node_raft *n, const struct raft_load *load, int rc,
                     struct raft_entry *entries, size_t count)
{
    ASSERT(load->lo < load->hi);
    return raft_loaded(n->core, load, rc, entries, count);
}

void node_raft_snapshot_sent(struct node_raft *n, raft_id id, bool ok)
{
    ASSERT(id != 0);
    if (ok) n->catch_up_until_ns = n->now_ns + CATCH_UP_NS;
    node__transfer_ended(n, id, ok);
}

bool node_raft_snapshot(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_SNAP);
    struct raft_status before;
    struct raft_status after;
    raft_status(n->core, &before);
    if (health_abstains(n->health) || !health_admits_message_if_blank(n->health, m)) return false;
    if (n->stopping || n->disk_full) return false;
    if (m->term >= before.hard_state.term && node__terms_differ(n, m)) return false;
    /* raft takes the sender of a snapshot for the leader, which a donor need not be. */
    bool of_leader = !m->reject || (m->from == before.lead && m->term == before.hard_state.term);
    if (of_leader && raft_step(n->core, m) < 0) return false;
    raft_status(n->core, &after);
    if (after.first == before.first) return health_repair_accepts(n->health, &m->snapshot->meta);
    n->kept_index = n->transfers.installing = after.first - 1;
    n->kept_bytes = 0;
    node_log_sizes_reset(&n->sizes, n->kept_index);
    node__terms_adopt(n, m);
    health_log_replaced(n->health);
    return true;
}
