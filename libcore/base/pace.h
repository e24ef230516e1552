/* How much background work does in one step, and how long it pauses after it, so that requests get
 * the disk and a processor (doc/decisions/load.md).
 *
 * Both follow from measured times, which suits every disk; a fixed rate does not.
 * Pure; any thread, unless a comment says otherwise. */
#ifndef BASE_PACE_H
#define BASE_PACE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* --- steps ------------------------------------------------------------------------------------ */

/* A step is what a job has in flight at the device before it waits for all of it. It is counted in
 * units: one for each started PACE_UNIT_BYTES of each request. */
enum { PACE_UNIT_BYTES = 64 * 1024, PACE_UNITS_MAX = 64 };

enum pace_io { PACE_READS, PACE_WRITES, PACE_IO_COUNT };

/* What all background jobs of a member share. All zeros is the beginning. */
struct pace_budget {
    _Atomic uint64_t usual_ns;        /* of a WAL sync without background work; 0: unknown */
    _Atomic uint64_t serves_until_ns; /* entries have committed recently */
    _Atomic uint64_t late_until_ns;   /* a WAL sync has been late recently */
    atomic_uint units[PACE_IO_COUNT]; /* of a step that yields; 0: none has been made */
    atomic_bool stepped;              /* since the last WAL sync */
};

struct pace_sync {
    uint64_t took_ns;
    uint64_t bytes; /* that it has made durable */
    bool serves;    /* an entry has committed since the sync before */
};

/* Notes a WAL sync that has just ended. Thread: the WAL's. */
void pace_synced(struct pace_budget *b, uint64_t now_ns, struct pace_sync sync);

/* Returns true if the WAL's disk is so slow that a queue of requests would be felt. */
bool pace_is_slow(const struct pace_budget *b);

struct pace_work {
    bool same_disk; /* the WAL and the store are on one file system */
    bool bulk;      /* it commits nothing but values of PACE_UNIT_BYTES or more */
};

/* Returns true if clients write, and their syncs would wait behind the requests of `work`. */
bool pace_yields(const struct pace_budget *b, uint64_t now_ns, struct pace_work work);

/* Returns the size of a step that yields, from 1 to PACE_UNITS_MAX. */
unsigned pace_units(const struct pace_budget *b, enum pace_io io);

/* Notes that such a step took `took_ns`, and adapts the size of the next ones. */
void pace_stepped(struct pace_budget *b, enum pace_io io, uint64_t took_ns);

/* After a step, waits until the WAL has finished the call that it is in, but no longer than a step
 * may take. A sync can be several requests in a row, and each would queue behind another step.
 * `*wal_call` differs for each call, and is 0 between them. */
void pace_let_finish(const struct pace_budget *b, const _Atomic int64_t *wal_call,
                     void (*pause)(uint64_t ns));

/* How the code that reads and writes for a job learns the size of its steps, and reports them. */
struct pace_steps {
    /* Returns the units of the next step, or 0 if the job need not make steps now. */
    unsigned (*units)(void *arg, enum pace_io io);
    /* A step is about to be handed to the device, and the device has finished it. */
    void (*begin)(void *arg);
    void (*end)(void *arg, enum pace_io io);
    void *arg;
};

/* --- pauses ----------------------------------------------------------------------------------- */

enum pace_job {
    PACE_DEFRAGMENT, /* copying the store into a new file */
    PACE_RELEASE,    /* freeing the space of a replaced file */
    PACE_TRANSFER,   /* sending or receiving a store */
    PACE_CHECK       /* reading to find damage */
};

/* Returns the pause after a step of `job` that took `worked_ns`. */
uint64_t pace_pause_ns(enum pace_job job, uint64_t worked_ns);

struct pace_portion {
    uint64_t queued_ns; /* for which its threads waited for a processor */
    bool is_urgent;     /* somebody waits for the compaction, or for the space that it frees */
};

/* Returns the pause after a portion of a compaction, which is 0 unless clients write. */
uint64_t pace_compaction_pause_ns(const struct pace_budget *b, uint64_t now_ns,
                                  struct pace_portion portion);

/* For writes that the device finishes after the step: returns the next pause, given the last one
 * and the wait for the step before. It doubles while the device is behind, and otherwise shrinks
 * slowly. */
uint64_t pace_device_pause_ns(uint64_t pause_ns, uint64_t waited_ns);

#endif
