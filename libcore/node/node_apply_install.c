/* Installing a snapshot from the leader: the apply half's part.
 *
 * The snapshot waits in the queue of spans, as a span without entries, so everything that was
 * committed before it is applied to the old store first. When it is at the front, no further work
 * on the old store begins. When none is in flight, the driver is told to switch the files. */
#include "alarm/alarm.h"
#include "health/lineage.h"
#include "mvcc/replace.h"
#include "node/node_apply_int.h"
#include "node/node_apply_repeat_int.h"

int node_snapshot_check(struct raft_snapshot_meta *meta, raft_term leader_term,
                        const struct apply_start *store, struct errmsg *em)
{
    ASSERT(store->members != NULL);
    if (store->consistent_index == meta->index) return 0;
    bool ahead = store->consistent_index > meta->index && store->consistent_term >= meta->term &&
                 store->consistent_term <= leader_term;
    if (!ahead) {
        errmsg_set(em, "the database is at index %llu, term %llu, but the snapshot at %llu, %llu",
                   (unsigned long long)store->consistent_index,
                   (unsigned long long)store->consistent_term, (unsigned long long)meta->index,
                   (unsigned long long)meta->term);
        return E_CORRUPT;
    }
    /* An upstream leader that still replays its WAL names the index it has reached, although its
     * store is further. That state is committed too, so it is taken for what it is. */
    meta->index = store->consistent_index;
    meta->term = store->consistent_term;
    return node_conf_of_members(store->members, &meta->conf);
}

static void drop_old_work(struct node_apply *n)
{
    if (n->compaction.job != NULL) node__drop_compaction(n, NODE__COMPACTION_IDLE);
    node_conf_free(n->snapshot.conf, n->alloc);
    membership_unref(n->snapshot.members);
    n->snapshot = (struct node__snapshot){0};
    n->commit.wanted = false;
    n->commit.dirty_since_ns = -1;
    n->commit.entries = 0;
}

void node__install_step(struct node_apply *n)
{
    ASSERT(node__is_draining(n->store));
    ASSERT(!node__in_entry(n));
    if (node__store_is_busy(n)) return;
    if (!node__defragment_gives_way(n) || node__apply_reserve(n, 1) < 0) return;
    drop_old_work(n);
    const bool halted = node__is_halted(n->store);
    node__store_move(n, halted ? NODE__STORE_HALTED_SWITCHING : NODE__STORE_SWITCHING);
    node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_INSTALL});
}

int node_apply_installed(struct node_apply *n, const struct node_store *store)
{
    raft_index index = store->start.consistent_index;
    ASSERT(node__is_switching(n->store));
    const bool beside_log = n->damage.store_index != 0; /* see node/node_repair.h */
    ASSERT(index == (beside_log ? n->applied : n->spans[n->span_at.head].snapshot_index));
    ASSERT(beside_log || index > n->applied);
    const etcd_version version = node__cluster_version(n);
    int rc = node__apply_reserve(n, NODE__OUTPUTS_PER_STEP);
    if (rc == 0) rc = apply_restart(n->core, &store->start);
    if (rc < 0) return rc;
    apply_use_tables(n->core, store->mvcc, store->leases);
    mvcc_replace(n->opts.apply.mvcc, store->mvcc);
    n->mvcc = store->mvcc;
    n->leases = store->leases;
    node__lease_restart(n);
    mvcc_tick(n->mvcc, n->now_ns / 1000000);
    if (!beside_log) {
        node__drop_first(&n->span_at);
        n->snapshot_last = index;
        n->snapshot_owed = 0;
    } else if (node__cluster_version(n) < version) {
        node__raise_barrier(n); /* the downgrade is among the entries that were skipped */
    }
    node__repaired(n);
    node__store_move(n, NODE__STORE_IN_USE);
    n->applied = n->durable = index;
    n->storage_version = store->storage_version;
    health_sample_put(&n->opts.status->health, index, mvcc_digest(n->mvcc));
    node__holding_publish(n);
    atomic_store(&n->opts.status->applied, index);
    atomic_store(&n->opts.status->others_disk_alarms, false); /* a store has no causes */
    node__tell_tables(n);
    node__void_proofs(n);
    return 0;
}
