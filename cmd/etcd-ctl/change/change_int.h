/* The functions that the files behind change.h share. Results are as in change.h. */
#ifndef ETCD_CTL_CHANGE_CHANGE_INT_H
#define ETCD_CTL_CHANGE_CHANGE_INT_H

#include "change.h"

/* --- apply.c --- */

/* Passes on the put or deletion of `s`: it is listed, held or sent. */
int change__submit(struct change *c, const struct plan_step *s);
/* Sends what is held or not yet sent. */
int change__apply(struct change *c);
/* The writer's `on_applied` for `lists`. */
void change__list_applied(void *change, struct bytes ops, size_t count);
/* A dry run that compares nothing reads its keys in batches. This lists the changes that still wait
 * for that, and counts their conflicts. Errors: those of a request, with their text in `em`. */
int change__settle_rehearsal(struct change *c, struct errmsg *em);
/* Frees what those batches hold. */
void change__end_rehearsal(struct change *c);

/* --- lease.c --- */

#define CHANGE_LEASE_ADVICE                                                                        \
    "leave out the leased keys, such as locks, with `jq -c 'select(.lease | not)'`, or make "      \
    "them permanent with --no-leases"

/* Returns 1 if the lease has not ended; otherwise 0 or an error. */
int change__lease_lives(struct change *c, int64_t id);
/* For a dry run: gives `put` the note PLAN_NOTE_UNKNOWN_LEASE if the cluster lacks its lease. The
 * count is complete after change__settle_leases(). change__end_check() frees what the check holds.
 */
void change__check_lease(struct change *c, const struct pb_kv *put);
void change__settle_leases(struct change *c);
void change__end_check(struct change *c);
/* Gives the plan the roles of all users. If they cannot be read, it gives none, and warns about
 * `key`. */
void change__read_grants(struct change *c, struct bytes key);

/* --- report.c --- */

/* Returns 0 for PLAN_ACCEPTED. Otherwise it describes the refusal, and fails with E_INVAL. */
int change__refuse(struct change *c, enum plan_refusal refusal);
/* The same for one key of the source, whose caller chooses the exit code. */
int change__refuse_key(struct change *c, enum plan_refusal refusal, struct bytes old_key);
/* Prints the plan's notes, each once with its first key. */
void change__warn(struct change *c);
/* Warns that the conflict of `line` has spared other keys. */
void change__warn_of_rename(struct change *c, const struct pb_kv *line);
/* Returns whether the conflicts of the puts forbid the held deletions, and then warns of that. */
bool change__spares_all(struct change *c);
/* Fails if a dry run has found leases that the cluster lacks. */
int change__fail_for_leases(struct change *c);

#endif
