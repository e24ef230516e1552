/* What the files of the engine share. Results are as in plan.h. */
#ifndef ETCD_CTL_CHANGE_PLAN_INT_H
#define ETCD_CTL_CHANGE_PLAN_INT_H

#include "plan.h"

/* --- plan.c --- */

/* Returns whether the conflicts of the puts forbid the held deletions, and then warns of that. */
bool plan__spares_all(struct plan *p);

/* An export does not state its revision. Its newest key errs only towards a conflict. */
static inline int64_t plan__exported_revision(const struct plan *p)
{
    return p->rules.revision > 0 ? p->rules.revision : p->source_revision;
}

/* --- rescue.c --- */

/* The writer's `on_guarded` for PLAN_IF_UNCHANGED. */
void plan__note_guarded(void *plan, const struct op *op, int64_t revision);
/* Puts back each overwritten value that a conflict has kept from getting its new name. */
int plan__rescue(struct plan *p);

/* --- apply.c --- */

/* Passes on a change that the rules have accepted: it is listed, held or sent. */
int plan__submit(struct plan *p, const struct pb_kv *stored, const struct pb_kv *wanted);
/* Sends what is held or not yet sent. */
int plan__apply(struct plan *p);
/* The writer's `on_applied` for `lists`. */
void plan__list_applied(void *plan, struct bytes ops, size_t count);

/* --- lease.c --- */

/* Returns 1 if the lease has not ended or is 0; otherwise 0 or an error. */
int plan__lease_lives(struct plan *p, int64_t id);
/* Fails with E_INVAL if some user could not renew the lease of `old_key` once `key` has it too. */
int plan__check_rename(struct plan *p, struct bytes old_key, struct bytes key);

#endif
