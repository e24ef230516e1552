/* The check that reports what our members have found out about each other. A majority
 * does not make a lineage the right one, so each finding says how much both sides hold. */
#include <inttypes.h>

#include "base/long_revision.h"
#include "diagnosis/diagnosis_int.h"
#include "health/verdict.h"

#define SAVE_FIRST                                                                                 \
    "save a snapshot of each member (if it refuses, stop it and use etcd-utl); replace the one "   \
    "that differs from the majority, or restore all members from one backup"

static const Etcdserverpb__StatusResponse *status_of(const struct diagnosis_member *p)
{
    return p->status != NULL ? p->status : p->split_off;
}

static struct errmsg holding_of(const struct diagnosis_member *p)
{
    const Etcdserverpb__StatusResponse *status = status_of(p);
    const struct health_holding h = {.revision = status->header->revision,
                                     .keys = status->keycount};
    return health_holding_text(h);
}

/* Returns the cause of the member's verdict. */
static uint32_t cause_of(const struct diagnosis_member *p)
{
    if (diagnosis_has_reason(p, HEALTH_DIVERGED) && p->status->datadiffers)
        return HEALTH_OTHER_DATA;
    if (p->status->historycase != HEALTH_NO_CAUSE) return p->status->historycase;
    return p->status->otherhistories > 0 ? HEALTH_TWO_LINEAGES : HEALTH_NO_CAUSE;
}

static void report_case(struct diagnosis *d, enum diagnosis_severity severity,
                        const struct diagnosis_member *p, uint32_t cause)
{
    const Etcdserverpb__StatusResponse *status = status_of(p);
    const struct health_cause_text *text = health_cause_text(cause);
    const struct errmsg own = holding_of(p);
    const struct errmsg other = health_holding_text(
        (struct health_holding){.revision = status->otherrevision, .keys = status->otherkeycount});
    if (status->otherhistories == 0) {
        diagnosis__find(d, severity, p, text->advice, "has %s: %s", own.text, text->cause);
        return;
    }
    diagnosis__find(d, severity, p, text->advice,
                    "has %s, and a peer of another lineage has %s: %s", own.text, other.text,
                    text->cause);
}

/* For members that do not reach each other. */
static void compare_ids(struct diagnosis *d, const struct diagnosis_member *p)
{
    const uint64_t id = status_of(p)->historyid;
    const struct diagnosis_member *other = NULL;
    const struct diagnosis_member *q = NULL;
    size_t known = 0;
    size_t equal = 0;
    for (size_t i = 0; id != 0 && (q = diagnosis__next_up(d, &i)) != NULL;) {
        known += q->status->historyid != 0;
        equal += q->status->historyid == id;
        if (q->status->historyid != 0 && q->status->historyid != id) other = q;
    }
    if (other == NULL || 2 * equal > known) return;
    const struct errmsg own = holding_of(p);
    const struct errmsg others = holding_of(other);
    diagnosis__find(d, DIAGNOSIS_BROKEN, p, health_cause_text(HEALTH_TWO_LINEAGES)->advice,
                    "belongs to lineage %016" PRIx64 " with %s, but %s to %016" PRIx64 " with %s",
                    id, own.text, other->name, other->status->historyid, others.text);
}

static void judge(struct diagnosis *d, const struct diagnosis_member *p)
{
    const uint32_t cause = cause_of(p);
    const bool aside = diagnosis_has_reason(p, HEALTH_DIVERGED);
    if (cause == HEALTH_OTHER_DATA) {
        diagnosis__find(d, DIAGNOSIS_BROKEN, p, health_cause_text(cause)->advice,
                        "has other data than a majority of the voters");
    } else if ((aside && cause != HEALTH_NO_CAUSE) || cause == HEALTH_CLAIMED) {
        report_case(d, DIAGNOSIS_BROKEN, p, cause);
    } else {
        compare_ids(d, p);
    }
}

/* No other check examines a member that serves as a separate cluster, but it may know why. */
static void judge_split_off(struct diagnosis *d)
{
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *p = d->cluster->members[i];
        if (p->split_off == NULL) continue;
        if (p->split_off->historycase == HEALTH_CLAIMED) {
            report_case(d, DIAGNOSIS_BROKEN, p, HEALTH_CLAIMED);
        } else {
            compare_ids(d, p);
        }
    }
}

static void compare_lineages(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    uint64_t id = 0;
    bool judged = false; /* a member has stepped aside, which explains what the others see */
    judge_split_off(d);
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        judge(d, p);
        judged |= diagnosis_has_reason(p, HEALTH_DIVERGED);
        if (p->status->historyid != 0) id = p->status->historyid;
    }
    judged |= !diagnosis__found_nothing(d);
    for (size_t i = 0; !judged && (p = diagnosis__next_up(d, &i)) != NULL;) {
        if (p->status->datadiffers) {
            diagnosis__find(d, DIAGNOSIS_BROKEN, p, SAVE_FIRST,
                            "has found that another member's data differs from its own");
        } else if (cause_of(p) != HEALTH_NO_CAUSE) {
            report_case(d, DIAGNOSIS_WARNING, p, cause_of(p));
        }
    }
    if (!diagnosis__found_nothing(d)) return;
    if (id == 0) {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "no member reports a lineage");
    } else {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "the members report lineage %016" PRIx64, id);
    }
}

void diagnosis__lineage(struct diagnosis *d)
{
    const int64_t revision = diagnosis_newest(d->cluster, false)->status->header->revision;
    compare_lineages(d);
    /* This is not a warning, because most clients work with such a revision. */
    if (revision >= LONG_REVISION)
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "revision %" PRId64 " " LONG_REVISION_TEXT,
                        revision);
}
