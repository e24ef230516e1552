/* Checks before a change of members is proposed (node/node_reconfig.h). */
#include "node/node_reconfig.h"

#include "health/condition.h"
#include "node/node_int.h"
#include "pb/raftpb.h"

static bool votes(const struct node_reach *r, uint64_t id)
{
    if (r->status == NULL) return true;
    if (id == r->own_id) return health_standing(health_condition(&r->status->health).reasons).votes;
    return health_standing_of(&r->status->health, id).votes;
}

/* For the changes that lead to the replacement of a member that has stepped aside. */
static struct node_reach counting_all(const struct node_reach *r)
{
    struct node_reach all = *r;
    all.status = NULL;
    return all;
}

static size_t connected_voters(const struct node_reach *r, int64_t ns)
{
    size_t count = 0;
    ASSERT(ns >= 0);
    for (size_t i = 0; i < membership_count(r->members); i++) {
        const struct member *m = membership_at(r->members, i);
        count += !m->is_learner && votes(r, m->id) &&
                 (m->id == r->own_id || r->connected_ns(r->arg, m->id) >= ns);
    }
    return count;
}

bool node_reaches_quorum(const struct node_reach *r, int64_t ns, size_t voter_count)
{
    ASSERT(r->members != NULL);
    return connected_voters(r, ns) > voter_count / 2;
}

int node_may_add(const struct node_reach *r, bool learner)
{
    size_t voters = membership_voter_count(r->members);
    int rc = learner ? 0 : membership_may_add_voter(r->members);
    if (rc < 0 || voters == 1) return rc;
    const struct node_reach counted = learner ? counting_all(r) : *r;
    return node_reaches_quorum(&counted, NODE_HEALTHY_NS, voters + 1) ? 0 : E_UNHEALTHY;
}

int node_may_remove(const struct node_reach *r, uint64_t id)
{
    const struct member *m = membership_find(r->members, id);
    if (m != NULL && m->is_learner) return 0;
    int rc = membership_may_remove(r->members, id);
    if (rc < 0) return rc;
    if (id != r->own_id && r->connected_ns(r->arg, id) < 0) return 0;
    size_t voters = membership_voter_count(r->members);
    ASSERT(voters > 0);
    const struct node_reach counted = votes(r, id) ? *r : counting_all(r);
    return connected_voters(&counted, NODE_HEALTHY_NS) > 1 + (voters - 1) / 2 ? 0 : E_UNHEALTHY;
}

/* The log of a learner that has stopped remains long enough until the leader's grows by a ninth. */
int node_may_promote(const struct node_reach *r, uint64_t id)
{
    int rc = membership_may_promote(r->members);
    if (rc < 0 || r->connected_ns(r->arg, id) >= 0) return rc;
    const size_t voters = membership_voter_count(r->members);
    return node_reaches_quorum(r, 0, voters + 1) ? 0 : E_LEARNER_NOT_READY;
}

/* A change that does not fit the list passes, so that apply gives its proposer the exact error. */
int node_recount(const struct membership *members, struct bytes conf_change)
{
    struct pb_conf_change cc;
    if (pb_conf_change_decode(conf_change, &cc) < 0) return 0;
    const struct member *m = membership_find(members, cc.node_id);
    if (cc.type == PB_REMOVE_NODE) return m != NULL ? membership_may_remove(members, m->id) : 0;
    if (cc.type != PB_ADD_NODE || membership_is_removed(members, cc.node_id)) return 0;
    if (m == NULL) return membership_may_add_voter(members);
    return m->is_learner ? membership_may_promote(members) : 0;
}
