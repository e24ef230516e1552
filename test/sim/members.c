/* Clusters of whole members in a simulated world, checked against a reference model. */
#include <malloc.h>

#include "base/assert.h"
#include "whole/sim.h"

_Noreturn void assert_failed(const char *file, int line, const char *condition)
{
    runner_assert_failed(file, line, condition);
}

int main(int argc, char **argv)
{
    /* Returning memory to the kernel after each seed would cost more than the seed. */
    (void)mallopt(M_TRIM_THRESHOLD, 256 << 20);
    (void)mallopt(M_MMAP_THRESHOLD, 32 << 20);
    const struct runner_sim sim = {"members", sim_run, coverage_init(), coverage_name};
    return runner_main(&sim, argc, argv);
}
