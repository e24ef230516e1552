/* What a command and its flags choose for a plan (plan.h), and why a plan can be refused. The
 * functions borrow their arguments, and any thread may call them. */
#ifndef PLAN_RULES_H
#define PLAN_RULES_H

#include "base/bytes.h"
#include "keytext/exclude.h"
#include "plan/guard.h"

/* The condition on the stored key under which a change is made. If the condition fails, the key has
 * a conflict. */
enum plan_condition {
    PLAN_ALWAYS,
    PLAN_IF_ABSENT,
    PLAN_IF_UNCHANGED,  /* the key still has the source's modification revision */
    PLAN_IF_AS_COMPARED /* no client has written the key since the comparison */
};

/* The lease that a written key gets. */
enum plan_leases {
    PLAN_LEASES_COPIED,   /* the source's; if that lease has ended, the write fails */
    PLAN_LEASES_IF_ALIVE, /* the source's; if that lease has ended, the key is skipped */
    PLAN_LEASES_REMOVED,
    PLAN_LEASES_STORED, /* each key keeps the lease that it has */
    PLAN_LEASES_IGNORED /* leases are neither copied, compared nor kept */
};

/* The zero of each field that concerns a guard is the safe value. */
struct plan_rules {
    enum plan_command command;
    struct bytes prefix;          /* of the destination */
    struct keytext_filter filter; /* names that are neither written nor deleted */
    struct bytes own_lock;        /* the key of the lock under which the command runs, or empty */
    bool is_one_key;              /* the prefix is the only key that is compared */
    bool holds;                   /* nothing is written before plan_check() */
    bool compares;                /* only differences are written */
    bool deletes;                 /* stored keys that the source lacks are deleted */
    bool names_deletions;         /* the source lists the keys to delete */
    bool atomic;                  /* all changes form one transaction */
    bool dry_run;                 /* the changes are listed, and not made */
    bool keep_leased;             /* a stored key that has a lease stays; see also `leases` */
    bool allow_all;               /* an empty prefix is meant to select all keys */
    bool allow_root, allow_empty;
    bool is_complete;    /* the source cannot have lost keys, so deletions need no limit */
    bool may_lack_start; /* a password prompt may have taken a line, so nothing may be deleted */
    enum plan_condition condition;
    enum plan_leases leases;
    int64_t lease;            /* of every put; 0: see `leases` */
    int64_t revision;         /* of the source, for PLAN_IF_UNCHANGED; 0: that of its newest key */
    struct bytes max_deletes; /* N or N%; empty: none was given */
};

enum plan_refusal {
    PLAN_ACCEPTED,
    PLAN_PREFIX_IS_EMPTY,
    PLAN_PREFIX_IS_ROOT,
    PLAN_KEY_IS_EMPTY,
    PLAN_LEASE_WOULD_END, /* `plan.victim` could no longer renew the lease of a renamed key */
    PLAN_SOURCE_IS_EMPTY,
    PLAN_DELETES_SIBLING, /* the note PLAN_NOTE_SIBLING has the key */
    PLAN_MAY_LACK_START,
    PLAN_NEEDS_LIMIT,
    PLAN_EXCEEDS_LIMIT,
    PLAN_HAS_CONFLICTS
};

/* Returns whether `r` may delete below its prefix. */
enum plan_refusal plan_check_prefix(const struct plan_rules *r);

/* Gives the most deletions that `text`, a value of --max-deletes, allows among `keys` keys.
 * Errors: E_INVAL it is neither a number nor a whole percentage. */
int plan_delete_limit(struct bytes text, uint64_t keys, uint64_t *out);

/* Returns whether `prefix` ends with a letter or digit, and so not with a separator. */
bool plan_ends_in_name(struct bytes prefix);

#endif
