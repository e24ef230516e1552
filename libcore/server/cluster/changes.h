/* The log lines that report a change in the cluster. Every member writes them. A change that is
 * replayed at a start is reported again, unless the store had it. */
#ifndef SERVER_CLUSTER_CHANGES_H
#define SERVER_CLUSTER_CHANGES_H

#include "alarm/alarm.h"
#include "base/log.h"
#include "membership/membership.h"

/* All borrow their arguments, and any thread may call them. */

/* Returns "NOSPACE", "CORRUPT", or "NONE" for an unknown type. */
const char *server__alarm_name(struct pb_alarm alarm);

/* Reports a new leader, or with `leader` 0 the loss of the `former` one. */
void server__log_leader(const struct log *log, const struct membership *members, uint64_t former,
                        uint64_t leader, uint64_t term);
/* Reports the members, the cluster version and the downgrade, as far as they differ. */
void server__log_members(const struct log *log, const struct membership *before,
                         const struct membership *after);
/* `before` is NULL at a start. */
void server__log_alarms(const struct log *log, const struct alarms *before,
                        const struct alarms *after);

#endif
