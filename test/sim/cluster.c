/* Clusters of the real raft and wal in a simulated world, checked at every step. */
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "lib/cluster.h"
#include "lib/runner.h"

_Noreturn void assert_failed(const char *file, int line, const char *condition)
{
    runner_assert_failed(file, line, condition);
}

static void run(const struct runner_seed *seed, uint64_t *counts, struct runner_outcome *out)
{
    struct cluster *c = malloc(sizeof *c);
    if (c == NULL) abort();
    cluster_init(c, seed->seed, seed->trace, seed->time_us);
    (void)cluster_run(c);
    cluster_deinit(c);
    for (size_t k = 0; k < NEMESIS_KINDS; k++)
        counts[k] += c->nemesis.acts[k];
    out->world = c->world;
    if (c->cornered) (void)snprintf(out->corner, sizeof out->corner, "%s", c->corner);
    free(c);
}

static const char *counter_name(size_t i)
{
    return nemesis_name((enum nemesis_kind)i);
}

int main(int argc, char **argv)
{
    const struct runner_sim sim = {"cluster", run, NEMESIS_KINDS, counter_name};
    return runner_main(&sim, argc, argv);
}
