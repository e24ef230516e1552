/* An allocator whose blocks can all be freed at once, as the memory of a process that crashes. */
#ifndef TEST_SIM_REGION_H
#define TEST_SIM_REGION_H

#include "base/alloc.h"
#include "base/list.h"

struct region {
    struct alloc alloc; /* aborts instead of failing */
    struct list blocks;
};

/* `r` stays in place. */
void region_init(struct region *r);
/* Frees every block; the region can be used again. */
void region_reset(struct region *r);

#endif
