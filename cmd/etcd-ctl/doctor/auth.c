/* The check of doctor that compares the members' auth revisions.
 *
 * A request carries the auth revision of the member that received it, and a member with a higher
 * one refuses to apply it. The revisions come from the metrics, which learners serve too, and which
 * cost no raft entry. A member that has applied all that was committed when another one's revision
 * was read cannot have a lower one, so a change of users in between causes no false report. */
#include "exam.h"

#define METRIC "etcd_debugging_auth_revision"

struct revisions {
    uint64_t committed;           /* a member counts only once it has applied this index */
    double of[SURVEY_PROBES_MAX]; /* negative: not known */
};

static double revision_of(const struct probe *p)
{
    struct metrics_sample sample;
    size_t at = 0;
    if (p->status == NULL || probe_is_closed(p)) return -1;
    return metrics_next(&p->metrics, METRIC, &at, &sample) ? sample.value : -1;
}

static void read_status(void *arg, struct probe *p, size_t index)
{
    (void)arg;
    (void)index;
    probe_update_status(p);
}

static void read_again(void *arg, struct probe *p, size_t index)
{
    struct revisions *r = arg;
    if (r->of[index] < 0) return;
    if (p->serves) (void)probe_read(p);
    probe_update_status(p);
    probe_fetch_metrics(p);
    r->of[index] = p->status->raftappliedindex >= r->committed ? revision_of(p) : -1;
}

/* Returns whether a member that has caught up is below `highest`, which was read before. */
static bool stays_lower(struct exam *x, struct revisions *r, double highest)
{
    const struct probe *p = NULL;
    bool lower = false;
    survey_each(x->s, read_status, NULL);
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        if (!probe_is_closed(p) && p->status->raftindex > r->committed)
            r->committed = p->status->raftindex;
    }
    survey_each(x->s, read_again, r);
    for (size_t i = 0; i < x->s->count; i++)
        lower |= r->of[i] >= 0 && r->of[i] < highest;
    return lower;
}

static void judge(struct exam *x, const struct revisions *r, size_t index)
{
    size_t known = 0;
    size_t equal = 0;
    size_t other = index;
    for (size_t i = 0; i < x->s->count; i++) {
        /* A member at 0 reaches 1 when it restarts. */
        if (r->of[i] < 0 || (r->of[i] == 0 && r->of[index] == 1)) continue;
        known++;
        equal += r->of[i] == r->of[index];
        if (r->of[i] != r->of[index]) other = i;
    }
    const bool restart_cures = r->of[index] == 0 && r->of[other] == 1;
    if (2 * equal > known && !restart_cures) return;
    exam_find(x, restart_cures ? DOCTOR_WARNING : DOCTOR_BROKEN, x->s->probes[index],
              restart_cures
                  ? "restart it before you add a user or a role"
                  : "send no writes to the members with the lower revision, and save a snapshot of "
                    "one, since it may alone have acknowledged writes; then replace the member "
                    "that differs from the majority",
              "has auth revision %.0f where %s has %.0f, so with authentication enabled they do "
              "not apply the same writes",
              r->of[index], x->s->probes[other]->name, r->of[other]);
}

void exam_auth_revisions(struct exam *x)
{
    struct revisions r = {.committed = 0};
    double highest = -1;
    bool differ = false;
    size_t known = 0;
    for (size_t i = 0; i < x->s->count; i++) {
        r.of[i] = revision_of(x->s->probes[i]);
        differ |= r.of[i] >= 0 && highest >= 0 && r.of[i] != highest;
        if (r.of[i] > highest) highest = r.of[i];
    }
    differ = differ && stays_lower(x, &r, highest);
    for (size_t i = 0; i < x->s->count; i++) {
        known += r.of[i] >= 0;
        if (r.of[i] >= 0 && differ) judge(x, &r, i);
        if (r.of[i] < 0 && x->s->probes[i]->status != NULL && x->s->count > 1) {
            exam_find(x, DOCTOR_SKIPPED, x->s->probes[i],
                      "let the member catch up; this check also needs /metrics at this endpoint",
                      "its auth revision was not compared");
        }
    }
    if (exam_found_nothing(x)) exam_report_agreement(x, known, "auth revisions");
}
