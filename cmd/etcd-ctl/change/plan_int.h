/* The functions that the files of the engine (plan.h) share. Results are as in plan.h. */
#ifndef ETCD_CTL_CHANGE_PLAN_INT_H
#define ETCD_CTL_CHANGE_PLAN_INT_H

#include "plan.h"

/* --- plan.c --- */

/* Returns whether the conflicts of the puts forbid the held deletions, and then warns of that. */
bool plan__spares_all(struct plan *p);

/* Counts `key` in `d`. If it is the first key, `why` describes it. */
void plan__doubt(struct plan_doubt *d, struct bytes key, const char *why);

/* --- apply.c --- */

/* Passes on a change that the rules have accepted: it is listed, held or sent. */
int plan__submit(struct plan *p, const struct pb_kv *stored, const struct pb_kv *wanted);
/* Sends what is held or not yet sent. */
int plan__apply(struct plan *p);
/* The writer's `on_applied` for `lists`. */
void plan__list_applied(void *plan, struct bytes ops, size_t count);
/* A dry run that compares nothing reads its keys in batches. This lists the changes that still wait
 * for that, and counts their conflicts. Errors: those of a request, with their text in `em`. */
int plan__settle_rehearsal(struct plan *p, struct errmsg *em);
/* Frees what those batches hold. */
void plan__end_rehearsal(struct plan *p);

/* --- lease.c --- */

#define PLAN_LEASE_ADVICE                                                                          \
    "leave out the leased keys, such as locks, with `jq -c 'select(.lease | not)'`, or make "      \
    "them permanent with --no-leases"

/* Returns 1 if the lease has not ended or is 0; otherwise 0 or an error. */
int plan__lease_lives(struct plan *p, int64_t id);
/* For a dry run: counts `put` in `p->unknown` if the cluster lacks its lease. The count is
 * complete after plan__settle_leases(). plan__end_check() frees what the check holds. */
void plan__check_lease(struct plan *p, const struct pb_kv *put);
void plan__settle_leases(struct plan *p);
void plan__end_check(struct plan *p);
/* Fails with E_INVAL if some user could not renew the lease of `old_key` once `key` has it too. */
int plan__check_rename(struct plan *p, struct bytes old_key, struct bytes key);

#endif
