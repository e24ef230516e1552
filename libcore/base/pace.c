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

/* With steps of 1 MiB, the longest pause leaves 40 MB/s on a device that is always behind. */
uint64_t pace_device_pause_ns(uint64_t pause_ns, uint64_t waited_ns)
{
    enum { BEHIND_NS = 1000 * 1000, PAUSE_NS_MAX = 25 * 1000 * 1000, RECOVERY = 64 };
    if (waited_ns < BEHIND_NS) return pause_ns - pause_ns / RECOVERY;
    pause_ns = 2 * pause_ns + BEHIND_NS;
    return pause_ns < PAUSE_NS_MAX ? pause_ns : PAUSE_NS_MAX;
}
