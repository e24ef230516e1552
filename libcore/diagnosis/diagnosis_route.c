/* Matches the members of a list with the addresses that have answered; see route.h. */
#include <string.h>

#include "base/assert.h"
#include "diagnosis/route.h"

bool diagnosis_lists_proxies(const Etcdserverpb__MemberListResponse *list)
{
    return list->n_members > 0 && list->members[0]->id == 0;
}

bool diagnosis_is_from(const Etcdserverpb__MemberListResponse *list, const Etcdserverpb__Member *m,
                       uint64_t cluster_id, uint64_t member_id)
{
    if (m->id == 0) return true;
    return member_id == m->id && (list->header == NULL || cluster_id == list->header->cluster_id);
}

static bool advertises(const Etcdserverpb__Member *m, const char *url)
{
    for (size_t i = 0; i < m->n_clienturls; i++) {
        if (strcmp(m->clienturls[i], url) == 0) return true;
    }
    return false;
}

/* What an address shows of a member, the most telling first. */
enum rank { OWN, OTHER, SILENT, MISLED, UNRELATED };

static enum rank rank_of(const Etcdserverpb__MemberListResponse *list,
                         const Etcdserverpb__Member *m, const struct diagnosis_address *a)
{
    const bool answers = a->answered && diagnosis_is_from(list, m, a->cluster_id, a->member_id);
    if (!advertises(m, a->url)) return answers && m->id != 0 ? OTHER : UNRELATED;
    if (answers) return OWN;
    return a->answered ? MISLED : SILENT;
}

struct diagnosis_route diagnosis_route(const Etcdserverpb__MemberListResponse *list,
                                       const Etcdserverpb__Member *m,
                                       const struct diagnosis_address *addresses, size_t count)
{
    static const enum diagnosis_reach REACHES[] = {[OWN] = DIAGNOSIS_REACHED,
                                                   [OTHER] = DIAGNOSIS_REACHED,
                                                   [SILENT] = DIAGNOSIS_SILENT,
                                                   [MISLED] = DIAGNOSIS_MISLED};
    enum rank best = UNRELATED;
    size_t address = 0;
    for (size_t i = 0; i < count; i++) {
        const enum rank rank = rank_of(list, m, &addresses[i]);
        if (rank >= best) continue;
        best = rank;
        address = i;
    }
    ASSERT(best != UNRELATED);
    return (struct diagnosis_route){REACHES[best], address};
}
