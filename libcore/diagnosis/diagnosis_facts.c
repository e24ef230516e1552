/* What follows directly from the members' statuses, lists and metrics. */
#include <stdio.h>
#include <string.h>

#include "base/prom_read.h"
#include "base/text.h"
#include "diagnosis/facts.h"

bool diagnosis_has_reason(const struct diagnosis_member *m, enum health_reason reason)
{
    const size_t prefix_len = strlen(HEALTH_REASON_PREFIX);
    for (size_t i = 0; i < m->status->n_errors; i++) {
        const char *text = m->status->errors[i];
        if (strncmp(text, HEALTH_REASON_PREFIX, prefix_len) == 0 &&
            strcmp(text + prefix_len, health_reason_row(reason)->name) == 0)
            return true;
    }
    return false;
}

bool diagnosis_is_closed(const struct diagnosis_member *m)
{
    return diagnosis_has_reason(m, HEALTH_STORE_DAMAGED) ||
           diagnosis_has_reason(m, HEALTH_DIVERGED);
}

bool diagnosis_is_brief(const Etcdserverpb__StatusResponse *status)
{
    return status->version[0] == '\0';
}

const struct diagnosis_member *diagnosis_newest(const struct diagnosis_cluster *c, bool with_list)
{
    const struct diagnosis_member *best = NULL;
    for (size_t i = 0; i < c->count; i++) {
        const struct diagnosis_member *m = c->members[i];
        if (m->status == NULL || (with_list && m->members == NULL)) continue;
        if (best == NULL || diagnosis_is_closed(m) < diagnosis_is_closed(best) ||
            (diagnosis_is_closed(m) == diagnosis_is_closed(best) &&
             m->status->raftappliedindex > best->status->raftappliedindex))
            best = m;
    }
    return best;
}

const Etcdserverpb__MemberListResponse *diagnosis_member_list(const struct diagnosis_cluster *c)
{
    const struct diagnosis_member *source = diagnosis_newest(c, true);
    return source == NULL ? NULL : source->members;
}

const Etcdserverpb__Member *diagnosis_listed(const Etcdserverpb__MemberListResponse *list,
                                             uint64_t id)
{
    for (size_t i = 0; list != NULL && i < list->n_members; i++) {
        if (list->members[i]->id == id) return list->members[i];
    }
    return NULL;
}

struct diagnosis_build diagnosis_build(struct bytes metrics)
{
    struct diagnosis_build b = {"", ""};
    struct prom_sample s;
    size_t at = 0;
    if (!prom_next(metrics, "etcd_server_build_info", &at, &s)) return b;
    int found = sscanf((const char *)s.labels.data,
                       "commit=\"%47[-+.0-9A-Za-z]\",release=\"%31[-+.~0-9A-Za-z]", b.commit,
                       b.release);
    return found == 2 ? b : (struct diagnosis_build){"", ""};
}

void diagnosis_build_text(const struct diagnosis_build *b, char out[DIAGNOSIS_BUILD_TEXT_BYTES])
{
    (void)snprintf(out, DIAGNOSIS_BUILD_TEXT_BYTES, "%s (%s)", b->release, b->commit);
    if (b->release[0] == '\0') (void)snprintf(out, DIAGNOSIS_BUILD_TEXT_BYTES, "unknown");
}

void diagnosis_memory_text(struct bytes metrics, char out[DIAGNOSIS_MEMORY_TEXT_BYTES])
{
    const double resident = prom_sum(metrics, "etcd_server_memory_resident_bytes", "");
    const double in_use = prom_sum(metrics, "etcd_server_memory_in_use_bytes", "");
    const double index = prom_sum(metrics, "etcd_server_memory_index_bytes", "");
    const double parts[] = {resident, index, in_use - index, resident - in_use};
    char sizes[sizeof parts / sizeof *parts][TEXT_SIZE_BYTES_MAX];
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        text_size(parts[i] > 0 && parts[i] < (double)INT64_MAX ? (uint64_t)parts[i] : 0, sizes[i]);
    (void)snprintf(out, DIAGNOSIS_MEMORY_TEXT_BYTES,
                   "uses %s: %s for the index of %.0f keys; %s for %.0f watchers, leases, "
                   "connections and requests; %s for libraries or not yet returned",
                   sizes[0], sizes[1], prom_sum(metrics, "etcd_debugging_mvcc_keys_total", ""),
                   sizes[2], prom_sum(metrics, "etcd_debugging_mvcc_watcher_total", ""), sizes[3]);
}
