/* The check that compares the members' auth revisions.
 *
 * A request carries the auth revision of the member that received it, and a member with a higher
 * one refuses to apply it. The revisions come from the metrics, which learners serve too, and which
 * cost no raft entry. A member that has applied all that was committed when another one's revision
 * was read cannot have a lower one, so a change of users in between causes no false report. */
#include "diagnosis/diagnosis_int.h"

#define METRIC "etcd_debugging_auth_revision"

static double revision_of(const struct diagnosis_member *p)
{
    struct prom_sample sample;
    size_t at = 0;
    if (p->status == NULL || p->proxy || diagnosis_is_closed(p)) return -1;
    return prom_next(p->metrics, METRIC, &at, &sample) ? sample.value : -1;
}

static void judge(struct diagnosis *d, const struct diagnosis__revisions *r, size_t index)
{
    size_t known = 0;
    size_t equal = 0;
    size_t other = index;
    for (size_t i = 0; i < d->cluster->count; i++) {
        /* A member at 0 reaches 1 when it restarts. */
        if (r->of[i] < 0 || (r->of[i] == 0 && r->of[index] == 1)) continue;
        known++;
        equal += r->of[i] == r->of[index];
        if (r->of[i] != r->of[index]) other = i;
    }
    const bool restart_cures = r->of[index] == 0 && r->of[other] == 1;
    if (2 * equal > known && !restart_cures) return;
    diagnosis__find(
        d, restart_cures ? DIAGNOSIS_WARNING : DIAGNOSIS_BROKEN, d->cluster->members[index],
        restart_cures
            ? "restart it before you add a user or a role"
            : "send no writes to the members with the lower revision, and save a snapshot of "
              "one, since it may alone have acknowledged writes; then replace the member "
              "that differs from the majority",
        "has auth revision %.0f where %s has %.0f, so with authentication enabled they do "
        "not apply the same writes",
        r->of[index], d->cluster->members[other]->name, r->of[other]);
}

/* Returns whether the revisions differ. */
static bool take_first(struct diagnosis *d, struct diagnosis__revisions *r)
{
    bool differ = false;
    r->highest = -1;
    for (size_t i = 0; i < d->cluster->count; i++) {
        r->of[i] = revision_of(d->cluster->members[i]);
        differ |= r->of[i] >= 0 && r->highest >= 0 && r->of[i] != r->highest;
        if (r->of[i] > r->highest) r->highest = r->of[i];
    }
    return differ;
}

/* Returns whether a member that has caught up is below the first reading's highest revision. */
static bool take_second(struct diagnosis *d, struct diagnosis__revisions *r)
{
    bool lower = false;
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *p = d->cluster->members[i];
        if (r->of[i] < 0) continue;
        r->of[i] = p->status->raftappliedindex >= r->committed ? revision_of(p) : -1;
        lower |= r->of[i] >= 0 && r->of[i] < r->highest;
    }
    return lower;
}

static void report(struct diagnosis *d, const struct diagnosis__revisions *r, bool differ)
{
    size_t known = 0;
    for (size_t i = 0; i < d->cluster->count; i++) {
        known += r->of[i] >= 0;
        if (r->of[i] >= 0 && differ) judge(d, r, i);
        const struct diagnosis_member *p = d->cluster->members[i];
        if (r->of[i] < 0 && p->status != NULL && !p->proxy && d->cluster->count > 1) {
            diagnosis__find(
                d, DIAGNOSIS_SKIPPED, p,
                "let the member catch up; this check also needs /metrics at this endpoint",
                "its auth revision was not compared");
        }
    }
    if (diagnosis__found_nothing(d)) diagnosis__report_agreement(d, known, "auth revisions");
}

enum diagnosis_query diagnosis__auth_revisions(struct diagnosis *d)
{
    struct diagnosis__revisions *r = &d->state->auth;
    if (d->state->round == 0 && take_first(d, r)) return DIAGNOSIS_STATUS;
    if (d->state->round == 1) {
        r->committed = diagnosis__committed(d);
        for (size_t i = 0; i < d->cluster->count; i++)
            d->asked[i] = r->of[i] >= 0;
        return DIAGNOSIS_METRICS;
    }
    report(d, r, d->state->round > 0 && take_second(d, r));
    return DIAGNOSIS_DONE;
}
