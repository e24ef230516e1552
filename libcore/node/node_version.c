/* Decisions about versions (node/node_version.h). */
#include "node/node_version.h"

#include "node/node_int.h"

etcd_version node_version_next(const struct membership *m, const struct node_versions *servers)
{
    etcd_version cluster = etcd_version_parse(membership_version(m));
    struct membership_downgrade downgrade = membership_downgrade(m);
    ASSERT(servers->lowest <= servers->highest);
    if (!servers->complete) return cluster == 0 ? ETCD_VERSION_MIN : 0;
    if (cluster == 0 || !downgrade.enabled) return servers->lowest > cluster ? servers->lowest : 0;
    etcd_version target = etcd_version_parse(downgrade.target);
    return cluster == target + 1 && servers->lowest == target + 1 ? target : 0;
}

bool node_downgrade_finished(const struct membership *m, const struct node_versions *servers)
{
    struct membership_downgrade downgrade = membership_downgrade(m);
    ASSERT(servers->lowest <= servers->highest);
    if (!downgrade.enabled || !servers->complete) return false;
    etcd_version target = etcd_version_parse(downgrade.target);
    return servers->lowest == target && servers->highest == target;
}

int node_downgrade_check(const struct membership *m, etcd_version target)
{
    etcd_version cluster = etcd_version_parse(membership_version(m));
    ASSERT(target != 0);
    if (cluster == 0) return E_CLUSTER_VERSION_UNAVAILABLE;
    if (target + 1 != cluster) return E_INVALID_DOWNGRADE_TARGET_VERSION;
    return membership_downgrade(m).enabled ? E_DOWNGRADE_IN_PROCESS : 0;
}

bool node_version_may_join(etcd_version own, etcd_version cluster, bool downgrading)
{
    ASSERT(own != 0);
    if (downgrading) return cluster == own || cluster == own + 1;
    return cluster >= ETCD_VERSION_MIN && cluster <= own;
}
