/* The schedule of the scrubber (maintenance/scrub.h). */
#include "maintenance/scrub.h"

#include "base/assert.h"
#include "base/pace.h"

/* A hundred years, so that sums of times cannot overflow. */
#define INTERVAL_NS_MAX INT64_C(3153600000000000000)

/* Saves become rarer, since a crash may lose this part of what the process has done. */
enum { UNSAVED_SHARE = 8 };
#define SAVE_NS INT64_C(60000000000) /* between the first saves */

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t most(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

/* A start has just verified the store, and has other work for the disk. */
void maintenance_scrub_init(struct maintenance_scrub *p, int64_t interval_ns,
                            struct maintenance_scrub_past past, int64_t now_ns)
{
    ASSERT(interval_ns > 0);
    interval_ns = least(interval_ns, INTERVAL_NS_MAX);
    const int64_t age_ns = past.age_ns < 0 ? interval_ns : least(past.age_ns, interval_ns);
    *p = (struct maintenance_scrub){
        .interval_ns = interval_ns,
        .began_ns = now_ns - age_ns,
        .due_ns = now_ns + least(interval_ns / 10, MAINTENANCE_SCRUB_DELAY_NS_MAX),
        .running = past.running && past.age_ns >= 0};
    if (!p->running) p->due_ns = most(p->due_ns, p->began_ns + interval_ns);
}

bool maintenance_scrub_begin(struct maintenance_scrub *p, int64_t now_ns)
{
    ASSERT(now_ns >= p->due_ns);
    if (p->running) return false;
    p->running = true;
    p->began_ns = now_ns;
    return true;
}

void maintenance_scrub_sliced(struct maintenance_scrub *p, uint32_t progress, int64_t took_ns,
                              int64_t now_ns)
{
    ASSERT(p->running);
    ASSERT(progress <= MAINTENANCE_SCRUB_WHOLE);
    p->running = progress < MAINTENANCE_SCRUB_WHOLE;
    int64_t due_ns = p->began_ns + p->interval_ns;
    if (p->running) {
        due_ns = p->began_ns + p->interval_ns / MAINTENANCE_SCRUB_WHOLE * progress;
        due_ns = least(due_ns, now_ns + MAINTENANCE_SCRUB_PAUSE_NS_MAX);
    }
    p->due_ns = most(due_ns, now_ns + (int64_t)pace_pause_ns(PACE_CHECK, (uint64_t)took_ns));
}

bool maintenance_scrub_saves(struct maintenance_scrub *p, uint64_t index, bool damage,
                             int64_t now_ns)
{
    if (!p->sliced) {
        p->sliced = true;
        p->first_ns = p->saved_ns = now_ns;
        p->saved_index = index;
    }
    const int64_t pause_ns = SAVE_NS + (now_ns - p->first_ns) / UNSAVED_SHARE;
    if (p->running && now_ns - p->saved_ns < pause_ns) return false;
    if (index == p->saved_index && !damage) return false;
    p->saved_ns = now_ns;
    p->saved_index = index;
    return true;
}
