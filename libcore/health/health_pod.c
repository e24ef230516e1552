/* The decision of a pod (health/pod.h). */
#include "base/assert.h"
#include "health/pod.h"

static const char *const CAUSES[HEALTH_POD_CAUSES] = {
    [HEALTH_POD_NO_CAUSE] = "",
    [HEALTH_POD_NO_SOURCE] = "the backup is not ready; see the log of the pod that fetches it",
    [HEALTH_POD_RESIZING] = "a pod that lacks the new number of members neither restores nor "
                            "bootstraps; if no roll replaces this pod, delete it",
    [HEALTH_POD_UNMARKED] = "the setup job has not recorded the lower number of members; if that "
                            "job cannot run, see \"The setup job\" in kubernetes.md",
    [HEALTH_POD_UNPROMISED] = "not all members have stopped; a restore needs every pod",
    [HEALTH_POD_PROMISED] = "the first pod has not finished or abandoned the restore",
    [HEALTH_POD_NO_WITNESS] = "a silent pod may have newer data; start the first pod, or delete "
                              "its claim if that is lost",
    [HEALTH_POD_OUTDATED] = "the data may predate a restore whose volume is lost; restore a "
                            "backup, or delete the ConfigMap of the mark to serve this data",
    [HEALTH_POD_INCOMPLETE] = "no pod that answers has data, and a new cluster needs every pod",
    [HEALTH_POD_ALL_LOST] = "no pod has data, but the cluster has served; restore a backup, or "
                            "consent to a new cluster, with a higher number than this line's; see "
                            "\"All volumes are lost\" in kubernetes.md"};

const char *health_pod_cause_text(enum health_pod_cause cause)
{
    ASSERT(cause < HEALTH_POD_CAUSES);
    return CAUSES[cause];
}

