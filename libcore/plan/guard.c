/* The table of guards, and the proof that it is complete; see guard.h. */
#include "plan/guard.h"

#include <stddef.h>

#include "base/assert.h"

/* A repeated pair declares its enumerator twice, and a missing pair lowers the count. */
enum {
#define ON(guard, command)             CELL_##guard##_##command,
#define EXEMPT(guard, command, reason) CELL_##guard##_##command,
#include "plan/guards.def"
#undef ON
#undef EXEMPT
    CELL_COUNT
};

_Static_assert(CELL_COUNT == PLAN_GUARD_COUNT * PLAN_COMMAND_COUNT,
               "guards.def needs a line for each guard of each command");

static const char *const EXEMPTIONS[PLAN_GUARD_COUNT][PLAN_COMMAND_COUNT] = {
#define ON(guard, command)             [PLAN_GUARD_##guard][PLAN_##command] = NULL,
#define EXEMPT(guard, command, reason) [PLAN_GUARD_##guard][PLAN_##command] = (reason),
#include "plan/guards.def"
#undef ON
#undef EXEMPT
};

const char *plan_exemption(enum plan_command command, enum plan_guard guard)
{
    ASSERT((size_t)command < PLAN_COMMAND_COUNT);
    ASSERT((size_t)guard < PLAN_GUARD_COUNT);
    return EXEMPTIONS[guard][command];
}
