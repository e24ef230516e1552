/* The policy of --auto-defrag and --auto-disarm; see maintenance/reclaim.h. */
#include "maintenance/reclaim.h"

#include "base/assert.h"

#define NOT_HELD       INT64_C(-1)
#define DISK_DISARM_NS INT64_C(1000000000)
#define MARGIN_BYTES   (INT64_C(16) << 20) /* for the writes that arrive during the copy */
#define KEPT_BYTES_MIN                                                                             \
    (INT64_C(8) << 20) /* ordinary commits would soon take a smaller amount again */

enum { FULL_PERCENT = 95 }; /* of the quota; the alerts of upstream fire at a file of that size */
enum { CYCLE_SHARE = 3 };   /* a halving leaves more than this part of the threshold in use */
enum { OVERSHOOT_SHARE = 20 };   /* of the quota: written before a halving has freed pages */
enum { MEMORY_GAIN_SHARE = 20 }; /* nor is a smaller part of the memory limit */

/* The times, in seconds for a delay of 15 minutes. */
enum {
    LONG_S = 900,
    SHORT_S = 60,
    WAIT_S = 30,
    MEMORY_S = 5,      /* in which buffers are freed, which may end the shortage without a copy */
    ALARM_WAIT_S = 10, /* under an alarm there are no writes to spare */
    DISARM_S = 15,
    RETRY_S_MAX = 6 * 3600,
    NS_PER_MS = 1000000
};

static int64_t scaled_ns(const struct maintenance_reclaim *r, int64_t seconds)
{
    return r->opts.delay_ns / LONG_S * seconds;
}

void maintenance_reclaim_init(struct maintenance_reclaim *r,
                              const struct maintenance_reclaim_opts *opts)
{
    ASSERT(opts->delay_ns >= MAINTENANCE_DELAY_NS_MIN);
    ASSERT(opts->delay_ns <= MAINTENANCE_DELAY_NS_MAX);
    *r = (struct maintenance_reclaim){.opts = *opts};
    r->sparse_ns = r->pressed_ns = r->kept_ns = r->idle_ns = r->due_ns = r->relieved_ns =
        r->disk_relieved_ns = NOT_HELD;
    prng_init(&r->prng, opts->seed);
    backoff_init(&r->retries, (uint64_t)scaled_ns(r, SHORT_S) / NS_PER_MS,
                 (uint64_t)scaled_ns(r, RETRY_S_MAX) / NS_PER_MS, prng_next(&r->prng));
}

/* Returns for how long a condition has held, or NOT_HELD. `*since_ns` remembers its beginning. */
static int64_t held_ns(int64_t *since_ns, bool holds, int64_t now_ns)
{
    if (!holds) {
        *since_ns = NOT_HELD;
        return NOT_HELD;
    }
    if (*since_ns == NOT_HELD) *since_ns = now_ns;
    return now_ns - *since_ns;
}

static bool near_quota(const struct maintenance_facts *f, int64_t bytes)
{
    return f->quota >= 0 && (double)bytes * 100 >= (double)f->quota * MAINTENANCE_NEAR_PERCENT;
}

/* --- defragmentation -------------------------------------------------------------------------- */

static int64_t margin_bytes(int64_t copy)
{
    ASSERT(copy >= 0);
    return copy / 8 + MARGIN_BYTES;
}

int64_t maintenance_reclaim_needed_bytes(int64_t copy)
{
    return copy + margin_bytes(copy);
}

bool maintenance_reclaim_crowds_disk(int64_t copy, int64_t room)
{
    return room < margin_bytes(copy) / 2;
}

/* Under --quota-compaction, the bytes in use move between the threshold and about half of it. The
 * pages between are used again, so a copy would be repeated in each cycle. */
static bool is_refilled(const struct maintenance_facts *f)
{
    return f->threshold > 0 && f->store_in_use >= f->threshold / CYCLE_SHARE;
}

/* A burst or a restart may leave the file near the quota, where that cycle would keep it for good.
 * If the cycle itself leads there, a copy would not help for long. */
static bool outgrew_cycle(const struct maintenance_facts *f)
{
    return f->threshold > 0 && f->copy <= f->threshold &&
           !near_quota(f, f->threshold + f->quota / OVERSHOOT_SHARE);
}

/* After NOSPACE, or after writes beside a long read, which may take it beyond the quota. */
static bool filled_quota(const struct maintenance_facts *f)
{
    const double quota = (double)f->quota;
    return (double)f->store * 100 >= quota * FULL_PERCENT &&
           (double)(f->store - f->copy) * 100 > quota * (100 - MAINTENANCE_NEAR_PERCENT);
}

static bool is_pressed(const struct maintenance_facts *f, bool half_free)
{
    return near_quota(f, f->store) && (half_free || filled_quota(f) || outgrew_cycle(f));
}

static void follow_copies(struct maintenance_reclaim *r, const struct maintenance_facts *f)
{
    if (f->busy) return;
    if (f->copies != r->copies) {
        r->copies = f->copies;
        r->copied = r->uncopied;
        r->copied_in_vain = f->store_in_use > f->threshold;
    }
    r->uncopied = (struct maintenance_content){f->now_ns, f->finished, f->keys};
}

/* A page counts as in use while it has one row, so a compaction among small rows may free none.
 * Only a copy shows how many pages the rows need, and any later compaction outdates that. But live
 * keys that fill the store must not be copied after each minute's compaction. So after a copy in
 * vain, the next one needs an alarm, fewer keys, or a long pause. */
