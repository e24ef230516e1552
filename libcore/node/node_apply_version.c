/* The leader's upkeep of the cluster version and of stale alarms, and every member's upkeep of its
 * storage version (test/spec/walkthroughs.md, section 9). */
#include "alarm/alarm.h"
#include "health/condition.h"
#include "node/node_apply_int.h"

typedef Etcdserverpb__InternalRaftRequest request_msg;

etcd_version node__cluster_version(const struct node_apply *n)
{
    ASSERT(n->core != NULL);
    return etcd_version_parse(membership_version(apply_members(n->core)));
}

static void propose_version(struct node_apply *n, etcd_version version)
{
    char text[ETCD_VERSION_TEXT_BYTES];
    ASSERT(version != 0);
    if (version == n->version_proposed && n->now_ns < n->version_retry_ns) return;
    n->version_proposed = version;
    n->version_retry_ns = n->now_ns + NODE__VERSION_CHECK_NS;
    etcd_version_text(version, text);
    Membershippb__ClusterVersionSetRequest set = MEMBERSHIPPB__CLUSTER_VERSION_SET_REQUEST__INIT;
    set.ver = text;
    request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    req.cluster_version_set = &set;
    (void)node__propose_as_leader(n, &req);
}

static void propose_downgrade_end(struct node_apply *n)
{
    Membershippb__DowngradeInfoSetRequest set = MEMBERSHIPPB__DOWNGRADE_INFO_SET_REQUEST__INIT;
    request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    ASSERT(n->primary);
    req.downgrade_info_set = &set;
    LOG(n->opts.apply.log, LOG_INFO, "the cluster has been downgraded");
    (void)node__propose_as_leader(n, &req);
}

void node_apply_versions(struct node_apply *n, const struct membership *asked,
                         const etcd_version *versions)
{
    const struct membership *m = apply_members(n->core);
    struct node_versions servers = {ETCD_VERSION_OWN, ETCD_VERSION_OWN, true};
    ASSERT(n->versions_asked);
    n->versions_asked = false;
    if (!n->primary || asked != m) return; /* a change of members makes the next check due */
    for (size_t i = 0; i < membership_count(m); i++) {
        if (membership_at(m, i)->id == n->opts.apply.member_id) continue;
        servers.complete &= versions[i] != 0;
        if (versions[i] != 0 && versions[i] < servers.lowest) servers.lowest = versions[i];
        if (versions[i] > servers.highest) servers.highest = versions[i];
    }
    etcd_version next = node_version_next(m, &servers);
    /* The fallback must not follow a first version that is still on its way, and so lower it. */
    if (next == ETCD_VERSION_MIN && n->version_proposed != 0) next = n->version_proposed;
    if (next != 0) propose_version(n, next);
    if (node_downgrade_finished(m, &servers)) propose_downgrade_end(n);
}

static void check_versions(struct node_apply *n)
{
    struct membership *m = apply_members(n->core);
    ASSERT(!n->versions_asked);
    /* The cluster version cannot rise above the leader's own. */
    bool settled = etcd_version_parse(membership_version(m)) >= ETCD_VERSION_OWN;
    if (settled && !membership_downgrade(m).enabled) return;
    if (node__apply_reserve(n, 1) < 0) return;
    n->versions_asked = true;
    if (membership_count(m) == 1) {
        const etcd_version unused = 0;
        node_apply_versions(n, m, &unused);
        return;
    }
    node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_ASK_VERSIONS,
                                                  .u.members = membership_ref(m)});
}

/* Upstream keeps the alarm of a removed member, and with it refuses writes for good. Member ID 0
 * stands for the whole cluster and is never among the removed. A restore forgets the members, but
 * not their alarms. If the space is still short, a present member raises its own. */
static bool is_stale(const struct node_apply *n, struct pb_alarm alarm)
{
    const struct membership *members = apply_members(n->core);
    if (membership_is_removed(members, alarm.member_id)) return true;
    if (alarm.type != ALARM_NOSPACE || alarm.member_id == 0) return false;
    if (membership_find(members, alarm.member_id) == NULL) return n->opts.auto_disarm;
    if (n->alarms_due_ns == 0 || n->now_ns < n->alarms_due_ns) return false;
    return atomic_load(&n->opts.status->others_disk_alarms) &&
           health_has_left_alarm(&n->opts.status->health, alarm.member_id);
}

static void clear_stale_alarms(struct node_apply *n)
{
    const struct alarms *alarms = apply_alarms(n->core);
    ASSERT(n->primary);
    for (size_t i = 0; i < alarm_count(alarms); i++) {
        struct pb_alarm alarm = alarm_at(alarms, i);
        if (alarm.member_id == 0 || !is_stale(n, alarm)) continue;
        Etcdserverpb__AlarmRequest clear = ETCDSERVERPB__ALARM_REQUEST__INIT;
        clear.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
        clear.memberid = alarm.member_id;
        clear.alarm = (Etcdserverpb__AlarmType)alarm.type;
        request_msg req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
        req.alarm = &clear;
        LOG(n->opts.apply.log, LOG_INFO,
            "clearing the alarm of a removed member, or of one that cannot clear it",
            LOGF_HEX("member-id", alarm.member_id));
        (void)node__propose_as_leader(n, &req);
    }
}

void node__upkeep_step(struct node_apply *n)
{
    ASSERT(n->primary);
    if (n->now_ns < n->version_due_ns || n->versions_asked || n->stopping) return;
    n->version_due_ns = n->now_ns + NODE__VERSION_CHECK_NS;
    check_versions(n);
    clear_stale_alarms(n);
}

/* A lower storage version is written only after the forced snapshot, so that an older server never
 * replays an entry that it does not know. */
void node__storage_version_step(struct node_apply *n)
{
    ASSERT(n->core != NULL);
    if (!n->storage_version_due || n->stopping || node__is_installing(n->store)) return;
    etcd_version wanted = node__cluster_version(n);
    if (wanted < n->storage_version && n->snapshot_owed != 0) return;
    if (node__apply_reserve(n, 1) < 0) return;
    n->storage_version_due = false;
    if (wanted < ETCD_VERSION_STORED_MIN || wanted == n->storage_version) return;
    n->storage_version = wanted;
    node__apply_out(
        n, (struct node_apply_output){.kind = NODE_APPLY_STORAGE_VERSION, .u.version = wanted});
}
