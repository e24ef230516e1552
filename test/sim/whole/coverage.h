/* What the simulator counts: the rows of counters.def, each kind of pause (node/node_pause.h), and
 * each field of each message that a raft entry can hold. `members --covers` requires every count to
 * be above zero, so a new pause or a new field fails the gate until a run reaches it. */
#ifndef TEST_SIM_COVERAGE_H
#define TEST_SIM_COVERAGE_H

#include "etcdserverpb.pb-c.h"

enum counter_id {
#define COUNTER(id, name) COUNT_##id,
#include "counters.def"
#undef COUNTER
    COUNTER_COUNT
};

/* Lists the fields, and returns the number of all counts. Call it once, before the others. */
size_t coverage_init(void);
/* Returns a name that is valid until the next call. */
const char *coverage_name(size_t i);

/* Counts the pauses of node_apply_pauses(). */
void coverage_pauses(uint64_t *counts, uint32_t pauses);
/* Counts the fields that a committed request sets, at any depth. */
void coverage_fields(uint64_t *counts, const Etcdserverpb__InternalRaftRequest *request);

#endif
