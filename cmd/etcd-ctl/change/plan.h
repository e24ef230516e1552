/* The engine of every command that changes many keys: it plans the changes, checks them, and
 * applies them. A command supplies the wanted keys, the "source", and chooses among the rules
 * below. No command has rules of its own, so that a fix reaches all of them.
 * doc/decisions/changing-many-keys.md has the reasons. One thread.
 *
 * A command passes each key of its source to plan_take(), or a sorted stream to plan_compare(), and
 * then calls plan_finish(). Functions return 0, or an error with its text in `out.em`. */
#ifndef ETCD_CTL_CHANGE_PLAN_H
#define ETCD_CTL_CHANGE_PLAN_H

#include "../keys/sort.h"
#include "keytext/exclude.h"
#include "offline/keys/diff.h"
#include "writer.h"

/* The condition on the stored key under which a change is made. If the condition fails, the key has
 * a conflict. */
enum plan_guard {
    PLAN_UNGUARDED,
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
    PLAN_LEASES_IGNORED /* leases are neither copied nor compared */
};

/* How an empty source is treated. A producer that has failed also gives no keys, and a sync would
 * then delete everything. */
enum plan_empty {
    PLAN_EMPTY_ALLOWED,
    PLAN_EMPTY_WARNS,     /* if keys are deleted */
    PLAN_EMPTY_BAD_INPUT, /* always */
    PLAN_EMPTY_NOT_FOUND  /* if files would be deleted */
};

struct plan_rules {
    struct bytes prefix;          /* of the destination */
    struct keytext_filter filter; /* names that are neither written nor deleted */
    bool holds;                   /* nothing is written before plan_finish() */
    bool compares;                /* only differences are written */
    bool deletes;                 /* stored keys that the source lacks are deleted */
    bool names_deletions;         /* the source lists the keys to delete */
    bool dry_run;                 /* the changes are listed, and not made */
    bool lists;                   /* the changes are listed once they are made */
    bool catches_signals;         /* a signal first lets the plan report; see signals.h */
    bool keep_leased;             /* a stored key that has a lease stays, and keeps the lease */
    enum plan_guard guard;
    enum plan_leases leases;
    enum plan_empty on_empty;
    int64_t lease;            /* of every put; 0: see `leases` */
    int64_t revision;         /* of the source, for PLAN_IF_UNCHANGED; 0: that of its newest key */
    struct bytes max_deletes; /* N or N%; needs `holds` or `divert` */
};

/* Counts the keys that share one warning, and describes the first of them. */
struct plan_doubt {
    uint64_t count;
    struct errmsg first;
};

struct plan {
    /* Set by the caller, who zeroes the rest; borrowed until plan_deinit(): */
    struct plan_rules rules;
    struct writer out;      /* only the fields that writer.h leaves to its caller */
    offline_diff_fn divert; /* gets each stored and wanted key in place of `out`; may be NULL */
    void *arg;
    /* Why the source may lack keys, and how to continue. Unless this is NULL, any deletion needs
     * `max_deletes`. Needs `holds` or `divert`. */
    const char *unproven;
    bool may_lack_start; /* a password prompt may have taken a line, so nothing may be deleted */
    /* Results: */
    uint64_t source_count;      /* set by a caller of plan_add() */
    uint64_t puts, deletions;   /* the numbers of planned changes */
    uint64_t written;           /* after plan_finish(); `out` has the other counts */
    uint64_t skipped;           /* keys whose lease has ended */
    struct plan_doubt unleased; /* keys that had a lease, and are written without one */
    /* At which the destination was first read. Without `holds`, the caller may choose it. */
    int64_t stored_revision;
    /* private */
    uint64_t stored_count, listed;
    int64_t source_revision; /* the highest modification revision in the source */
    int64_t kept_revision;   /* the highest among keys that were too new to delete */
    bool has_sibling;        /* the source has a key for which is_sibling() holds */
    bool shares_terminal;    /* the listing goes to the terminal of the progress bar */
    bool spares_all;         /* a value may exist only under a key that would be deleted */
    struct map_u64 spared; /* the revisions of renamed lines; keys that have one are not written */
    struct plan_doubt leased, revived, moved, unmoved, unknown;
    struct key_sort source, held_puts, held_deletions;
    struct buf largest; /* the largest held put, as an operation, if it is worth a probe */
    int64_t last_lease; /* the lease that was looked up last */
    bool last_lease_lives;
    bool cannot_check_leases;
    struct plan_leases_check *check;  /* see lease.c; NULL before the first lease of a dry run */
    struct plan_rehearsal *rehearsal; /* see apply.c; NULL until a dry run reads a key */
    bool has_grants;
    struct buf grants; /* see lease.c */
};

/* Starts the plan. `p` must not move. Call plan_deinit() also after an error. If a signal was
 * caught, plan_deinit() ends the process. */
int plan_init(struct plan *p);
void plan_deinit(struct plan *p);

/* Adds a key of an unsorted source, and borrows `kv` for the call. If `compares` is set, `holds`
 * must be too, since the keys are sorted before the comparison. `old_key` is the name before a
 * rename, or empty.
 * Errors: E_INVAL the key is refused; others. */
int plan_take(struct plan *p, const struct pb_kv *kv, struct bytes old_key);

/* Merges the `count` keys of `source` with the stored ones, and plans each difference. Without
 * `compares`, the destination counts as empty. Errors: E_INVAL too many deletions; others. */
int plan_compare(struct plan *p, struct offline_key_stream source, uint64_t count);

/* Plans one change, for a caller that compares the keys itself. `stored` is NULL for a new key, and
 * `wanted` for a key that the source lacks. */
int plan_add(void *plan, const struct pb_kv *stored, const struct pb_kv *wanted);

/* Checks the plan and applies the remaining changes, unless `rc`, the caller's result so far, is an
 * error. Prints the warnings. Returns the first error, whose exit code is then in `out.status`.
 * Conflicts of single keys are not errors. */
int plan_finish(struct plan *p, int rc);

/* Returns the reason why `text` is not a value of --max-deletes, or NULL if it is. */
const char *plan_check_limit(struct bytes text);

/* Returns the reason why --sync must not delete below `prefix`, or NULL if it may. */
const char *plan_check_prefix(struct bytes prefix, bool allow_root);

#endif
