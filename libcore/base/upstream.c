/* The text of etcd's versions (base/upstream.h). */
#include "base/upstream.h"

#include <stdio.h>

#include "base/assert.h"

/* Reads a number up to ETCD_VERSION_PART_MAX at `*at`; false if there is none. */
static bool parse_part(struct bytes text, size_t *at, uint32_t *out)
{
    size_t start = *at;
    ASSERT(start <= text.len);
    *out = 0;
    while (*at < text.len && text.data[*at] >= '0' && text.data[*at] <= '9' &&
           *out <= ETCD_VERSION_PART_MAX)
        *out = *out * 10 + (uint32_t)(text.data[(*at)++] - '0');
    return *at > start && *out <= ETCD_VERSION_PART_MAX;
}

etcd_version etcd_version_parse(struct bytes text)
{
    size_t at = 0;
    uint32_t major = 0;
    uint32_t minor = 0;
    uint32_t patch = 0;
    if (!parse_part(text, &at, &major) || at == text.len || text.data[at++] != '.') return 0;
    if (!parse_part(text, &at, &minor)) return 0;
    if (at == text.len) return ETCD_VERSION(major, minor);
    if (text.data[at++] != '.' || !parse_part(text, &at, &patch)) return 0;
    bool ends = at == text.len || text.data[at] == '-' || text.data[at] == '+';
    return ends ? ETCD_VERSION(major, minor) : 0;
}

void etcd_version_text(etcd_version v, char out[ETCD_VERSION_TEXT_BYTES])
{
    out[0] = '\0';
    if (v == 0) return;
    (void)snprintf(out, ETCD_VERSION_TEXT_BYTES, "%u.%u.0", etcd_version_major(v),
                   etcd_version_minor(v));
}
