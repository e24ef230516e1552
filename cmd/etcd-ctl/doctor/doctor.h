/* doctor: the queries of its checks (queries.c) and the report of their findings (cmd_doctor.c). */
#ifndef ETCD_CTL_DOCTOR_H
#define ETCD_CTL_DOCTOR_H

#include "../survey/survey.h"
#include "diagnosis/diagnosis.h"

/* Makes the queries of `d`, whose cluster has the facts of `s`, until it is done. Main thread. */
void doctor_examine(struct survey *s, struct diagnosis *d);

#endif
