/* Proposals that raft has not taken yet: of clients, of the member itself, and of other members. */
#include "node/node_raft_int.h"

/* What a WAL record holds, less the frame around the entry. */
enum { FORWARDED_ENTRY_BYTES_MAX = WAL_RECORD_BYTES_MAX - 1024 };

static int enqueue(struct node_raft *n, struct node__waiting w)
{
    ASSERT(w.waiter == NULL || w.data != NULL);
    if (n->waiting_at.end - n->waiting_at.head >= NODE_WAITING_MAX) return E_TOO_MANY_REQUESTS;
    if (!node__condition_admits(n, rcbuf_bytes(w.data).len)) return E_TOO_MANY_REQUESTS;
    void *v = n->waiting;
    int rc = node__reserve(n->alloc, &v, &n->waiting_at, 1, sizeof *n->waiting);
    n->waiting = v;
    if (rc < 0) return rc;
    w.start_ns = n->now_ns;
    n->waiting[n->waiting_at.end++] = w;
    n->waiting_bytes += rcbuf_bytes(w.data).len;
    (void)rcbuf_ref(w.data);
    return 0;
}

static bool is_conf_change(enum node_request_kind kind)
{
    return kind == NODE_REQUEST_CONF_CHANGE || kind == NODE_REQUEST_PROMOTE;
}

/* Rule 6: the one refusal is upstream's. */
static bool backlog_full(const struct node_raft *n, enum node_request_kind kind)
{
    struct raft_status st;
    raft_status(n->core, &st);
    ASSERT(st.applied <= st.hard_state.commit);
    uint64_t max = kind == NODE_REQUEST_LEASE_REVOKE ? APPLY_BACKLOG_LEASE_REVOKE_MAX
                                                     : APPLY_BACKLOG_MAX;
    return !is_conf_change(kind) && st.hard_state.commit - st.applied > max;
}

int node_raft_propose(struct node_raft *n, const struct node_request *req)
{
    ASSERT(req->waiter != NULL && req->waiter->request_id != 0);
    if (n->stopping) return E_STOPPED;
    if (n->condition.now.refuses) return E_STEPPED_ASIDE;
    if (n->disk_full) return E_QUOTA;
    if (backlog_full(n, req->kind)) return E_TOO_MANY_REQUESTS;
    enum raft_entry_type type = is_conf_change(req->kind) ? RAFT_ENTRY_CONF_CHANGE
                                                          : RAFT_ENTRY_NORMAL;
    int rc = req->kind == NODE_REQUEST_PROMOTE ? node__may_promote(n, req->learner) : 0;
    if (rc == 0)
        rc = enqueue(
            n, (struct node__waiting){.type = type, .data = req->data, .waiter = req->waiter});
    if (rc < 0) return rc;
    req->waiter->start_ns = n->now_ns;
    req->waiter->read = false;
    req->waiter->held = NULL;
    return 0;
}

int node__own_proposal(struct node_raft *n, struct node_to_raft *note)
{
    ASSERT(note->data != NULL);
    const struct node__waiting w = {.data = note->data, .term = note->term};
    /* A full queue drops it: whatever the member asks of itself, it asks again. */
    if (!n->stopping && enqueue(n, w) == E_NOMEM) return E_NOMEM;
    node_to_raft_deinit(note);
    return 0;
}

/* They join the local ones: the leader writes both together, and a member that is handing over its
 * leadership passes them on afterwards instead of dropping them. */
int node__forwarded_proposal(struct node_raft *n, const struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_PROP);
    if (m->term != 0) return E_INVAL;
    if (n->stopping || n->waiting_bytes > NODE__WAITING_BYTES_MAX) return E_AGAIN;
    for (size_t i = 0; i < m->entry_count; i++) {
        const struct raft_entry *e = &m->entries[i];
        /* Every member would stop at an entry that it cannot write or apply. */
        if (e->type != RAFT_ENTRY_NORMAL && e->type != RAFT_ENTRY_CONF_CHANGE) return E_INVAL;
        if (rcbuf_bytes(e->data).len > FORWARDED_ENTRY_BYTES_MAX) return E_INVAL;
        int rc = enqueue(n, (struct node__waiting){.type = e->type, .data = e->data});
        if (rc < 0) return rc == E_NOMEM ? rc : E_AGAIN;
    }
    return 0;
}

static void release(struct node_raft *n, const struct node__waiting *w)
{
    ASSERT(n->waiting_bytes >= rcbuf_bytes(w->data).len);
    n->waiting_bytes -= rcbuf_bytes(w->data).len;
    rcbuf_unref(w->data);
}

