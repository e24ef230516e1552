/* Proposes a write again once its copy can no longer commit (doc/decisions/raft.md).
 *
 * A waiter has its `entry` for as long as the proof holds: any copy that may still commit is an
 * entry of the waiter's `term`, and none is among the entries that the store has. */
#include "health/condition.h"
#include "node/node_apply_int.h"
#include "node/node_apply_repeat_int.h"

void node__void_proof(struct node_waiter *w)
{
    if (w == NULL) return;
    rcbuf_unref(w->entry);
    w->entry = NULL;
}

void node__void_proofs(struct node_apply *n)
{
    for (struct list *at = n->limited.next; at != &n->limited; at = at->next)
        node__void_proof(node__waiter_of(at));
}

/* After a pause of the process, the tick that times a request out may still be to come. */
static bool is_wanted(const struct node_apply *n, const struct node_waiter *w)
{
    if (node__is_unwanted(w) || health_condition(&n->opts.status->health).refuses) return false;
    return n->now_ns - w->start_ns < n->timeout_ns;
}

void node__repeat_lost(struct node_apply *n, raft_term term)
{
    for (struct list *at = n->limited.next; at != &n->limited; at = at->next) {
        struct node_waiter *w = node__waiter_of(at);
        if (w->entry == NULL || w->term >= term) continue;
        ASSERT(w->held == NULL);
        /* The entry of `term` keeps the outputs that were reserved for it. */
        if (!is_wanted(n, w) || node__apply_reserve(n, 1 + NODE__OUTPUTS_PER_STEP) < 0) {
            node__void_proof(w);
            continue;
        }
        w->term = term;
        node__apply_note(n, (struct node_to_raft){.kind = NODE_REPEAT,
                                                  .id = w->request_id,
                                                  .data = rcbuf_ref(w->entry),
                                                  .term = term});
    }
}
