/* Who waits in the apply half: for a request's entry, for an index, or for something after the entry. */
#include "health/condition.h"
#include "health/isolation.h"
#include "node/node_apply_int.h"
#include "node/node_apply_repeat_int.h"

bool node__waits(void *arg, uint64_t request_id)
{
    const struct node_apply *n = arg;
    ASSERT(n != NULL);
    return map_u64_get(&n->waiters, request_id) != NULL;
}

/* An answer that is known goes out instead of `error`; one output must have room. */
static void answer_held(struct node_apply *n, struct node_waiter *w, int error)
{
    ASSERT(w != NULL);
    struct apply_result *held = w->held;
    w->held = NULL;
    if (held != NULL)
        node__apply_reply(n, w, held->error, held);
    else
        node__apply_reply(n, w, error, NULL);
}

/* Without memory the waiter is answered at once, with an error that leaves the outcome open. */
void node__register(struct node_apply *n, struct node_waiter *w)
{
    ASSERT(!w->read);
    if (w->start_ns == 0) w->start_ns = n->now_ns; /* it came before the first tick */
    if (map_u64_put(&n->waiters, w->request_id, w) < 0) {
        node__void_proof(w);
        answer_held(n, w, E_TIMEOUT);
        return;
    }
    list_push_back(&n->limited, &w->link);
}

struct node_waiter *node__unregister(struct node_apply *n, uint64_t request_id)
{
    ASSERT(n != NULL);
    if (request_id == 0) return NULL;
    struct node_waiter *w = map_u64_remove(&n->waiters, request_id);
    if (w != NULL) list_remove(&w->link);
    node__void_proof(w);
    return w;
}

/* Indexes nearly always come in order, so the place is nearly always the end. */
static void insert_read(struct node_apply *n, struct node_waiter *w)
{
    struct list *at = n->reads.prev;
    ASSERT(w->read);
    while (at != &n->reads && node__waiter_of(at)->read_index > w->read_index)
        at = at->prev;
    list_insert_after(at, &w->link);
}

void node__reads_wait(struct node_apply *n, struct node_waiter *chain, raft_index index)
{
    ASSERT(n != NULL);
    while (chain != NULL) {
        struct node_waiter *next = node__chain_next(chain);
        chain->read_index = index;
        insert_read(n, chain);
        chain = next;
    }
}

void node__reads_release(struct node_apply *n)
{
    ASSERT(n->applied >= n->applied_told);
    if (node__is_halted(n->store)) return; /* `applied` may count entries that were dropped */
    while (!list_empty(&n->reads)) {
        struct node_waiter *w = node__waiter_of(n->reads.next);
        if (w->read_index > n->applied) return;
        if (node__apply_reserve(n, 1) < 0) return;
        list_remove(&w->link);
        node__apply_reply(n, w, 0, NULL);
    }
}

/* Which of the timeouts it was (server-behaviour.md 12). */
static int timeout_error(const struct node_apply *n, const struct node_waiter *w)
{
    int64_t lost_ns = n->lead_elected_ns - 2 * (int64_t)n->opts.election_ticks * n->opts.tick_ns;
    ASSERT(lost_ns <= n->lead_elected_ns);
    bool during = w->start_ns > lost_ns && w->start_ns < n->lead_elected_ns;
    return during ? E_TIMEOUT_DUE_TO_LEADER_FAIL : E_TIMEOUT;
}

/* A leader of a later term has committed, and the proposal has not been applied: it was very likely
 * lost. The caller learns now what it would learn after T, that the outcome is unknown. */
static bool overtaken(const struct node_apply *n, const struct node_waiter *w)
{
    ASSERT(!w->read);
    return w->term < n->newest_term && n->now_ns >= n->older_due_ns;
}

static void answer_waiting(struct node_apply *n, struct list *list, int error);

/* Returns true if the open commit waits for a WAL that may never get there. */
static bool commit_is_stuck(const struct node_apply *n, struct health_condition c)
{
    ASSERT(n->commit.held_run == NULL || n->commit.open);
    return n->commit.held_run != NULL && (c.refuses || health_has_reason(c, HEALTH_WAL_HUNG));
}

