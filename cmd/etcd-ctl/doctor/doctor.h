/* doctor: the checks (checks.c) and the report of their findings (cmd_doctor.c). */
#ifndef ETCD_CTL_DOCTOR_H
#define ETCD_CTL_DOCTOR_H

#include "../survey/survey.h"

/* In rising order. A skipped check does not affect the exit code, unless `strict`. */
enum doctor_severity { DOCTOR_OK, DOCTOR_SKIPPED, DOCTOR_WARNING, DOCTOR_BROKEN };

enum { DOCTOR_CHECKS_MAX = 17 };

/* The flags: the limits beyond which a check warns. */
struct doctor_limits {
    int64_t lag_entries, reclaimable_bytes, sync_ns, peer_ns, certificate_ns;
    bool strict;
};

struct doctor_finding {
    const char *check;
    enum doctor_severity severity;
    const struct probe *probe; /* NULL: the whole cluster */
    const char *next_step;     /* NULL only if all is well */
    struct errmsg message;
};

struct doctor {
    const struct doctor_limits *limits;
    struct survey survey;
    struct buf findings;                    /* struct doctor_finding */
    int rc;                                 /* the first error in adding to them */
    const char *skipped[DOCTOR_CHECKS_MAX]; /* the checks that were not made, or only in part */
    size_t skipped_count;
};

/* Examines the survey, which has just been refreshed, and appends to the findings. */
void doctor_examine(struct doctor *d);

#endif
