/* How long background work rests after a step, so that requests get the disk and a processor.
 *
 * The pause is a multiple of the step's own time, which suits every disk; a fixed rate does not.
 * The caller decides whether there is anybody to rest for. Pure; any thread. */
#ifndef BASE_PACE_H
#define BASE_PACE_H

#include <stdint.h>

enum pace_job {
    PACE_DEFRAGMENT, /* copying the store into a new file */
    PACE_RELEASE,    /* freeing the space of a replaced file */
    PACE_TRANSFER,   /* sending or receiving a store */
    PACE_CHECK       /* reading to find damage */
};

/* Returns the pause after a step of `job` that took `worked_ns`. */
uint64_t pace_pause_ns(enum pace_job job, uint64_t worked_ns);

/* For writes that the device finishes after the step: returns the next pause, given the last one
 * and the wait for the step before. It doubles while the device is behind, and otherwise shrinks
 * slowly. */
uint64_t pace_device_pause_ns(uint64_t pause_ns, uint64_t waited_ns);

#endif
