/* What the files of the module share. */
#ifndef PLAN_PLAN_INT_H
#define PLAN_PLAN_INT_H

#include "plan/plan.h"

static inline bool plan__guards(const struct plan *p, enum plan_guard guard)
{
    return plan_has_guard(p->rules.command, guard);
}

/* Returns a user who may write `old_key` but not `key`, or NULL. */
const char *plan__find_victim(const struct plan *p, struct bytes old_key, struct bytes key);

#endif
