/* The share of time that each kind of background work gets (base/pace.h). */
#include "base/pace.h"

/* Somebody waits for a copy, so one slow step must not stop it for long. */
enum { COPY_PAUSE_NS_MAX = 100 * 1000 * 1000 };

static const struct {
    uint64_t pause_per_work, pause_ns_max;
} JOBS[] = {
    [PACE_DEFRAGMENT] = {2, COPY_PAUSE_NS_MAX},
    [PACE_RELEASE] = {2, INT64_MAX},
    [PACE_TRANSFER] = {3, COPY_PAUSE_NS_MAX},
    [PACE_CHECK] = {9, INT64_MAX},
};

uint64_t pace_pause_ns(enum pace_job job, uint64_t worked_ns)
{
    const uint64_t pause_ns = JOBS[job].pause_per_work * worked_ns;
    return pause_ns < JOBS[job].pause_ns_max ? pause_ns : JOBS[job].pause_ns_max;
}
