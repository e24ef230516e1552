/* Appends that arrive before their predecessor (doc/decisions/raft.md).
 *
 * etcd 3.7 sends each batch of messages in reverse order. Raft refuses all but the last to arrive,
 * and the leader then sends the rest again, reversed again. So a follower keeps such a run, and
 * gives it to raft once more when its log reaches it. To raft that is a duplicated message. */
#include "node/node_raft_int.h"

enum { EARLY_COUNT_MAX = 512, EARLY_BYTES_MAX = 64 * 1024 * 1024 };

static size_t bytes_of_append(const struct raft_message *m)
{
    size_t bytes = 0;
    ASSERT(m->type == RAFT_MSG_APP);
    for (size_t i = 0; i < m->entry_count; i++)
        bytes += sizeof *m->entries + rcbuf_bytes(m->entries[i].data).len;
    return bytes;
}

static raft_index last_index(const struct node_raft *n)
{
    struct raft_status st;
    raft_status(n->core, &st);
    return st.last;
}

/* Returns the append with the lowest entries, or NULL. */
static const struct raft_message *nearest(const struct node__early *e)
{
    ASSERT(e->at.head <= e->at.end);
    return e->at.head < e->at.end ? &e->appends[e->at.end - 1] : NULL;
}

static void drop_farthest(struct node_raft *n)
{
    struct node__early *e = &n->early;
    ASSERT(e->at.head < e->at.end);
    e->bytes -= bytes_of_append(&e->appends[e->at.head]);
    raft_message_deinit(&e->appends[e->at.head], n->alloc);
    node__drop_first(&e->at);
}

void node__early_clear(struct node_raft *n)
{
    struct node__early *e = &n->early;
    while (nearest(e) != NULL)
        drop_farthest(n);
    ASSERT(e->bytes == 0);
    alloc_free(n->alloc, e->appends, e->at.cap * sizeof *e->appends);
    *e = (struct node__early){.appends = NULL};
}

void node__early_keep(struct node_raft *n, const struct raft_message *m)
{
    struct node__early *e = &n->early;
    ASSERT(m->type == RAFT_MSG_APP);
    if (m->entry_count == 0 || m->index <= last_index(n)) return;
    const struct raft_message *next = nearest(e);
    if (next != NULL && (next->term != m->term || next->index != m->index + m->entry_count))
        node__early_clear(n);
    void *v = e->appends;
    int rc = node__reserve(n->alloc, &v, &e->at, 1, sizeof *e->appends);
    e->appends = v;
    struct raft_message copy = *m;
    copy.snapshot = NULL;
    if (rc < 0 || raft_entries_copy(n->alloc, m->entries, m->entry_count, &copy.entries) < 0)
        return;
    e->appends[e->at.end++] = copy;
    e->bytes += bytes_of_append(m);
    e->kept_ns = n->now_ns;
    while (e->bytes > EARLY_BYTES_MAX || e->at.end - e->at.head > EARLY_COUNT_MAX)
        drop_farthest(n);
}

bool node__early_take(struct node_raft *n, struct raft_message *out)
{
    struct node__early *e = &n->early;
    const struct raft_message *m = nearest(e);
    if (m == NULL || m->index > last_index(n)) return false;
    *out = *m;
    e->bytes -= bytes_of_append(m);
    e->at.end--;
    return true;
}

void node__early_tick(struct node_raft *n)
{
    ASSERT(n->early.kept_ns <= n->now_ns);
    if (n->early.appends != NULL && n->now_ns - n->early.kept_ns > n->timeout_ns)
        node__early_clear(n);
}
