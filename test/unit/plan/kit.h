/* What the tests of the plan share. */
#ifndef TEST_UNIT_PLAN_KIT_H
#define TEST_UNIT_PLAN_KIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "plan/plan.h"
#include "test_heap.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* Returns the rules of a command as its flags for a sync, if it has any, choose them. */
static inline struct plan_rules rules_of(enum plan_command command, const char *prefix)
{
    const bool names_keys = command == PLAN_PUT || command == PLAN_DEL;
    struct plan_rules r = {.command = command,
                           .prefix = bytes_str(names_keys ? "" : prefix),
                           .holds = command == PLAN_IMPORT,
                           .compares = !names_keys && command != PLAN_EXPORT,
                           .deletes = !names_keys,
                           .names_deletions = command == PLAN_DEL};
    if (command == PLAN_MIRROR) r.leases = PLAN_LEASES_IGNORED;
    if (command == PLAN_ROLLBACK) r.leases = PLAN_LEASES_IF_ALIVE;
    if (command == PLAN_ROLLBACK) r.condition = PLAN_IF_AS_COMPARED;
    return r;
}

static inline struct pb_kv kv_of(const char *key, const char *value, int64_t revision,
                                 int64_t lease)
{
    return (struct pb_kv){
        .key = bytes_str(key), .value = bytes_str(value), .mod_revision = revision, .lease = lease};
}

/* Returns the action for a key that needs no query. */
static inline enum plan_action decide(struct plan *p, const struct pb_kv *stored,
                                      const struct pb_kv *wanted)
{
    struct plan_step s = {.stored = stored, .wanted = wanted};
    assert_int_equal(plan_decide(p, &s), 0);
    assert_false(plan_asks(&s));
    return s.action;
}

#endif
