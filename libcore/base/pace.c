/* The size of background work's steps, and its share of time (base/pace.h). */
#include "base/pace.h"

/* --- steps ------------------------------------------------------------------------------------ */

#define SERVES_NS UINT64_C(2000000000)  /* after a commit */
#define LATE_NS   UINT64_C(10000000000) /* for which a late sync is remembered */

enum {
    SLOW_NS = 500 * 1000,          /* of a usual sync; a local SSD is below it */
    BULK_SLOW_NS = 2 * SLOW_NS,    /* the slower syncs of a start may be the only small ones */
    STEP_NS_MIN = 3 * 1000 * 1000, /* shorter steps gain less than scheduling costs */
    FIRST_UNITS = 4
};

/* A step may hold a sync up for this long. A sync that takes longer is late. */
static uint64_t step_ns(uint64_t usual_ns)
{
    return 2 * usual_ns > STEP_NS_MIN ? 2 * usual_ns : STEP_NS_MIN;
}

/* The usual time falls quickly and rises slowly, so it stays near the quickest syncs. A sync beside
 * a step never raises it, or longer steps would justify themselves. Nor does a large one, which
 * takes long on any disk. */
static uint64_t next_usual_ns(uint64_t usual_ns, uint64_t took_ns, bool may_raise)
{
    enum { FALL = 4, RISE = 32 };
    if (usual_ns == 0) return took_ns;
    if (took_ns < usual_ns) return usual_ns - (usual_ns - took_ns) / FALL;
    if (!may_raise) return usual_ns;
    return usual_ns + (took_ns < 2 * usual_ns ? took_ns - usual_ns : usual_ns) / RISE;
}

void pace_synced(struct pace_budget *b, uint64_t now_ns, struct pace_sync sync)
{
    const uint64_t usual_ns = atomic_load(&b->usual_ns);
    const bool beside_step = atomic_exchange(&b->stepped, false);
    const bool may_raise = !beside_step && sync.bytes < PACE_UNIT_BYTES;
    atomic_store(&b->usual_ns, next_usual_ns(usual_ns, sync.took_ns, may_raise));
    if (sync.serves) atomic_store(&b->serves_until_ns, now_ns + SERVES_NS);
    if (usual_ns != 0 && sync.took_ns > step_ns(usual_ns))
        atomic_store(&b->late_until_ns, now_ns + LATE_NS);
}

bool pace_is_slow(const struct pace_budget *b)
{
    return atomic_load(&b->usual_ns) >= SLOW_NS;
}

/* On a slow disk, the first late sync would already be the stall that is to be avoided. A flood of
 * large values makes syncs late by itself, so on a fast disk it would yield only to fill the write
 * buffers. */
bool pace_yields(const struct pace_budget *b, uint64_t now_ns, struct pace_work work)
{
    if (!work.same_disk || now_ns >= atomic_load(&b->serves_until_ns)) return false;
    if (work.bulk) return atomic_load(&b->usual_ns) >= BULK_SLOW_NS;
    return pace_is_slow(b) || now_ns < atomic_load(&b->late_until_ns);
}

unsigned pace_units(const struct pace_budget *b, enum pace_io io)
{
    const unsigned units = atomic_load(&b->units[io]);
    return units != 0 ? units : FIRST_UNITS;
}

/* Steps grow slowly, because a volume serves a burst at full speed before it throttles. Of two jobs
 * that end a step together, either one's result will do. */
void pace_stepped(struct pace_budget *b, enum pace_io io, uint64_t took_ns)
{
    enum { CACHED = 4, GROWTH = 16 };
    const uint64_t usual_ns = atomic_load(&b->usual_ns);
    uint64_t units = pace_units(b, io);
    if (took_ns < usual_ns / CACHED) return; /* it has not reached the device */
    if (took_ns > step_ns(usual_ns)) {
        units = units * step_ns(usual_ns) / took_ns;
    } else {
        units += units / GROWTH + 1;
    }
    if (units > PACE_UNITS_MAX) units = PACE_UNITS_MAX;
    atomic_store(&b->units[io], units > 0 ? (unsigned)units : 1);
    atomic_store(&b->stepped, true);
}

void pace_let_finish(const struct pace_budget *b, const _Atomic int64_t *wal_call,
                     void (*pause)(uint64_t ns))
{
    enum { LOOKS = 16 };
    const int64_t call = atomic_load(wal_call);
    for (int i = 0; i < LOOKS && call != 0 && atomic_load(wal_call) == call; i++)
        pause(step_ns(atomic_load(&b->usual_ns)) / LOOKS);
}

/* --- pauses ----------------------------------------------------------------------------------- */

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

/* The scheduler gives a compaction as much as any thread that serves clients, for as long as it
 * lasts. Its own wait in the run queue shows how scarce the processors are. */
uint64_t pace_compaction_pause_ns(const struct pace_budget *b, uint64_t now_ns,
                                  struct pace_portion portion)
{
    enum { PAUSE_PER_WAIT = 4, PAUSE_NS_MAX = 200 * 1000 * 1000 };
    if (portion.is_urgent || now_ns >= atomic_load(&b->serves_until_ns)) return 0;
    const uint64_t pause_ns = PAUSE_PER_WAIT * portion.queued_ns;
    return pause_ns < PAUSE_NS_MAX ? pause_ns : PAUSE_NS_MAX;
}

/* With steps of 1 MiB, the longest pause leaves 40 MB/s on a device that is always behind. */
uint64_t pace_device_pause_ns(uint64_t pause_ns, uint64_t waited_ns)
{
    enum { BEHIND_NS = 1000 * 1000, PAUSE_NS_MAX = 25 * 1000 * 1000, RECOVERY = 64 };
    if (waited_ns < BEHIND_NS) return pause_ns - pause_ns / RECOVERY;
    pause_ns = 2 * pause_ns + BEHIND_NS;
    return pause_ns < PAUSE_NS_MAX ? pause_ns : PAUSE_NS_MAX;
}
