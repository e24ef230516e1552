/* The last step of a start: both halves of the node, from what the WAL and the store hold. */
#include <inttypes.h>

#include "alarm/alarm.h"
#include "base/err.h"
#include "server/boot.h"

static int check_same_member(const struct server *s, struct start *st, struct errmsg *em)
{
    int rc = server__first_cluster(s->config, &st->arena, &st->first, em);
    if (rc < 0) return rc;
    if (st->first.own_id == s->member_id && st->first.cluster_id == s->cluster_id) return 0;
    errmsg_set(em,
               "the empty WAL in %s belongs to member %" PRIx64
               ", but the flags describe member %" PRIx64
               "; start with the original flags, or remove the WAL",
               s->dir.wal, s->member_id, st->first.own_id);
    return E_CONFIG;
}

static int new_raft(struct server *s, const struct raft_restored *restored,
                    const struct raft_entry *first, size_t first_count, struct errmsg *em)
{
    const struct config *c = s->config;
    struct node_raft_opts o = {
        .id = s->member_id,
        .election_ticks = (uint32_t)(c->election_timeout / c->heartbeat_interval),
        .tick_ns = (int64_t)c->heartbeat_interval * 1000000,
        .pre_vote = c->pre_vote,
        .ids = &s->ids,
        .status = &s->status,
        .alloc = s->alloc,
        .log = s->log};
    os_rand.fill(os_rand.arg, &o.seed, sizeof o.seed);
    return node_raft_new(&o, restored, first, first_count, &s->raft.node, em);
}

/* A member that joins has no first entries: it gets the whole log, or a snapshot. */
static int bootstrap_raft(struct server *s, const struct start *st, struct errmsg *em)
{
    const struct raft_restored empty = {.entry_count = 0};
    struct raft_entry *first = NULL;
    size_t count = st->first.count;
    int rc = count > 0 ? node_first_entries(s->alloc, st->first.members, count, &first) : 0;
    if (rc < 0) return rc;
    rc = new_raft(s, &empty, first, count, em);
    raft_entries_free(s->alloc, first, count);
    return rc;
}

static int force_raft(struct server *s, const struct node_disk_state *disk,
                      struct raft_restored *restored, struct errmsg *em)
{
    struct raft_entry *entries = NULL;
    int removed = node_force_new_cluster(s->alloc, s->member_id, disk, restored, &entries, em);
    if (removed <= 0) return removed < 0 ? removed : new_raft(s, restored, NULL, 0, em);
    LOG(s->log, LOG_WARN, "forcing restart member", LOGF_HEX("cluster-id", s->cluster_id),
        LOGF_HEX("local-member-id", s->member_id), LOGF_INT("removed-members", removed),
        LOGF_UINT("commit-index", restored->hard_state.commit));
    size_t kept = restored->entry_count - (size_t)removed;
    int rc = wal_save(s->wal.files, &restored->hard_state, entries + kept, (size_t)removed, em);
    if (rc == 0) rc = wal_sync(s->wal.files, em);
    if (rc == 0) rc = new_raft(s, restored, NULL, 0, em);
    raft_entries_free(s->alloc, entries, restored->entry_count);
    return rc;
}

static int restart_raft(struct server *s, const struct node_disk_state *disk, raft_index floor,
                        struct errmsg *em)
{
    struct raft_restored restored;
    int rc = node_restore(disk, &restored, em);
    if (rc < 0) return rc;
    restored.loadable = true;
    restored.floor = floor;
    if (s->config->force_new_cluster) return force_raft(s, disk, &restored, em);
    return new_raft(s, &restored, NULL, 0, em);
}

static int raft_new_half(struct server *s, struct start *st, struct errmsg *em)
{
    const struct node_disk_state disk = {.hard_state = st->contents.hard_state,
                                         .snapshot_index = st->snapshot.index,
                                         .snapshot_term = st->snapshot.term,
                                         .entries = st->contents.entries,
                                         .entry_count = st->contents.entry_count,
                                         .consistent_index = st->store.consistent_index,
                                         .conf = &st->conf};
    if (st->wal_exists && !node_never_started(&disk)) return restart_raft(s, &disk, st->floor, em);
    int rc = st->wal_exists && !server__joins(s->config) ? check_same_member(s, st, em) : 0;
    return rc < 0 ? rc : bootstrap_raft(s, st, em);
}

static int apply_new_half(struct server *s, struct start *st, struct errmsg *em)
{
    const struct config *c = s->config;
    struct bytes *kept = alloc_new(s->alloc, (c->advertise_client_urls.count + 1) * sizeof *kept);
    if (kept == NULL) return E_NOMEM;
    for (size_t i = 0; i < c->advertise_client_urls.count; i++)
        kept[i] = bytes_str(c->advertise_client_urls.items[i]);
    s->apply.client_urls = kept;
    const struct apply_start start = server__apply_start(&st->store);
    int64_t interval = c->backend_batch_interval == 0 ? 100 * 1000000LL : c->backend_batch_interval;
    struct node_apply_opts o = {
        .apply = {.member_id = s->member_id,
                  .mvcc = s->mvcc,
                  .leases = s->apply.tables->leases,
                  .quota_bytes = c->quota_backend_bytes,
                  .learners_max = c->max_learners > 0 ? (size_t)c->max_learners : 0,
                  .server_version = "3.7.0",
                  .auth_live = s->auth.shared.live,
                  .alloc = s->alloc,
                  .log = s->log},
        .tick_ns = (int64_t)c->heartbeat_interval * 1000000,
        .election_ticks = (uint32_t)(c->election_timeout / c->heartbeat_interval),
        .commit_interval_ns = interval,
        .commit_limit = c->backend_batch_limit > 0 ? (uint64_t)c->backend_batch_limit : 0,
        .snapshot_count = c->snapshot_count,
        .catchup_entries = c->snapshot_catchup_entries,
        .snapshot_index = st->newest_snapshot,
        .replay_index = st->snapshot.index,
        .storage_version = server__storage_version(&st->store),
        .name = bytes_str(c->name),
        .client_urls = kept,
        .client_url_count = c->advertise_client_urls.count,
        .ids = &s->ids,
        .status = &s->status,
        .observer = &s->apply.observer};
    server__observe(s);
    int rc = node_apply_new(&o, &start, &s->apply.node, em);
    if (rc < 0) return rc;
    uint64_t bytes =
        atomic_load(c->quota_backend_in_use ? &s->store.db_in_use_bytes : &s->store.db_bytes);
    apply_set_store_bytes(node_apply_core(s->apply.node), bytes);
    server__note_quota(s, bytes);
    return 0;
}

int server__boot_node(struct server *s, struct start *st, struct errmsg *em)
{
    uint64_t start_ms = (uint64_t)(s->clock.wall_ns(s->clock.arg) / 1000000);
    node_ids_init(&s->ids, s->member_id, start_ms);
    int rc = node_conf_of_members(st->store.members, &st->conf);
    if (rc == 0) rc = raft_new_half(s, st, em);
    if (rc == 0) rc = apply_new_half(s, st, em);
    if (rc < 0) return rc;
    s->face.members = membership_ref(st->store.members);
    s->face.alarms = alarm_ref(st->store.alarms);
    return 0;
}
