/* The last step of a start: both halves of the node, from what the WAL and the store hold. */
#include <inttypes.h>

#include "alarm/alarm.h"
#include "base/err.h"
#include "base/limits.h"
#include "server/boot.h"
#include "server/cluster/changes.h"
#include "storage/marks.h"

static int check_same_member(const struct server *s, struct start *st, struct errmsg *em)
{
    int rc = server__first_cluster(s, &st->arena, &st->first, em);
    if (rc < 0) return rc;
    if (st->first.own_id == s->member_id && st->first.cluster_id == s->cluster_id) return 0;
    if (s->rejoin.may_ask) { /* it was about to join, whatever --initial-cluster-state says */
        st->first.count = 0;
        return 0;
    }
    errmsg_set(em,
               "the empty WAL in %s belongs to member %" PRIx64
               ", but the flags describe member %" PRIx64
               "; start with the original flags, or remove the WAL",
               s->dir.wal, s->member_id, st->first.own_id);
    return E_CONFIG;
}

/* A start on an empty WAL repeats the founding if the flags give its IDs, as after a restore
 * with the same token. A term shows that the member has joined; no leader has this one. */
static int record_joining(const struct start *st, struct errmsg *em)
{
    const struct raft_hard_state joined = {.term = 1};
    int rc = wal_save(st->files.wal, &joined, NULL, 0, em);
    return rc < 0 ? rc : wal_sync(st->files.wal, em);
}

/* Upstream's tests bring snapshots about with a short log: a follower whose responses are lost must
 * soon fall behind. So the test build gives such a log upstream's window. */
static uint32_t appends_max(const struct config *c)
{
#ifdef FAILPOINTS
    enum { UPSTREAMS = 512 };
    if (c->snapshot_catchup_entries < UPSTREAMS) return UPSTREAMS;
#endif
    return 0;
}

static struct membership *applied_members(void *arg)
{
    struct server *s = arg;
    return s->face.member.members(s);
}

static int raft_new_half(struct server *s, struct start *st, struct errmsg *em)
{
    const struct config *c = s->config;
    bool again = st->wal_exists && storage_is_fresh(&st->files, &st->store.state);
    int rc = again && !server__joins(c) ? check_same_member(s, st, em) : 0;
    if (!st->wal_exists && s->peers.joined != NULL && !server__joins(c))
        rc = record_joining(st, em);
    if (rc < 0) return rc;
    struct storage_raft_opts o = {
        .node = {.id = s->member_id,
                 .election_ticks = (uint32_t)(c->election_timeout / c->heartbeat_interval),
                 .tick_ns = (int64_t)c->heartbeat_interval * 1000000,
                 .pre_vote = c->pre_vote,
                 .floor_by_size = c->origin[CONFIG_snapshot_catchup_entries] == CONFIG_FROM_DEFAULT,
                 .appends_max = appends_max(c),
                 .memory_limit = c->memory_limit,
                 .members = c->strict_reconfig_check ? applied_members : NULL,
                 .members_arg = s,
                 .ids = &s->ids,
                 .status = &s->status,
                 .auth = s->auth.shared.live,
                 .alloc = s->alloc,
                 .log = s->log,
                 .wal_path = s->dir.wal,
                 .store_path = s->dir.db},
        .first = st->first.members,
        .first_count = st->first.count};
    os_rand.fill(os_rand.arg, &o.node.seed, sizeof o.node.seed);
    return storage_new_raft(&st->files, &st->store.state, &o, &s->raft.node, em);
}