static bool may_be_loose(const struct maintenance_reclaim *r, const struct maintenance_facts *f)
{
    if (!f->exhausted) return false;
    if (r->copies == 0) return true;
    if (f->finished == r->copied.finished) return false;
    return !r->copied_in_vain || f->alarm || f->keys < r->copied.keys ||
           f->now_ns - r->copied.at_ns >= scaled_ns(r, RETRY_S_MAX);
}

static bool frees_memory(const struct maintenance_facts *f)
{
    return f->short_of_memory && f->memory_kept >= KEPT_BYTES_MIN &&
           f->memory_kept >= f->memory_limit / MEMORY_GAIN_SHARE;
}

static bool is_due(struct maintenance_reclaim *r, const struct maintenance_facts *f)
{
    const int64_t free_bytes = f->store - f->store_in_use;
    const bool half = free_bytes > 0 && free_bytes >= f->store_in_use;
    const bool sparse = half && free_bytes >= MAINTENANCE_FREE_BYTES_MIN && !is_refilled(f);
    const bool pressed = may_be_loose(r, f) || is_pressed(f, half);
    if (f->revision != r->revision) r->idle_ns = NOT_HELD;
    r->revision = f->revision;
    if (!sparse && !pressed && !frees_memory(f)) {
        backoff_reset(&r->retries);
        r->retry_ns = 0;
        r->lacks_space = false;
    }
    const int64_t short_ns = scaled_ns(r, SHORT_S);
    const bool idle = held_ns(&r->idle_ns, true, f->now_ns) >= short_ns;
    const int64_t sparse_ns = held_ns(&r->sparse_ns, sparse, f->now_ns);
    const int64_t pressed_ns = held_ns(&r->pressed_ns, pressed, f->now_ns);
    if (held_ns(&r->kept_ns, frees_memory(f), f->now_ns) >= scaled_ns(r, MEMORY_S)) return true;
    return pressed_ns >= short_ns || sparse_ns >= (idle ? short_ns : scaled_ns(r, LONG_S));
}

static enum maintenance_action defragment_step(struct maintenance_reclaim *r,
                                               const struct maintenance_facts *f)
{
    const bool due = is_due(r, f);
    const bool urgent = f->alarm || frees_memory(f);
    if (due && r->due_ns == NOT_HELD)
        r->wait_ns = prng_between(&r->prng, 0, scaled_ns(r, urgent ? ALARM_WAIT_S : WAIT_S));
    if (held_ns(&r->due_ns, due, f->now_ns) < r->wait_ns) return MAINTENANCE_NOTHING;
    if (r->defragmenting || f->busy || f->now_ns < r->retry_ns) return MAINTENANCE_NOTHING;
    const bool reported = r->lacks_space;
    r->lacks_space = f->room < maintenance_reclaim_needed_bytes(f->copy);
    if (r->lacks_space) return reported ? MAINTENANCE_NOTHING : MAINTENANCE_REPORT_SPACE;
    if (f->aside) return MAINTENANCE_NOTHING;
    r->defragmenting = true;
    return MAINTENANCE_DEFRAGMENT;
}

void maintenance_reclaim_defragmented(struct maintenance_reclaim *r, int64_t now_ns)
{
    ASSERT(r->defragmenting);
    r->defragmenting = false;
    r->retry_ns = now_ns + (int64_t)backoff_next_ms(&r->retries) * NS_PER_MS;
}

/* --- the alarm -------------------------------------------------------------------------------- */

bool maintenance_needs_write(const struct maintenance_facts *f)
{
    return f->exhausted && f->finished == f->revision && f->keys > f->live_keys;
}

/* A copy that is still to come may end the alarm in the ordinary way. */
static bool has_quota_left(const struct maintenance_reclaim *r, const struct maintenance_facts *f)
{
    if (!near_quota(f, f->store_in_use)) return true;
    return maintenance_needs_write(f) && !(r->opts.defragments && may_be_loose(r, f));
}

static bool must_disarm(struct maintenance_reclaim *r, const struct maintenance_facts *f)
{
    const bool active = f->own_alarm && !r->disarming;
    const bool relieved = active && r->opts.disarms && has_quota_left(r, f) && f->ample &&
                          !f->aside;
    const int64_t disk_ns = held_ns(&r->disk_relieved_ns, active && f->disk_relieved, f->now_ns);
    return held_ns(&r->relieved_ns, relieved, f->now_ns) >= scaled_ns(r, DISARM_S) ||
           disk_ns >= DISK_DISARM_NS;
}

void maintenance_reclaim_disarmed(struct maintenance_reclaim *r)
{
    ASSERT(r->disarming);
    r->disarming = false;
    r->relieved_ns = r->disk_relieved_ns = NOT_HELD;
}

enum maintenance_action maintenance_reclaim_step(struct maintenance_reclaim *r,
                                                 const struct maintenance_facts *f)
{
    ASSERT(f->now_ns >= 0);
    follow_copies(r, f);
    const bool disarms = must_disarm(r, f);
    const enum maintenance_action action = r->opts.defragments ? defragment_step(r, f)
                                                               : MAINTENANCE_NOTHING;
    if (action != MAINTENANCE_NOTHING || !disarms) return action;
    r->disarming = true;
    return MAINTENANCE_DISARM;
}
