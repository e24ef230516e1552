/* Requests that wait for the store: for a commit, or for a defragmentation.
 *
 * Defragmentations run one at a time, as upstream's do. A stop does not wait for the portions of a
 * compaction: the next start resumes it. */
#include "node/node_apply_int.h"

/* --- commits ---------------------------------------------------------------------------------- */

void node_apply_await_commit(struct node_apply *n, struct node_waiter *waiter)
{
    ASSERT(waiter != NULL);
    waiter->read_index = n->applied;
    waiter->held = NULL;
    list_push_back(&n->committing, &waiter->link);
    node_apply_flush(n);
}

static void answer_commits(struct node_apply *n)
{
    ASSERT(n->mvcc != NULL);
    while (!list_empty(&n->committing)) {
        struct node_waiter *w = node__waiter_of(n->committing.next);
        if (w->read_index > n->durable || node__apply_reserve(n, 1) < 0) return;
        list_remove(&w->link);
        node__apply_reply(n, w, 0, NULL);
    }
}

/* --- defragmentation -------------------------------------------------------------------------- */

void node_apply_defragment(struct node_apply *n, struct node_waiter *waiter)
{
    ASSERT(waiter != NULL);
    waiter->read_index = atomic_load(&n->opts.status->commit);
    waiter->held = NULL;
    list_push_back(&n->defrag.waiting, &waiter->link);
    node_apply_flush(n); /* so that the size after it includes all that was written before */
}

void node_apply_defragmented(struct node_apply *n, int error)
{
    ASSERT(n->defrag.running != NULL && !n->defrag.ended);
    n->defrag.ended = true;
    n->defrag.error = error;
}

void node_apply_space(struct node_apply *n, enum node_space space)
{
    ASSERT(n != NULL);
    n->space = space;
}

/* A compaction that was acknowledged before the request has to finish first, or the copy would keep
 * its rows. On a follower it may not even be applied yet. A local snapshot in flight may free the
 * space for the copy. On a full disk none of these can finish. */
static bool may_defragment(struct node_apply *n, const struct node_waiter *w)
{
    struct node__defrag *d = &n->defrag;
    ASSERT(d->running == NULL);
    if (n->stopping || node__store_is_leaving(n)) return false;
    if (n->space == NODE_SPACE_NONE) return true;
    if (n->applied < w->read_index) return false;
    if (d->revision == 0) d->revision = mvcc_compacted(n->mvcc);
    if (mvcc_compact_pending(n->mvcc) && mvcc_compact_finished(n->mvcc) < d->revision) return false;
    return n->space != NODE_SPACE_LOW || n->snapshot.index == 0;
}

static void end_defragment(struct node_apply *n)
{
    struct node__defrag *d = &n->defrag;
    ASSERT(d->running != NULL);
    if (node__apply_reserve(n, 1) < 0) return;
    node__apply_reply(n, d->running, d->error, NULL);
    d->running = NULL;
    d->ended = d->canceled = false;
}

static void begin_defragment(struct node_apply *n)
{
    struct node__defrag *d = &n->defrag;
    struct node_waiter *w = node__waiter_of(d->waiting.next);
    ASSERT(!d->ended);
    if (!may_defragment(n, w) || node__apply_reserve(n, 1) < 0) return;
    list_remove(&w->link);
    d->running = w;
    d->revision = 0;
    node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_DEFRAGMENT, .u.waiter = w});
}

bool node__defragment_gives_way(struct node_apply *n)
{
    struct node__defrag *d = &n->defrag;
    ASSERT(node__is_installing(n->store));
    if (d->running == NULL || d->ended) return true;
    if (d->canceled || node__apply_reserve(n, 1) < 0) return false;
    d->canceled = true;
    node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_CANCEL_DEFRAGMENT});
    return false;
}

/* A client's request must not take longer, and perhaps time out, because of an automatic one. It
 * cannot share that copy either, which may lack a compaction that the client has seen. */
static void yield_to_requests(struct node_apply *n)
{
    struct node__defrag *d = &n->defrag;
    if (list_empty(&d->waiting) || node__apply_reserve(n, 1) < 0) return;
    struct node_waiter *first = node__waiter_of(d->waiting.next);
    if (first->gives_way && (d->running != NULL || d->waiting.prev != &first->link)) {
        list_remove(&first->link);
        d->revision = 0;
        node__apply_reply(n, first, E_CANCELED, NULL);
    } else if (d->running != NULL && d->running->gives_way && !d->ended && !d->canceled) {
        d->canceled = true;
        node__apply_out(n, (struct node_apply_output){.kind = NODE_APPLY_CANCEL_DEFRAGMENT});
    }
}

/* Responses that hold the compaction back then release their pins (rpc/send/spool.h). */
static void publish_waiting(struct node_apply *n)
{
    _Atomic bool *shown = &n->opts.status->compaction_awaited;
    struct list *defrags = &n->defrag.waiting; /* an automatic one is first only if alone */
    const bool asked = !list_empty(defrags) && !node__waiter_of(defrags->next)->gives_way;
    const bool waits = asked || !list_empty(&n->compacting) || node__awaits_compaction(n);
    const bool awaited = waits && mvcc_compact_pending(n->mvcc);
    ASSERT(shown != NULL);
    if (awaited != atomic_load(shown)) atomic_store(shown, awaited);
}

void node__store_waits_step(struct node_apply *n)
{
    struct node__defrag *d = &n->defrag;
    ASSERT(d->running != NULL || !d->ended);
    if (!list_empty(&n->compacting)) node__answer_compacted(n);
    answer_commits(n);
    yield_to_requests(n);
    if (d->ended) end_defragment(n);
    if (d->running == NULL && !list_empty(&d->waiting)) begin_defragment(n);
    publish_waiting(n);
    (void)node__follow_compaction(n);
}