static int apply_new_half(struct server *s, struct start *st, struct errmsg *em)
{
    const struct config *c = s->config;
    struct bytes *kept = alloc_new(s->alloc, (c->advertise_client_urls.count + 1) * sizeof *kept);
    if (kept == NULL) return E_NOMEM;
    for (size_t i = 0; i < c->advertise_client_urls.count; i++)
        kept[i] = bytes_str(c->advertise_client_urls.items[i]);
    s->apply.client_urls = kept;
    int64_t interval = c->backend_batch_interval == 0 ? 100 * 1000000LL : c->backend_batch_interval;
    struct node_apply_opts o = {
        .apply = {.member_id = s->member_id,
                  .mvcc = s->mvcc,
                  .leases = s->apply.tables->leases,
                  .quota_bytes = c->quota_backend_bytes,
                  .learners_max = c->max_learners > 0 ? (size_t)c->max_learners : 0,
                  .auth_live = s->auth.shared.live,
                  .gate = {server__cold_may_read, s},
                  .alloc = s->alloc,
                  .log = s->log},
        .tick_ns = (int64_t)c->heartbeat_interval * 1000000,
        .election_ticks = (uint32_t)(c->election_timeout / c->heartbeat_interval),
        .commit_interval_ns = interval,
        .rare_commit_interval_ns = c->backend_batch_interval == 0 ? 10 * interval : 0,
        /* With the commit's own time, a copy of the store's file lacks at most ten seconds. */
        .trickle_commit_interval_ns = c->backend_batch_interval == 0 ? 90 * interval : 0,
        .commit_limit = c->backend_batch_limit > 0 ? (uint64_t)c->backend_batch_limit : 0,
        .run_bytes_max = node_buffer_bytes(c->memory_limit, RUN_BYTES_MAX),
        .snapshot_count = c->snapshot_count,
        .catchup_entries = c->snapshot_catchup_entries,
        .auto_disarm = c->auto_disarm,
        .name = bytes_str(c->name),
        .client_urls = kept,
        .client_url_count = c->advertise_client_urls.count,
        .ids = &s->ids,
        .status = &s->status,
        .observer = &s->apply.observer};
    server__observe(s);
    int rc = storage_new_apply(&st->files, &st->store.state, &o, &s->apply.node, em);
    if (rc < 0) return rc;
    const uint64_t bytes = atomic_load(&s->store.db_in_use_bytes);
    apply_set_store_bytes(node_apply_core(s->apply.node), bytes);
    server__note_quota(s, bytes);
    return 0;
}

/* No member on another machine can have the default peer URL on its list. */
static bool may_have_peers(const struct config *c)
{
    const struct config_list *urls = &c->initial_advertise_peer_urls;
    return urls->count != 1 || strcmp(urls->items[0], "http://localhost:2380") != 0;
}

/* A member that comes from the lobby has heard from all founders there. */
static bool awaits_founders(const struct server *s, const struct start *st)
{
    return !s->config->bootstrap_with_majority && (st->wal_exists || !s->rejoin.may_ask);
}

int server__boot_node(struct server *s, struct start *st, struct errmsg *em)
{
    uint64_t start_ms = (uint64_t)(s->clock.wall_ns(s->clock.arg) / 1000000);
    node_ids_init(&s->ids, s->member_id, start_ms);
    int rc = raft_new_half(s, st, em);
    const struct storage_loaded store = {.state = &st->store.state,
                                         .mvcc = s->mvcc,
                                         .backend = &s->store.backend,
                                         .fresh = storage_is_fresh(&st->files, &st->store.state),
                                         .new_wal = !st->wal_exists,
                                         .forced = st->forced,
                                         .listens = may_have_peers(s->config),
                                         .awaits_founders = awaits_founders(s, st),
                                         .wall_ms = (int64_t)start_ms,
                                         .joined = s->peers.joined};
    if (rc == 0) rc = storage_open_marks(&st->files.storage, &store, s->raft.node, em);
    if (rc == 0) rc = apply_new_half(s, st, em);
    if (rc < 0) return rc;
    s->face.members = membership_ref(st->store.state.members);
    s->face.alarms = alarm_ref(st->store.state.alarms);
    server__log_alarms(s->log, NULL, s->face.alarms);
    return 0;
}