/* The reports, summed up. */
struct census {
    bool all_answered, any_data;
    bool any_runs;            /* among the pods with data */
    uint64_t newest;          /* the highest number among those */
    uint64_t lowest, highest; /* among all pods */
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static struct census census_of(const struct health_pod_facts *f)
{
    struct census c = {.all_answered = true, .lowest = UINT64_MAX};
    ASSERT(f->own < f->count);
    ASSERT(f->count <= HEALTH_PODS_MAX);
    for (const struct health_pod_report *r = f->reports; r < f->reports + f->count; r++) {
        c.all_answered &= r->answered;
        c.highest = larger(c.highest, r->number);
        if (r->number < c.lowest) c.lowest = r->number;
        if (!r->has_data) continue;
        c.any_data = true;
        c.any_runs |= r->runs;
        c.newest = larger(c.newest, r->number);
    }
    return c;
}

static struct health_pod_step step_of(enum health_pod_action action, uint64_t number)
{
    return (struct health_pod_step){.action = action, .number = number};
}

static struct health_pod_step wait_for(enum health_pod_cause cause, uint64_t number)
{
    return (struct health_pod_step){.action = HEALTH_POD_WAIT, .cause = cause, .number = number};
}

/* --- outside a restore ------------------------------------------------------------------------ */

static uint64_t highest_used(const struct health_pod_facts *f, const struct census *c)
{
    return larger(f->mark.number, c->highest);
}

/* The first pod waits only for the pods in its list. The others would start by a mark that still
 * counts them, and their data would outrank that of a lower number. */
static enum health_pod_cause delay_of_restore(const struct health_pod_facts *f,
                                              const struct census *c)
{
    if (f->list_is_outdated) return HEALTH_POD_RESIZING;
    if (f->mark.current > f->count) return HEALTH_POD_UNMARKED;
    if (!c->any_data && f->wanted < highest_used(f, c)) return HEALTH_POD_ALL_LOST;
    return HEALTH_POD_NO_SOURCE;
}

/* All pods record a consent before any starts, so that the new cluster's data has one number. */
static struct health_pod_step without_data(const struct health_pod_facts *f, const struct census *c)
{
    const bool consents = f->consent > f->mark.number && f->consent >= c->highest;
    const uint64_t used = highest_used(f, c);
    if (f->wanted > 0) return wait_for(delay_of_restore(f, c), larger(f->wanted, used));
    if (f->list_is_outdated) return wait_for(HEALTH_POD_RESIZING, 0);
    if (!c->all_answered) return wait_for(HEALTH_POD_INCOMPLETE, 0);
    if (!consents && (f->mark.exists || used > 0)) return wait_for(HEALTH_POD_ALL_LOST, used);
    if (f->mark.current > f->count) return wait_for(HEALTH_POD_UNMARKED, f->consent);
    if (f->reports[f->own].number < f->consent) return step_of(HEALTH_POD_RESET, f->consent);
    return c->lowest < f->consent ? wait_for(HEALTH_POD_INCOMPLETE, f->consent)
                                  : step_of(HEALTH_POD_START, 0);
}

/* A running pod has had a witness itself. The first pod takes part in every restore, and so do
 * those that the mark counts. They vouch for no other, since they may be held by a promise. */
static enum health_pod_cause doubt_of_start(const struct health_pod_facts *f,
                                            const struct census *c)
{
    const struct health_pod_report *own = &f->reports[f->own];
    if (c->any_runs || (own->has_data && f->own < larger(f->mark.current, 1)))
        return HEALTH_POD_NO_CAUSE;
    /* An empty volume may have seen a restore, whose data is at a pod that is silent or lost. */
    if (!c->all_answered || own->number > c->newest) return HEALTH_POD_NO_WITNESS;
    return c->newest < f->mark.number ? HEALTH_POD_OUTDATED : HEALTH_POD_NO_CAUSE;
}

static struct health_pod_step with_data(const struct health_pod_facts *f, const struct census *c)
{
    struct health_pod_step step = step_of(HEALTH_POD_START, f->wanted);
    const enum health_pod_cause doubt = doubt_of_start(f, c);
    if (doubt != HEALTH_POD_NO_CAUSE) return wait_for(doubt, c->newest);
    if (f->reports[f->own].number != c->newest) return step_of(HEALTH_POD_RESET, c->newest);
    for (const struct health_pod_report *r = f->reports; r < f->reports + f->count; r++)
        step.has_auth |= r->has_data && r->has_auth && r->number == c->newest;
    if (f->own == 0 && f->wanted > c->newest) step.cause = delay_of_restore(f, c);
    return step;
}

static struct health_pod_step settle(const struct health_pod_facts *f, const struct census *c)
{
    return c->any_data ? with_data(f, c) : without_data(f, c);
}

/* --- a restore -------------------------------------------------------------------------------- */

bool health_pod_needs_source(const struct health_pod_facts *f)
{
    const struct census c = census_of(f);
    return f->own == 0 && f->wanted > c.newest && delay_of_restore(f, &c) == HEALTH_POD_NO_SOURCE;
}

static struct health_pod_step lead(const struct health_pod_facts *f, const struct census *c)
{
    const struct health_pod_report *own = &f->reports[0];
    if (!f->source_is_ready || !health_pod_needs_source(f))
        return own->attempt_id != 0 ? step_of(HEALTH_POD_RELEASE, 0) : settle(f, c);
    if (own->attempt_number != f->wanted) return step_of(HEALTH_POD_ATTEMPT, f->wanted);
    for (size_t i = 1; i < f->count; i++) {
        if (f->reports[i].attempt_id != own->attempt_id)
            return wait_for(HEALTH_POD_UNPROMISED, f->wanted);
    }
    return step_of(HEALTH_POD_RESTORE, f->wanted);
}

/* A silent first pod may have committed. An attempt that it no longer reports is over, because the
 * next one has another ID. */
static struct health_pod_step follow(const struct health_pod_facts *f, const struct census *c)
{
    const struct health_pod_report *first = &f->reports[0];
    if (f->promised > 0 && c->newest >= f->promised) return step_of(HEALTH_POD_RESET, c->newest);
    if (f->wanted > c->newest && first->attempt_number == f->wanted &&
        f->reports[f->own].attempt_id != first->attempt_id)
        return step_of(HEALTH_POD_PROMISE, f->wanted);
    if (f->promised == 0) return settle(f, c);
    return first->answered && first->attempt_id == 0 ? step_of(HEALTH_POD_RELEASE, 0)
                                                     : wait_for(HEALTH_POD_PROMISED, f->promised);
}

struct health_pod_step health_pod_decide(const struct health_pod_facts *f)
{
    const struct census c = census_of(f);
    ASSERT(f->reports[f->own].answered);
    return f->own == 0 ? lead(f, &c) : follow(f, &c);
}

/* --- a running member ------------------------------------------------------------------------- */

bool health_pod_may_stop(const struct health_pod_facts *f)
{
    return !f->reports[f->own].has_data || f->reports[f->own].number < f->wanted;
}

bool health_pod_stops(struct health_pod_step step)
{
    return step.action != HEALTH_POD_WAIT && step.action != HEALTH_POD_START;
}

/* --- the setup job ---------------------------------------------------------------------------- */

/* A new mark, or one that uses a consent up, would keep the cluster from bootstrapping, and so
 * waits until it serves. A lower count cannot wait, since the pods do. A ready pod has had a
 * witness, so no earlier mark is needed. */
bool health_pod_update_mark(struct health_pod_mark *mark, const struct health_pod_release *r)
{
    mark->exists |= r->ready > 0;
    if (r->members < mark->current) {
        /* The claims that leave have the last number, so a second run of it would look the same. */
        if (mark->number > 0) mark->number++;
        mark->current = r->members;
    }
    if (!mark->exists) return false;
    if (r->pods == r->members && r->ready == r->members) mark->current = r->members;
    mark->number = larger(mark->number, larger(r->wanted, r->ready > 0 ? r->consent : 0));
    return mark->current == r->members && mark->number >= r->consent;
}
