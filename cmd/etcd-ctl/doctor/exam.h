/* The helpers that the checks of doctor share. A check adds one finding for each problem or, if
 * there is no problem, one line that states what was checked. Main thread. */
#ifndef ETCD_CTL_DOCTOR_EXAM_H
#define ETCD_CTL_DOCTOR_EXAM_H

#include "doctor.h"

/* One run of the checks. The arrays are indexed as the survey's probes. */
struct exam {
    struct doctor *d;
    struct survey *s;
    const char *check;                   /* the name of the running check */
    size_t first_finding;                /* the offset of that check's findings */
    uint64_t committed;                  /* the highest commit index when the exam began */
    uint64_t applied[SURVEY_PROBES_MAX]; /* read after that, so that new writes are not lag */
};

/* Adds a finding of the check that runs. Borrows `p` and `next_step` for the life of the report. */
__attribute__((format(printf, 5, 6))) void exam_find(struct exam *x, enum doctor_severity severity,
                                                     const struct probe *p, const char *next_step,
                                                     const char *format, ...);
bool exam_found_nothing(const struct exam *x);
/* Adds the line that states what was checked, unless the running check has a finding. */
#define EXAM_PASS(x, ...)                                                                          \
    (exam_found_nothing(x) ? exam_find(x, DOCTOR_OK, NULL, NULL, __VA_ARGS__) : (void)0)
/* Ends a check in which `known` members have given the same `what`, a plural. */
void exam_report_agreement(struct exam *x, size_t known, const char *what);
/* Returns the next probe from `*i` on that has a status, or NULL. */
const struct probe *exam_next_up(const struct exam *x, size_t *i);
/* Returns the name of the member `id`, or a placeholder if no probe has that ID. */
const char *exam_name_of(const struct exam *x, uint64_t id);

/* auth.c */
void exam_auth_revisions(struct exam *x);
/* data.c */
void exam_hashes(struct exam *x);
/* lineage.c */
void exam_lineage(struct exam *x);
/* members.c */
void exam_member_lists(struct exam *x);
/* peers.c */
void exam_peer_urls(struct exam *x);
void exam_peer_latency(struct exam *x);

#endif