/* Takes the i-th out of the queue and answers it. */
static void drop_waiting(struct node_raft *n, size_t i, int error)
{
    ASSERT(i >= n->waiting_at.head && i < n->waiting_at.end);
    node__out_error(n, n->waiting[i].waiter, error);
    release(n, &n->waiting[i]);
    for (size_t k = i; k > n->waiting_at.head; k--)
        n->waiting[k] = n->waiting[k - 1];
    node__drop_first(&n->waiting_at);
}

void node__fail_waiting(struct node_raft *n, int error)
{
    ASSERT(error < 0);
    while (n->waiting_at.head < n->waiting_at.end)
        drop_waiting(n, n->waiting_at.head, error);
}

/* Fills `entries` from the front of the queue, and returns how many items that covers. A leader
 * takes all, as one write; a follower as many as fit one message. */
static size_t gather(const struct node_raft *n, const struct raft_status *st,
                     struct raft_entry *entries, size_t *count)
{
    bool leads = st->state == RAFT_LEADER;
    size_t bytes = 0;
    size_t i = n->waiting_at.head;
    ASSERT(i < n->waiting_at.end);
    for (*count = 0; i < n->waiting_at.end; i++) {
        const struct node__waiting *w = &n->waiting[i];
        if (w->term != 0 && !(leads && w->term == st->hard_state.term)) continue;
        bytes += rcbuf_bytes(w->data).len;
        if (!leads && *count > 0 && bytes > NODE__MESSAGE_BYTES_MAX) break;
        entries[(*count)++] = (struct raft_entry){.type = w->type, .data = w->data};
    }
    return i - n->waiting_at.head;
}

/* The first `count` items are raft's now, or were of a term that has ended. */
static void hand_on(struct node_raft *n, size_t count, raft_term term)
{
    ASSERT(count > 0);
    for (; count > 0; count--) {
        const struct node__waiting *w = &n->waiting[n->waiting_at.head];
        if (w->waiter != NULL) {
            w->waiter->term = term;
            node__out_note(n, (struct node_to_apply){.kind = NODE_REGISTER, .waiter = w->waiter});
        }
        release(n, w);
        node__drop_first(&n->waiting_at);
    }
}

void node__propose_waiting(struct node_raft *n)
{
    size_t total = n->waiting_at.end - n->waiting_at.head;
    ASSERT(n->waiting_at.head <= n->waiting_at.end);
    if (total == 0) return;
    struct raft_status st;
    raft_status(n->core, &st);
    if (st.lead == 0 || st.transferee != 0 || node__out_reserve(n, total) < 0) return;
    struct raft_entry *entries = alloc_new(n->alloc, total * sizeof *entries);
    while (entries != NULL && n->waiting_at.head < n->waiting_at.end) {
        size_t count = 0;
        size_t covered = gather(n, &st, entries, &count);
        /* No leader after all, or no memory: they wait on. */
        if (count > 0 && raft_propose(n->core, entries, count) < 0) break;
        hand_on(n, covered, st.hard_state.term);
    }
    alloc_free(n->alloc, entries, total * sizeof *entries);
}

/* "Not accepted by raft (no leader): DeadlineExceeded after T." */
void node__waiting_tick(struct node_raft *n, bool first)
{
    ASSERT(n->timeout_ns > 0);
    for (size_t i = n->waiting_at.head; i < n->waiting_at.end; i++) {
        struct node__waiting *w = &n->waiting[i];
        /* What came before the first tick has waited since now. */
        if (first) w->start_ns = n->now_ns;
        if (first && w->waiter != NULL) w->waiter->start_ns = n->now_ns;
        if (w->waiter != NULL && w->waiter->no_limit) continue;
        if (n->now_ns - w->start_ns < n->timeout_ns || node__out_reserve(n, 1) < 0) continue;
        drop_waiting(n, i, E_DEADLINE_EXCEEDED);
    }
}

int node_raft_cancel(struct node_raft *n, uint64_t request_id, int error)
{
    ASSERT(error < 0);
    int rc = node__out_reserve(n, 1);
    if (rc < 0) return rc;
    for (size_t i = n->waiting_at.head; i < n->waiting_at.end; i++) {
        if (n->waiting[i].waiter == NULL || n->waiting[i].waiter->request_id != request_id)
            continue;
        drop_waiting(n, i, error);
        return 0;
    }
    if (!node__reads_cancel(n, request_id, error))
        node__out_note(
            n, (struct node_to_apply){.kind = NODE_CANCEL, .id = request_id, .error = error});
    return 0;
}
