/* The check of doctor that compares the members' own lists of members.
 *
 * A member that takes voters for learners counts a smaller majority, and can commit writes alone.
 * Lists also differ for a moment while a change is applied. So if the survey's lists differ, each
 * member's commit index is read, and then its applied index and its list once more. Only a list
 * that has stayed the same counts. It is compared with the lists of the members whose commit index
 * it had reached, since it must include every change that those show. A member that takes itself
 * for a learner serves no list, so only that role is compared. */
#include "exam.h"

/* Indexed as the survey's probes. */
struct lists {
    bool steady[SURVEY_PROBES_MAX];
    uint64_t committed[SURVEY_PROBES_MAX], applied[SURVEY_PROBES_MAX];
};

static const Etcdserverpb__Member *find(const Etcdserverpb__MemberListResponse *list, uint64_t id)
{
    for (size_t i = 0; i < list->n_members; i++) {
        if (list->members[i]->id == id) return list->members[i];
    }
    return NULL;
}

/* Returns the ID of a learner in `a` that is a voter in `b`, or 0. No voter becomes a learner. */
static uint64_t unpromoted(const Etcdserverpb__MemberListResponse *a,
                           const Etcdserverpb__MemberListResponse *b)
{
    for (size_t i = 0; i < a->n_members; i++) {
        const Etcdserverpb__Member *other = find(b, a->members[i]->id);
        if (a->members[i]->islearner && other != NULL && !other->islearner) return other->id;
    }
    return 0;
}

static bool same_ids(const Etcdserverpb__MemberListResponse *a,
                     const Etcdserverpb__MemberListResponse *b)
{
    bool same = a->n_members == b->n_members;
    for (size_t i = 0; same && i < a->n_members; i++)
        same = find(b, a->members[i]->id) != NULL;
    return same;
}

static bool same_list(const Etcdserverpb__MemberListResponse *a,
                      const Etcdserverpb__MemberListResponse *b)
{
    return same_ids(a, b) && unpromoted(a, b) == 0 && unpromoted(b, a) == 0;
}

/* Returns the ID of a voter in `list` that the member of `p` takes for a learner, or 0. */
static uint64_t missed_promotion(const struct probe *p,
                                 const Etcdserverpb__MemberListResponse *list)
{
    if (p->members != NULL) return unpromoted(p->members, list);
    const Etcdserverpb__Member *self = find(list, p->id);
    return p->status->islearner && self != NULL && !self->islearner ? p->id : 0;
}

static void read_committed(void *arg, struct probe *p, size_t index)
{
    struct lists *l = arg;
    probe_update_status(p);
    l->committed[index] = p->status->raftindex;
}

static void read_again(void *arg, struct probe *p, size_t index)
{
    struct lists *l = arg;
    struct errmsg ignored = {""};
    if (p->serves) (void)probe_read(p);
    probe_update_status(p);
    l->applied[index] = p->status->raftappliedindex;
    if (p->members == NULL) {
        probe_update_status(p);
        l->steady[index] = p->status->islearner;
        return;
    }
    const Etcdserverpb__MemberListResponse *now = ctl_members(p->ctl, PROBE_RPC(p), true, &ignored);
    l->steady[index] = now != NULL && same_list(now, p->members);
}

static void judge(struct exam *x, const struct lists *l, size_t index)
{
    const struct probe *p = x->s->probes[index];
    const struct probe *differing = NULL;
    size_t agree = 0;
    size_t disagree = 0;
    for (size_t i = 0; i < x->s->count; i++) {
        const struct probe *other = x->s->probes[i];
        if (!l->steady[i] || other->members == NULL || l->applied[index] < l->committed[i])
            continue;
        const uint64_t id = missed_promotion(p, other->members);
        if (id != 0) {
            exam_find(x, DOCTOR_BROKEN, p,
                      "stop it and do not restart it, since it may commit writes alone; then "
                      "replace it, or restore the cluster",
                      "takes %s for a learner, but %s knows it as a voter", exam_name_of(x, id),
                      other->name);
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
    exam_find(x, DOCTOR_BROKEN, p,
              "run `member list --consistency s` at both, and replace the one that is wrong",
              "lists other members than %s does", differing->name);
}

static void explain_difference(struct exam *x)
{
    struct lists l = {.steady = {false}};
    survey_each(x->s, read_committed, &l);
    survey_each(x->s, read_again, &l);
    for (size_t i = 0; i < x->s->count; i++) {
        if (l.steady[i]) judge(x, &l, i);
    }
    if (!exam_found_nothing(x)) return;
    exam_find(x, DOCTOR_SKIPPED, NULL, "none; this check runs once all members have caught up",
              "the lists differ, but a change of members may still be in flight");
}

void exam_member_lists(struct exam *x)
{
    const Etcdserverpb__MemberListResponse *newest = survey_members(x->s);
    const struct probe *p = NULL;
    bool differ = false;
    size_t known = 0;
    for (size_t i = 0; newest != NULL && (p = exam_next_up(x, &i)) != NULL;) {
        known += p->members != NULL || p->status->islearner;
        differ |= p->members != NULL ? !same_list(newest, p->members)
                                     : missed_promotion(p, newest) != 0;
    }
    if (differ) {
        explain_difference(x);
    } else {
        exam_report_agreement(x, known, "member lists");
    }
}
