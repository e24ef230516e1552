/* Lasting faults in which one member, the odd one, no longer has the cluster's data. It must step
 * aside in time and stay there across a power loss, while the others go on. */
#include <inttypes.h>

#include "sim.h"
#include "snap/marks.h"

enum { FOUND_TIMEOUTS = 20 }; /* which are seconds here */

/* Only the probe runs, and not through the odd one, which is not to be caught by other rules. */
static void plan_quiet(struct plan *p, struct world *w)
{
    p->occasion = LASTING_AT_REST;
    p->writers = p->watchers = p->lessees = 0;
    p->compacts = false;
    p->snapshot_count = 100000;
}

static void check_found(struct sim *s, bool settled, enum health_divergence expected)
{
    struct host *odd = &s->hosts[s->odd_one];
    if (odd->p == NULL) return;
    if (health_divergence(&odd->p->status.health) != expected) {
        if (settled || odd->was_marked) {
            world_fail(&s->world, "divergence: member %" PRIu64 " is %s, and serves", odd->id,
                       s->plan.lasting->name);
        }
        return;
    }
    if (settled && atomic_load(&odd->p->status.leader))
        world_fail(&s->world, "divergence: member %" PRIu64 " has diverged, and leads", odd->id);
    bool marked = snap_divergence_read(simdisk_face(odd->disk), odd->dir.member) != 0;
    if (settled && !marked)
        world_fail(&s->world, "divergence: member %" PRIu64 " does not record it", odd->id);
    if (!marked || odd->was_marked) return;
    odd->was_marked = true;
    s->counts[expected == HEALTH_DIVERGED_DATA ? COUNT_WRONG_APPLIES : COUNT_OTHER_LINEAGES]++;
    host_crash(odd, true);
}

/* --- a wrong apply ---------------------------------------------------------------------------- */

static uint32_t begin_wrong(struct sim *s, struct host *victim)
{
    s->odd_one = victim->id;
    victim->misapplies = true;
    return model_bit(victim->id);
}

/* The probe soon overwrites the wrong value, so only the earlier revision then differs. */
void lasting_misapply(struct host *h, struct node_to_apply *span)
{
    static const uint8_t value[] = {0x12, 2, 'a'}; /* the field's tag, its length and its start */
    for (size_t i = 0; i < span->entry_count && h->misapplies; i++) {
        struct raft_entry *e = &span->entries[i];
        const struct bytes data = rcbuf_bytes(e->data);
        const uint8_t *at = data.len == 0 ? NULL : memmem(data.data, data.len, value, sizeof value);
        if (at == NULL) continue;
        struct rcbuf *wrong = rcbuf_copy(&h->region.alloc, data);
        wrong->data[at - data.data + 2] ^= 1;
        rcbuf_unref(e->data);
        e->data = wrong;
        h->misapplies = false;
    }
}

static void check_wrong(struct sim *s, bool settled)
{
    check_found(s, settled, HEALTH_DIVERGED_DATA);
}

const struct lasting_kind lasting_wrong_apply = {.name = "WRONG",
                                                 .plan = plan_quiet,
                                                 .begin = begin_wrong,
                                                 .check = check_wrong,
                                                 .bound_timeouts = FOUND_TIMEOUTS};

/* --- another lineage -------------------------------------------------------------------------- */

static uint32_t begin_foreign(struct sim *s, struct host *victim)
{
    s->odd_one = victim->id;
    host_crash(victim, false);
    (void)snap_lineage_write(simdisk_face(victim->disk), victim->dir.member,
                             (struct snap_lineage){7, 7}, NULL);
    return model_bit(victim->id);
}

/* A member that had not synced a commit starts as at the beginning, and drops the file. */
static void check_foreign(struct sim *s, bool settled)
{
    const struct host *odd = &s->hosts[s->odd_one];
    if (odd->p != NULL && health_lineage(&odd->p->status.health).origin == 7)
        check_found(s, settled, HEALTH_DIVERGED_LINEAGE);
}

static void plan_foreign(struct plan *p, struct world *w)
{
    plan_quiet(p, w);
    p->fault_lasts_us = WORLD_S;
}

const struct lasting_kind lasting_other_lineage = {.name = "OF ANOTHER LINEAGE",
                                                   .plan = plan_foreign,
                                                   .begin = begin_foreign,
                                                   .check = check_foreign};