/* Without memory they go back, behind reads of later indexes. */
static void send_reads_away(struct node_apply *n)
{
    struct list moving;
    list_init(&moving);
    node__take_moving(&n->reads, &moving);
    answer_waiting(n, &moving, E_STEPPED_ASIDE);
    list_splice_back(&n->reads, &moving);
}

void node__expire(struct node_apply *n)
{
    ASSERT(n->timeout_ns > 0);
    const struct health_condition condition = health_condition(&n->opts.status->health);
    if (commit_is_stuck(n, condition)) answer_waiting(n, &n->committing, E_STEPPED_ASIDE);
    if (health_isolation(&n->opts.status->health).isolated) send_reads_away(n);
    if (condition.refuses) {
        answer_waiting(n, &n->reads, E_STEPPED_ASIDE);
        answer_waiting(n, &n->limited, E_TIMEOUT); /* they were proposed, and may take effect */
    }
    while (!list_empty(&n->limited)) {
        struct node_waiter *w = node__waiter_of(n->limited.next);
        bool lost = overtaken(n, w);
        if (!lost && n->now_ns - w->start_ns < n->timeout_ns) return;
        if (node__apply_reserve(n, 1) < 0) return;
        node__void_proof(map_u64_remove(&n->waiters, w->request_id));
        list_remove(&w->link);
        answer_held(n, w, lost ? E_TIMEOUT_DUE_TO_LEADER_FAIL : timeout_error(n, w));
    }
}

void node__hold(struct list *list, struct node_waiter *w, struct apply_result *result)
{
    ASSERT(w->held == NULL);
    w->held = result;
    list_push_back(list, &w->link);
}

void node__answer_compacted(struct node_apply *n)
{
    /* A compaction that was dropped is no longer pending, but has not finished. */
    if (node__store_is_leaving(n) || n->compaction.state == NODE__COMPACTION_STUCK) return;
    const int64_t finished = mvcc_compact_pending(n->mvcc) ? mvcc_compact_finished(n->mvcc)
                                                           : INT64_MAX;
    while (!list_empty(&n->compacting)) {
        struct node_waiter *w = node__waiter_of(n->compacting.next);
        if ((int64_t)w->read_index > finished || node__apply_reserve(n, 1) < 0) return;
        list_remove(&w->link);
        answer_held(n, w, E_STOPPED);
    }
}

void node__answer_noted(struct node_apply *n, raft_index index)
{
    ASSERT(index <= n->applied);
    while (!list_empty(&n->noted)) {
        struct node_waiter *w = node__waiter_of(n->noted.next);
        if (w->read_index > index || node__apply_reserve(n, 1) < 0) return;
        list_remove(&w->link);
        answer_held(n, w, E_STOPPED);
    }
}

static void answer_waiting(struct node_apply *n, struct list *list, int error)
{
    ASSERT(error < 0);
    while (!list_empty(list)) {
        if (node__apply_reserve(n, 1) < 0) return;
        struct node_waiter *w = node__waiter_of(list_pop_front(list));
        node__void_proof(map_u64_remove(&n->waiters, w->request_id));
        answer_held(n, w, error);
    }
}

void node__answer_all(struct node_apply *n, int error)
{
    ASSERT(error < 0);
    answer_waiting(n, &n->limited, error);
    answer_waiting(n, &n->reads, error);
    answer_waiting(n, &n->noted, error);
    answer_waiting(n, &n->committing, error);
    node__refuse_store_waits(n, error);
}

void node__refuse_store_waits(struct node_apply *n, int error)
{
    ASSERT(error < 0);
    for (struct list *at = n->compacting.next; at != &n->compacting; at = at->next) {
        struct node_waiter *w = node__waiter_of(at);
        apply_result_free(w->held);
        w->held = NULL;
    }
    answer_waiting(n, &n->compacting, error);
    answer_waiting(n, &n->defrag.waiting, error);
}

void node__refuse_all(struct node_apply *n)
{
    ASSERT(node__is_halted(n->store));
    answer_waiting(n, &n->reads, E_STEPPED_ASIDE);
    answer_waiting(n, &n->committing, E_STEPPED_ASIDE);
    /* These were proposed, and may take effect. */
    answer_waiting(n, &n->limited, E_TIMEOUT);
    answer_waiting(n, &n->defrag.waiting, E_STEPPED_ASIDE);
    node__refuse_store_waits(n, E_TIMEOUT);
}
