/* The command line of a cluster simulator: which seeds to run, and what to print about them. */
#ifndef TEST_SIM_RUNNER_H
#define TEST_SIM_RUNNER_H

#include "world.h"

struct runner_seed {
    uint64_t seed;
    bool trace;
    int64_t time_us; /* of the phase with faults; 0: the seed decides */
};

struct runner_outcome {
    struct world world;               /* as it ended, after world_deinit() */
    char corner[WORLD_FAILURE_BYTES]; /* why no leader could be elected; empty if one could */
};

struct runner_sim {
    const char *name;
    /* Runs one history, and adds what happened in it to `counts`. */
    void (*run)(const struct runner_seed *seed, uint64_t *counts, struct runner_outcome *out);
    size_t counter_count; /* at most RUNNER_COUNTERS_MAX */
    const char *(*counter_name)(size_t i);
};

enum { RUNNER_COUNTERS_MAX = 320 };

/* Returns the exit code: 0; 1 a seed failed or a requirement was not met; 2 a wrong argument. */
int runner_main(const struct runner_sim *sim, int argc, char **argv);

/* For the program's assert_failed(): names the seed that is running, and exits with code 1. */
_Noreturn void runner_assert_failed(const char *file, int line, const char *condition);

#endif
