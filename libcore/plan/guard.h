/* Which command has which guard against a mistake. guards.def is the table, and the plan (plan.h)
 * consults it, so a command names only itself. Any thread. */
#ifndef PLAN_GUARD_H
#define PLAN_GUARD_H

#include <stdbool.h>

enum plan_command {
    PLAN_IMPORT,
    PLAN_PUT, /* with many keys, as PLAN_DEL is */
    PLAN_DEL,
    PLAN_ROLLBACK,
    PLAN_MIRROR,
    PLAN_EXPORT /* --dir, whose destination is files */
};

enum plan_guard {
    PLAN_GUARD_EMPTY_PREFIX,  /* nothing is deleted below "$UNSET" */
    PLAN_GUARD_ROOT_PREFIX,   /* nor below "$UNSET/", without --allow-root */
    PLAN_GUARD_SIBLING,       /* the prefix /app does not delete /apple */
    PLAN_GUARD_EMPTY_SOURCE,  /* a source without keys needs --allow-empty */
    PLAN_GUARD_LIMIT,         /* a source that may be incomplete needs --max-deletes */
    PLAN_GUARD_OWN_LOCK,      /* a comparison leaves the lock alone under which it runs */
    PLAN_GUARD_KEEP_LEASED,   /* --keep-leased spares the keys that have a lease */
    PLAN_GUARD_RENAMED_LEASE, /* a copy under a new name must not stop a lease's renewals */
    PLAN_GUARD_NEWER_KEY,     /* a key that was written after the comparison is not deleted */
    PLAN_GUARD_PUTS_FIRST,    /* nothing is deleted before all puts have succeeded */
    PLAN_GUARD_SERVER_LIMITS  /* a dry run reports what a server with default limits rejects */
};

enum { PLAN_COMMAND_COUNT = PLAN_EXPORT + 1, PLAN_GUARD_COUNT = PLAN_GUARD_SERVER_LIMITS + 1 };

/* Returns why `command` lacks `guard`, in static storage, or NULL if it has the guard. */
const char *plan_exemption(enum plan_command command, enum plan_guard guard);

static inline bool plan_has_guard(enum plan_command command, enum plan_guard guard)
{
    return !plan_exemption(command, guard);
}

#endif
