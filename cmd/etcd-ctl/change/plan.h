/* The engine of every command that changes many keys: it plans the changes, checks them, and
 * applies them. A command supplies a source and chooses among the rules below, which exist only
 * here. doc/decisions/changing-many-keys.md has the reasons. One thread.
 *
 * A source gives its keys to plan_take(), or as a sorted stream to plan_compare(); plan_finish()
 * follows. Functions return 0, or an error with its text in the writer's `em`. */
#ifndef ETCD_CTL_CHANGE_PLAN_H
#define ETCD_CTL_CHANGE_PLAN_H

#include "../keys/sort.h"
#include "../transfer/names.h"
#include "offline/keys/diff.h"
#include "writer.h"

/* What a change requires of the stored key. */
enum plan_guard {
    PLAN_UNGUARDED,
    PLAN_IF_ABSENT,
    PLAN_IF_UNCHANGED,  /* it has the source's modification revision */
    PLAN_IF_AS_COMPARED /* it is as the comparison has seen it */
};

/* What becomes of the source's leases. */
enum plan_leases {
    PLAN_LEASES_COPIED,   /* one that has ended fails the write */
    PLAN_LEASES_IF_ALIVE, /* the key of one that has ended is skipped */
    PLAN_LEASES_REMOVED,
    PLAN_LEASES_STORED, /* each key keeps the lease that it has */
    PLAN_LEASES_IGNORED /* they are neither copied nor compared */
};

/* What a source without keys means. */
enum plan_empty {
    PLAN_EMPTY_ALLOWED,
    PLAN_EMPTY_WARNS,     /* if keys are deleted */
    PLAN_EMPTY_BAD_INPUT, /* always */
    PLAN_EMPTY_NOT_FOUND  /* if files would be deleted */
};

struct plan_rules {
    struct bytes prefix;       /* of the destination */
    struct name_filter filter; /* names that are neither written nor deleted */
    bool holds;                /* nothing is written before plan_finish() */
    bool compares;             /* only differences are written */
    bool deletes;              /* the stored keys that the source lacks */
    bool names_deletions;      /* the source lists the keys to delete */
    bool dry_run;              /* the changes are listed instead */
    bool lists;                /* the changes are listed once they are made */
    bool catches_signals;      /* while it writes; see signals.h */
    bool keep_leased;          /* a stored key that has a lease stays, and keeps the lease */
    enum plan_guard guard;
    enum plan_leases leases;
    enum plan_empty on_empty;
    int64_t lease;            /* of every put; 0: see `leases` */
    int64_t revision;         /* of the source, for PLAN_IF_UNCHANGED; 0: that of its newest key */
    struct bytes max_deletes; /* see plan_delete_limit(); needs `holds` */
};

/* Keys of one kind that get a warning. */
struct plan_doubt {
    uint64_t count;
    struct errmsg first;
};

struct plan {
    /* Set by the caller, who zeroes the rest; borrowed until plan_deinit(): */
    struct plan_rules rules;
    struct writer out;      /* the members that its caller sets */
    offline_diff_fn divert; /* gets each stored and wanted key in place of `out`; may be NULL */
    void *arg;
    /* Results: */
    uint64_t source_count;    /* set by a caller of plan_add() */
    uint64_t puts, deletions; /* that were planned */
    uint64_t written;         /* after plan_finish(); `out` has the other counts */
    uint64_t skipped;         /* keys whose lease has ended */
    int64_t stored_revision;  /* at which the destination was first read */
    /* private */
    uint64_t stored_count, listed;
    int64_t source_revision; /* the highest modification revision in the source */
    int64_t kept_revision;   /* the highest of a newer key that the source lacks */
    bool has_sibling;        /* in the source; see is_sibling() */
    bool shares_terminal;    /* the listing and the bar */
    bool spares_all;         /* a value may exist only under a key that would be deleted */
    /* Stored keys with these modification revisions are not overwritten, for the same reason. */
    int64_t spared_min, spared_max;
    struct plan_doubt leased, unleased, unmoved;
    struct key_sort source, held_puts, held_deletions;
    struct key_sort overwritten, refused; /* see rescue.c */
    struct errmsg unnoted;                /* why those are incomplete, or empty */
    struct buf largest; /* the largest held put, as an operation, if it is worth a probe */
    int64_t last_lease; /* that was looked up */
    bool last_lease_lives;
    bool has_grants;
    struct buf grants; /* see lease.c */
};

/* `p` must not move. Call plan_deinit() in any case; after a signal, it ends the process. */
int plan_init(struct plan *p);
void plan_deinit(struct plan *p);

/* Borrows a key of a source in any order. With `compares`, that needs `holds`. `old_key` is its
 * earlier name if it was renamed, or else empty. Errors: E_INVAL the key is refused; others. */
int plan_take(struct plan *p, const struct pb_kv *kv, struct bytes old_key);

/* Merges the `count` keys of `source` with the stored ones, and plans each difference. Without
 * `compares`, the destination counts as empty. */
int plan_compare(struct plan *p, struct offline_key_stream source, uint64_t count);

/* Plans one difference, for a destination that finds them itself. One side may be NULL. */
int plan_add(void *plan, const struct pb_kv *stored, const struct pb_kv *wanted);

/* Unless `rc`, the result so far, is an error: checks the plan, and applies what is left of it.
 * Prints the warnings. Returns the first error; `out.status` is then its exit code. Conflicts of
 * single keys are not errors. */
int plan_finish(struct plan *p, int rc);

/* Gives the most deletions that `text`, a number or a percentage, allows among `keys` keys.
 * Errors: E_INVAL. */
int plan_delete_limit(struct bytes text, uint64_t keys, uint64_t *out);

/* Returns what is wrong with `prefix` as the one of --sync, or NULL. */
const char *plan_check_prefix(struct bytes prefix, bool allow_root);

#endif
