/* Runs the plan (plan/plan.h) of a command that changes many keys against a cluster: it reads the
 * stored keys, makes the plan's queries, holds or sends its operations, and prints its warnings and
 * refusals. Every decision is the plan's. One thread.
 *
 * A command passes each key of its source to change_take(), or a sorted stream to change_compare(),
 * and then calls change_finish(). Functions return 0, or an error with its text in `out.em`. */
#ifndef ETCD_CTL_CHANGE_CHANGE_H
#define ETCD_CTL_CHANGE_CHANGE_H

#include "../keys/sort.h"
#include "plan/plan.h"
#include "tool/diff.h"
#include "writer.h"

struct change {
    /* Set by the caller, who zeroes the rest; borrowed until change_deinit(): */
    struct writer out;    /* only the fields that writer.h leaves to its caller */
    bool lists;           /* the changes are listed once they are made */
    bool shows_values;    /* a dry run lists the changes as unified diffs */
    bool catches_signals; /* a signal first lets the command report; see signals.h */
    bool only_counts;     /* nothing is listed or written, and change_finish() is not called */
    /* Results: */
    struct plan plan; /* without `holds`, the caller may choose its `stored_revision` */
    enum plan_refusal refusal;
    uint64_t written; /* after change_finish(); `out` has the other counts */
    uint64_t listed;
    /* private */
    bool shares_terminal; /* the listing goes to the terminal of the progress bar */
    struct key_sort source, held_puts, held_deletions;
    struct buf largest; /* the largest held put, as an operation, if it is worth a probe */
    int64_t last_lease; /* the lease that was looked up last */
    bool last_lease_lives;
    bool cannot_check_leases;
    struct change_leases_check *check;  /* see lease.c; NULL before the first lease of a dry run */
    struct change_rehearsal *rehearsal; /* see apply.c; NULL until a dry run reads a key */
    struct buf grants;                  /* struct plan_grant */
};

/* Starts the plan, with the lock that the environment names. `c` must not move. Call
 * change_deinit() also after an error. If a signal was caught, change_deinit() ends the process. */
int change_init(struct change *c, const struct plan_rules *rules);
void change_deinit(struct change *c);

/* Adds a key of an unsorted source, and borrows `kv` for the call. If `compares` is set, `holds`
 * must be too, since the keys are sorted before the comparison. `old_key` is the name before a
 * rename, or empty.
 * Errors: E_INVAL the key is refused; others. */
int change_take(struct change *c, const struct pb_kv *kv, struct bytes old_key);

/* Merges the `count` keys of `source` with the stored ones, and plans each difference. Without
 * `compares`, the destination counts as empty. Errors: E_INVAL the plan is refused; others. */
int change_compare(struct change *c, struct offline_key_stream source, uint64_t count);

/* Checks the plan and applies the remaining changes, unless `rc`, the caller's result so far, is an
 * error. Prints the warnings. Returns the first error, whose exit code is then in `out.status`.
 * Conflicts of single keys are not errors. */
int change_finish(struct change *c, int rc);

/* --- messages (report.c) ---------------------------------------------------------------------- */

/* These return why a command cannot take the prefix of `rules`, or `text` as the value of
 * --max-deletes, or NULL if it can. */
const char *change_check_prefix(const struct plan_rules *rules);
const char *change_check_limit(struct bytes text);

/* Fails unless the other flags allow `shows_values`. Call it after ctl_settings(). Returns an exit
 * code. */
int change_check_patch(const struct ctl *ctl, const struct plan_rules *rules, struct errmsg *em);

/* Prints the last line of a dry run. One of the counts may be NULL. */
void change_print_forecast(struct ctl *ctl, const uint64_t *written, const uint64_t *deleted);

#endif
