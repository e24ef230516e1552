/* Whether the holder of a lease can still renew it once a renamed key has that lease too.
 *
 * A user can renew a lease only while that user may write all of its keys. So a copy of a leased
 * key under a name that the holder may not write makes the original expire. The holder is not
 * known, and every user who may write the original counts. */
#include "base/assert.h"
#include "plan/plan_int.h"

void plan_set_grants(struct plan *p, const struct plan_grant *grants, size_t count)
{
    ASSERT(!p->has_grants);
    p->has_grants = true;
    p->grants = grants;
    p->grant_count = count;
}

static bool may_write(const struct plan_grant *g, struct bytes key)
{
    for (size_t i = 0; g->role != NULL && i < g->role->n_perm; i++) {
        const Authpb__Permission *perm = g->role->perm[i];
        const struct bytes end = bytes_of(perm->range_end.data, perm->range_end.len);
        const int order = bytes_cmp(key, bytes_of(perm->key.data, perm->key.len));
        if (perm->permtype == AUTHPB__PERMISSION__TYPE__READ || order < 0) continue;
        if (end.len == 0 ? order == 0 : bytes_eq(end, bytes_of("", 1)) || bytes_cmp(key, end) < 0)
            return true;
    }
    return g->role == NULL;
}

const char *plan__find_victim(const struct plan *p, struct bytes old_key, struct bytes key)
{
    for (size_t i = 0; i < p->grant_count;) {
        const char *user = p->grants[i].user;
        bool writes_old = false;
        bool writes_new = false;
        for (; i < p->grant_count && p->grants[i].user == user; i++) {
            writes_old |= may_write(&p->grants[i], old_key);
            writes_new |= may_write(&p->grants[i], key);
        }
        if (writes_old && !writes_new) return user;
    }
    return NULL;
}
