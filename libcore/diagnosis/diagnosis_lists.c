/* The check that compares the members' own lists of members.
 *
 * A member that takes voters for learners counts a smaller majority, and can commit writes alone.
 * Lists also differ for a moment while a change is applied. So if the first lists differ, each
 * member's commit index is read, and then its applied index and its list once more. Only a list
 * that has stayed the same counts. It is compared with the lists of the members whose commit index
 * it had reached, since it must include every change that those show. A member that takes itself
 * for a learner serves no list, so only that role is compared. */
#include "diagnosis/diagnosis_int.h"

/* Returns the ID of a learner in `a` that is a voter in `b`, or 0. No voter becomes a learner. */
static uint64_t unpromoted(const Etcdserverpb__MemberListResponse *a,
                           const Etcdserverpb__MemberListResponse *b)
{
    for (size_t i = 0; i < a->n_members; i++) {
        const Etcdserverpb__Member *other = diagnosis_listed(b, a->members[i]->id);
        if (a->members[i]->islearner && other != NULL && !other->islearner) return other->id;
    }
    return 0;
}

static bool same_ids(const Etcdserverpb__MemberListResponse *a,
                     const Etcdserverpb__MemberListResponse *b)
{
    bool same = a->n_members == b->n_members;
    for (size_t i = 0; same && i < a->n_members; i++)
        same = diagnosis_listed(b, a->members[i]->id) != NULL;
    return same;
}

static bool same_list(const Etcdserverpb__MemberListResponse *a,
                      const Etcdserverpb__MemberListResponse *b)
{
    return same_ids(a, b) && unpromoted(a, b) == 0 && unpromoted(b, a) == 0;
}

/* Returns the ID of a voter in `list` that the member of `p` takes for a learner, or 0. */
static uint64_t missed_promotion(const struct diagnosis_member *p,
                                 const Etcdserverpb__MemberListResponse *list)
{
    if (p->members != NULL) return unpromoted(p->members, list);
    const Etcdserverpb__Member *self = diagnosis_listed(list, p->id);
    return p->status->islearner && self != NULL && !self->islearner ? p->id : 0;
}

static void take_second(struct diagnosis *d, struct diagnosis__lists *l, size_t index)
{
    const struct diagnosis_member *p = d->cluster->members[index];
    const struct diagnosis_answer *a = &d->answers[index];
    l->applied[index] = a->earlier->raftappliedindex;
    l->steady[index] = p->members == NULL ? p->status->islearner
                                          : a->members != NULL && same_list(a->members, p->members);
}

static void judge(struct diagnosis *d, const struct diagnosis__lists *l, size_t index)
{
    const struct diagnosis_member *p = d->cluster->members[index];
    const struct diagnosis_member *differing = NULL;
    size_t agree = 0;
    size_t disagree = 0;
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *other = d->cluster->members[i];
        if (!l->steady[i] || other->members == NULL || l->applied[index] < l->committed[i])
            continue;
        const uint64_t id = missed_promotion(p, other->members);
        if (id != 0) {
            diagnosis__find(d, DIAGNOSIS_BROKEN, p,
                            "stop it and do not restart it, since it may commit writes alone; then "
                            "replace it, or restore the cluster",
                            "takes %s for a learner, but %s knows it as a voter",
                            diagnosis__name_of(d, id), other->name);
            return;
        }
        if (p->members == NULL || same_ids(p->members, other->members)) {
            agree++;
        } else if (l->applied[i] >= l->committed[index]) {
            differing = other;
            disagree++;
        }
    }
    if (differing == NULL || agree > disagree) return;
    diagnosis__find(d, DIAGNOSIS_BROKEN, p,
                    "run `member list --consistency s` at both, and replace the one that is wrong",
                    "lists other members than %s does", differing->name);
}

static void explain_difference(struct diagnosis *d, struct diagnosis__lists *l)
{
    for (size_t i = 0; diagnosis__next_up(d, &i) != NULL;)
        take_second(d, l, i - 1);
    for (size_t i = 0; i < d->cluster->count; i++) {
        if (l->steady[i]) judge(d, l, i);
    }
    if (!diagnosis__found_nothing(d)) return;
    diagnosis__find(d, DIAGNOSIS_SKIPPED, NULL,
                    "none; this check runs once all members have caught up",
                    "the lists differ, but a change of members may still be in flight");
}

static enum diagnosis_query compare_first(struct diagnosis *d)
{
    const Etcdserverpb__MemberListResponse *newest = diagnosis_member_list(d->cluster);
    const struct diagnosis_member *p = NULL;
    bool differ = false;
    size_t known = 0;
    for (size_t i = 0; newest != NULL && (p = diagnosis__next_up(d, &i)) != NULL;) {
        known += p->members != NULL || p->status->islearner;
        differ |= p->members != NULL ? !same_list(newest, p->members)
                                     : missed_promotion(p, newest) != 0;
    }
    if (differ) return DIAGNOSIS_STATUS;
    diagnosis__report_agreement(d, known, "member lists");
    return DIAGNOSIS_DONE;
}

enum diagnosis_query diagnosis__member_lists(struct diagnosis *d)
{
    struct diagnosis__lists *l = &d->state->lists;
    const struct diagnosis_member *p = NULL;
    if (d->state->round == 0) return compare_first(d);
    if (d->state->round == 1) {
        for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;)
            l->committed[i - 1] = p->status->raftindex;
        return DIAGNOSIS_MEMBERS;
    }
    explain_difference(d, l);
    return DIAGNOSIS_DONE;
}
