/* The raft half's log: what stays in memory, what is read back from the WAL, and from which index
 * on a follower is sent a snapshot instead.
 *
 *      floor ...... read from the WAL ...... first .... in memory .... applied .... last
 *
 * The floor starts at the snapshot that the member started from, so entries at or below a restored
 * or installed snapshot are never sent. */
#include "node/node_raft_int.h"

enum {
    /* Applied entries kept in memory, so that a new leader rarely has to read the WAL. */
    KEPT_BYTES_MAX = 16 * 1024 * 1024,
    KEPT_ENTRY_OVERHEAD_BYTES = 64
};

/* How long the floor waits for a follower that has just received a snapshot, as upstream. */
#define CATCH_UP_NS INT64_C(30000000000)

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
    ASSERT(last <= n->kept_index);
    while (last < n->kept_index && (last < index || n->kept_bytes > KEPT_BYTES_MAX))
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
    while (n->kept_index < index)
        n->kept_bytes += kept_bytes_of(n, ++n->kept_index);
    evict(n, node__follower_count(n) == 0 ? index : 0);
}

/* Only committed entries count: they drain without the leader's help, so dropping cannot stall the
 * follower for ever. They are summed again whenever the bound exceeds the limit. */
bool node__log_admits(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_APP);
    if (n->backlog_bound > NODE__UNAPPLIED_BYTES_MAX) {
        struct raft_status st;
        raft_status(n->core, &st);
        size_t bytes = 0;
        for (raft_index i = n->kept_index + 1; i <= st.hard_state.commit; i++)
            bytes += kept_bytes_of(n, i);
        n->backlog_bound = bytes;
        if (bytes > NODE__UNAPPLIED_BYTES_MAX) return false;
    }
    for (size_t i = 0; i < m->entry_count; i++)
        n->backlog_bound += rcbuf_bytes(m->entries[i].data).len + KEPT_ENTRY_OVERHEAD_BYTES;
    return true;
}

/* Whether a follower that is being sent a snapshot, or just was, needs entries up to `index`. */
static bool floor_held(struct node_raft *n, raft_index index)
{
    struct raft_progress_status followers[NODE__FOLLOWERS_MAX];
    size_t count = node__followers(n, followers);
    bool lagging = false;
    ASSERT(index > 0);
    for (size_t i = 0; i < count; i++) {
        if (node__transfer_runs(n, followers[i].id)) return true;
        lagging |= followers[i].match < index;
    }
    return lagging && n->now_ns < n->catch_up_until_ns;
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
    raft_index floor = n->floor_wanted < settled_index(&st) ? n->floor_wanted : settled_index(&st);
    if (floor <= st.floor || (leads && floor_held(n, floor))) return;
    evict(n, floor);
    raft_compact(n->core, floor);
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
    if (n->stopping || n->disk_full || raft_step(n->core, m) < 0) return false;
    raft_status(n->core, &after);
    if (after.first == before.first) return false;
    n->kept_index = n->transfers.installing = after.first - 1;
    n->kept_bytes = 0;
    return true;
}
