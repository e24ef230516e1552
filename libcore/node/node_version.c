/* Decisions about versions (node/node_version.h). */
#include "node/node_version.h"

#include <stdio.h>

#include "node/node_int.h"

enum { PART_LIMIT = 1000 };

/* Reads a number below PART_LIMIT at `*at`; false if there is none. */
static bool parse_part(struct bytes text, size_t *at, uint32_t *out)
{
    size_t start = *at;
    ASSERT(start <= text.len);
    *out = 0;
    while (*at < text.len && text.data[*at] >= '0' && text.data[*at] <= '9' && *out < PART_LIMIT)
        *out = *out * 10 + (uint32_t)(text.data[(*at)++] - '0');
    return *at > start && *out < PART_LIMIT;
}

node_version node_version_parse(struct bytes text)
{
    size_t at = 0;
    uint32_t major = 0;
    uint32_t minor = 0;
    uint32_t patch = 0;
    if (!parse_part(text, &at, &major) || at == text.len || text.data[at++] != '.') return 0;
    if (!parse_part(text, &at, &minor)) return 0;
    if (at == text.len) return NODE_VERSION(major, minor);
    if (text.data[at++] != '.' || !parse_part(text, &at, &patch)) return 0;
    bool ends = at == text.len || text.data[at] == '-' || text.data[at] == '+';
    return ends ? NODE_VERSION(major, minor) : 0;
}

void node_version_text(node_version v, char out[NODE_VERSION_TEXT_BYTES])
{
    ASSERT(v < PART_LIMIT * PART_LIMIT);
    out[0] = '\0';
    if (v == 0) return;
    (void)snprintf(out, NODE_VERSION_TEXT_BYTES, "%u.%u.0", v / PART_LIMIT, v % PART_LIMIT);
}

node_version node_version_next(const struct membership *m, const struct node_versions *servers)
{
    node_version cluster = node_version_parse(membership_version(m));
    struct membership_downgrade downgrade = membership_downgrade(m);
    ASSERT(servers->lowest <= servers->highest);
    if (!servers->complete) return cluster == 0 ? NODE_VERSION_MIN : 0;
    if (cluster == 0 || !downgrade.enabled) return servers->lowest > cluster ? servers->lowest : 0;
    node_version target = node_version_parse(downgrade.target);
    return cluster == target + 1 && servers->lowest == target + 1 ? target : 0;
}

bool node_downgrade_finished(const struct membership *m, const struct node_versions *servers)
{
    struct membership_downgrade downgrade = membership_downgrade(m);
    ASSERT(servers->lowest <= servers->highest);
    if (!downgrade.enabled || !servers->complete) return false;
    node_version target = node_version_parse(downgrade.target);
    return servers->lowest == target && servers->highest == target;
}

int node_downgrade_check(const struct membership *m, node_version target)
{
    node_version cluster = node_version_parse(membership_version(m));
    ASSERT(target != 0);
    if (cluster == 0) return E_CLUSTER_VERSION_UNAVAILABLE;
    if (target + 1 != cluster) return E_INVALID_DOWNGRADE_TARGET_VERSION;
    return membership_downgrade(m).enabled ? E_DOWNGRADE_IN_PROCESS : 0;
}

bool node_version_may_join(node_version own, node_version cluster, bool downgrading)
{
    ASSERT(own != 0);
    if (downgrading) return cluster == own || cluster == own + 1;
    return cluster >= NODE_VERSION_MIN && cluster <= own;
}
