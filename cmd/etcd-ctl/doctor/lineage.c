/* The check of doctor that reports what our members have found out about each other. A majority
 * does not make a lineage the right one, so each finding says how much both sides hold. */
#include <inttypes.h>

#include "backup/revision.h"
#include "exam.h"
#include "health/verdict.h"

#define SAVE_FIRST                                                                                 \
    "save a snapshot of each member (if it refuses, stop it and use etcd-utl); replace the one "   \
    "that differs from the majority, or restore all members from one backup"

static const Etcdserverpb__StatusResponse *status_of(const struct probe *p)
{
    return p->status != NULL ? p->status : p->split_off;
}

static struct errmsg holding_of(const struct probe *p)
{
    const Etcdserverpb__StatusResponse *status = status_of(p);
    const struct health_holding h = {.revision = status->header->revision,
                                     .keys = status->keycount};
    return health_holding_text(h);
}

/* Returns the cause of the member's verdict. */
static uint32_t cause_of(const struct probe *p)
{
    if (probe_has_reason(p, HEALTH_DIVERGED) && p->status->datadiffers) return HEALTH_OTHER_DATA;
    if (p->status->historycase != HEALTH_NO_CAUSE) return p->status->historycase;
    return p->status->otherhistories > 0 ? HEALTH_TWO_LINEAGES : HEALTH_NO_CAUSE;
}

static void report_case(struct exam *x, enum doctor_severity severity, const struct probe *p,
                        uint32_t cause)
{
    const Etcdserverpb__StatusResponse *status = status_of(p);
    const struct health_cause_text *text = health_cause_text(cause);
    const struct errmsg own = holding_of(p);
    const struct errmsg other = health_holding_text(
        (struct health_holding){.revision = status->otherrevision, .keys = status->otherkeycount});
    if (status->otherhistories == 0) {
        exam_find(x, severity, p, text->advice, "has %s: %s", own.text, text->cause);
        return;
    }
    exam_find(x, severity, p, text->advice, "has %s, and a peer of another lineage has %s: %s",
              own.text, other.text, text->cause);
}

/* For members that do not reach each other. */
static void compare_ids(struct exam *x, const struct probe *p)
{
    const uint64_t id = status_of(p)->historyid;
    const struct probe *other = NULL;
    const struct probe *q = NULL;
    size_t known = 0;
    size_t equal = 0;
    for (size_t i = 0; id != 0 && (q = exam_next_up(x, &i)) != NULL;) {
        known += q->status->historyid != 0;
        equal += q->status->historyid == id;
        if (q->status->historyid != 0 && q->status->historyid != id) other = q;
    }
    if (other == NULL || 2 * equal > known) return;
    const struct errmsg own = holding_of(p);
    const struct errmsg others = holding_of(other);
    exam_find(x, DOCTOR_BROKEN, p, health_cause_text(HEALTH_TWO_LINEAGES)->advice,
              "belongs to lineage %016" PRIx64 " with %s, but %s to %016" PRIx64 " with %s", id,
              own.text, other->name, other->status->historyid, others.text);
}

static void judge(struct exam *x, const struct probe *p)
{
    const uint32_t cause = cause_of(p);
    const bool aside = probe_has_reason(p, HEALTH_DIVERGED);
    if (cause == HEALTH_OTHER_DATA) {
        exam_find(x, DOCTOR_BROKEN, p, health_cause_text(cause)->advice,
                  "has other data than a majority of the voters");
    } else if ((aside && cause != HEALTH_NO_CAUSE) || cause == HEALTH_CLAIMED) {
        report_case(x, DOCTOR_BROKEN, p, cause);
    } else {
        compare_ids(x, p);
    }
}

/* No other check examines a member that serves as a separate cluster, but it may know why. */
static void judge_split_off(struct exam *x)
{
    for (size_t i = 0; i < x->s->count; i++) {
        const struct probe *p = x->s->probes[i];
        if (p->split_off == NULL) continue;
        if (p->split_off->historycase == HEALTH_CLAIMED) {
            report_case(x, DOCTOR_BROKEN, p, HEALTH_CLAIMED);
        } else {
            compare_ids(x, p);
        }
    }
}

static void compare_lineages(struct exam *x)
{
    const struct probe *p = NULL;
    uint64_t id = 0;
    bool judged = false; /* a member has stepped aside, which explains what the others see */
    judge_split_off(x);
    for (size_t i = 0; (p = exam_next_up(x, &i)) != NULL;) {
        judge(x, p);
        judged |= probe_has_reason(p, HEALTH_DIVERGED);
        if (p->status->historyid != 0) id = p->status->historyid;
    }
    judged |= !exam_found_nothing(x);
    for (size_t i = 0; !judged && (p = exam_next_up(x, &i)) != NULL;) {
        if (p->status->datadiffers) {
            exam_find(x, DOCTOR_BROKEN, p, SAVE_FIRST,
                      "has found that another member's data differs from its own");
        } else if (cause_of(p) != HEALTH_NO_CAUSE) {
            report_case(x, DOCTOR_WARNING, p, cause_of(p));
        }
    }
    if (!exam_found_nothing(x)) return;
    if (id == 0) {
        exam_find(x, DOCTOR_OK, NULL, NULL, "no member reports a lineage");
    } else {
        exam_find(x, DOCTOR_OK, NULL, NULL, "the members report lineage %016" PRIx64, id);
    }
}

void exam_lineage(struct exam *x)
{
    const int64_t revision = survey_newest(x->s)->status->header->revision;
    compare_lineages(x);
    /* This is not a warning, because most clients work with such a revision. */
    if (revision >= BACKUP_REVISION_LONG)
        exam_find(x, DOCTOR_OK, NULL, NULL, "revision %" PRId64 " " BACKUP_REVISION_LONG_TEXT,
                  revision);
}
