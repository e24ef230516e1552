/* The rule `catch-up`: a leader has the entries for a member that lacks clearly fewer bytes than a
 * snapshot. It is not applied across a start, an install, a change of members or a downgrade, each
 * of which may be one of its exceptions. */
#include <inttypes.h>

#include "sim.h"

enum { ENTRY_HEAD_BYTES = 16 };

static uint64_t bytes_up_to(const struct sim *s, raft_index index)
{
    uint64_t bytes = 0;
    size_t count = s->totals.len / sizeof bytes;
    if (index > count) index = count;
    if (index > 0) memcpy(&bytes, s->totals.data + (index - 1) * sizeof bytes, sizeof bytes);
    return bytes;
}

void catch_up_committed(struct sim *s, const struct raft_entry *e)
{
    uint64_t bytes = bytes_up_to(s, e->index) + rcbuf_bytes(e->data).len + ENTRY_HEAD_BYTES;
    (void)buf_put(&s->totals, &bytes, sizeof bytes);
    if (e->type != RAFT_ENTRY_NORMAL) s->changed_at = e->index;
}

/* Returns the lowest index that the host, if it leads, owes a member; else 0. */
static raft_index owed_from(const struct host *h)
{
    const struct sim *s = h->sim;
    const struct raft *core = node_raft_core(h->p->raft);
    raft_index lowest = 0;
    for (raft_id id = 1; id < NET_HOSTS && atomic_load(&h->p->status.leader); id++) {
        struct raft_progress_status pr;
        if (id == h->id || raft_progress(core, id, &pr) < 0) continue;
        if (pr.match <= h->p->log_from || pr.match <= s->changed_at) continue;
        if (pr.match < s->ref.lowered_at) continue;
        uint64_t lacks = bytes_up_to(s, UINT64_MAX) - bytes_up_to(s, pr.match);
        if (2 * lacks < s->plan.transfer_bytes && (lowest == 0 || pr.match < lowest))
            lowest = pr.match;
    }
    return lowest;
}

void catch_up_check(struct host *h)
{
    struct raft_status st;
    raft_index from = owed_from(h);
    raft_status(node_raft_core(h->p->raft), &st);
    if (from == 0 || st.floor <= from) return;
    world_fail(&h->sim->world,
               "catch-up: member %" PRIu64 " would send its store for the entries after %" PRIu64,
               h->id, from);
}

static bool wal_lacks(struct host *h, raft_index index)
{
    struct wal_reader *r = NULL;
    int rc = wal_reader_open(&h->p->wal_opts, h->dir.wal, index, &r, NULL);
    wal_reader_close(r);
    return rc == E_WAL_FILE_NOT_FOUND;
}

void catch_up_purge(struct host *h)
{
    struct sim *s = h->sim;
    bool roomy = !h->wal_full && !h->store_full;
    raft_index owed = roomy && !h->disk_fault ? owed_from(h) : 0;
    bool had = owed != 0 && !wal_lacks(h, owed);
    raft_index from = node_wal_kept_from(&h->p->status, roomy ? INT64_MAX : 0);
    const struct wal_keep keep = {.count = 1 + world_below(&s->world, 2), .from = from};
    s->counts[COUNT_KEPT_SEGMENTS] += storage_purge_wal(&h->p->storage, keep) != 0;
    if (!had || !wal_lacks(h, owed)) return;
    world_fail(&s->world, "catch-up: member %" PRIu64 " deletes entry %" PRIu64, h->id, owed);
}
