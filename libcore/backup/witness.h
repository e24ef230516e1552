/* Turns what a following archiver sees of its member into the checks of backup/times.h.
 * It only decides. Thread: one at a time. */
#ifndef BACKUP_WITNESS_H
#define BACKUP_WITNESS_H

#include "backup/times.h"
#include "os/pulse.h"

/* One pass of the archiver. */
struct backup_pass {
    /* Before copying: the wall clock between two readings of the monotonic one, and the member. */
    int64_t mono_before_ms, wall_ms, mono_ms;
    int64_t interval_ms; /* pulse_interval_ms() */
    struct pulse_beat beat;
    /* Afterwards: */
    bool locked;           /* a process holds the lock of the member's last segment */
    uint64_t last, commit; /* the archive's indexes */
};

/* Begins zeroed, and owns nothing. */
struct backup_witness {
    int64_t offset_ms;         /* of the wall clock against the monotonic one */
    int64_t pass_ms;           /* the wall time of the last pass */
    bool reports;              /* the member has offered beats, so it is never taken for silent */
    bool interrupted;          /* the member was away since `last` */
    struct pulse_beat pending; /* waits until the archive can restore its index */
    struct backup_check last;
};

enum { BACKUP_WITNESS_CHECKS_MAX = 2 };

/* Fills `out` with the checks to record after `pass`, and returns their number. */
size_t backup_witness_pass(struct backup_witness *w, const struct backup_pass *pass,
                           struct backup_check out[BACKUP_WITNESS_CHECKS_MAX]);

#endif
