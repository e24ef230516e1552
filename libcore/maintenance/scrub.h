/* The schedule of the scrubber: --scrub-interval.
 *
 * A pass begins once per interval, and consists of short slices. They are spread over the interval,
 * but a small store is done sooner. A pass that is behind, as after a long stop, catches up with
 * pauses that leave the disk to others for most of the time.
 *
 * Times are monotonic. Thread: one at a time. */
#ifndef MAINTENANCE_SCRUB_H
#define MAINTENANCE_SCRUB_H

#include <stdbool.h>
#include <stdint.h>

enum {
    MAINTENANCE_SCRUB_WHOLE = 1000000, /* the progress of a complete pass */
};

#define MAINTENANCE_SCRUB_PAUSE_NS_MAX INT64_C(10000000000)
#define MAINTENANCE_SCRUB_DELAY_NS_MAX INT64_C(60000000000) /* after a start */

struct maintenance_scrub {
    int64_t interval_ns;
    int64_t began_ns; /* of the running pass, or the last one */
    int64_t due_ns;   /* of the next slice */
    bool running;
    bool sliced;                /* by this process; the next three count only then */
    int64_t first_ns, saved_ns; /* of its first slice, and of its last save */
    uint64_t saved_index;
};

/* What an earlier process has left. */
struct maintenance_scrub_past {
    int64_t age_ns; /* since its last pass began; negative: there was none */
    bool running;   /* that pass is not complete */
};

/* `interval_ns` is positive. */
void maintenance_scrub_init(struct maintenance_scrub *p, int64_t interval_ns,
                            struct maintenance_scrub_past past, int64_t now_ns);

/* To be called before a slice, once `due_ns` has come. Returns true if it begins a new pass. */
bool maintenance_scrub_begin(struct maintenance_scrub *p, int64_t now_ns);

/* Reports a slice that has taken `took_ns`, and sets `due_ns`. A `progress` of
 * MAINTENANCE_SCRUB_WHOLE ends the pass. */
void maintenance_scrub_sliced(struct maintenance_scrub *p, uint32_t progress, int64_t took_ns,
                              int64_t now_ns);

/* To be called after each slice, with an `index` that rises when the member writes. Returns true if
 * the place is to be saved now, for the case of a crash. That takes a write since the last time, or
 * `damage` in this pass: an idle member leaves its disk alone, and at worst repeats a pass. */
bool maintenance_scrub_saves(struct maintenance_scrub *p, uint64_t index, bool damage,
                             int64_t now_ns);

#endif
