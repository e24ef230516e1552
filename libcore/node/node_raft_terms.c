/* The raft half's terms (node/node_terms.h), between the committed entries, the WAL and snapshots.
 *
 * In a snapshot's message they are the data of one entry. Every version of upstream and of this
 * server ignores entries there. */
#include "node/node_raft_int.h"

static void add_entry(struct node_terms *t, const struct raft_entry *e)
{
    ASSERT(e->index > 0);
    const bool normal = e->type == RAFT_ENTRY_NORMAL;
    node_terms_add(t, e->index, e->term, normal ? rcbuf_bytes(e->data) : BYTES_EMPTY);
}

/* After the snapshot, only the restored entries count. The WAL's terms include its uncommitted end,
 * which a forced start replaces with committed entries of another term. */
void node__terms_init(struct node_raft *n, const struct raft_restored *restored)
{
    ASSERT(n->terms.count == 0);
    if (n->opts.terms != NULL) n->terms = *n->opts.terms;
    n->opts.terms = NULL;
    node_terms_cut(&n->terms, restored->snapshot.index + 1);
    for (size_t i = 0; i < restored->entry_count; i++) {
        const struct raft_entry *e = &restored->entries[i];
        if (e->index <= restored->hard_state.commit) add_entry(&n->terms, e);
    }
    n->terms_unwritten = n->terms.count > 0;
}

static struct node_term newest(const struct node_terms *t)
{
    ASSERT(t->count <= NODE_TERMS_MAX);
    return t->count > 0 ? t->v[t->count - 1] : (struct node_term){.term = 0};
}

void node__terms_committed(struct node_raft *n, const struct raft_entry *entries, size_t count)
{
    ASSERT(count > 0);
    const struct node_term before = newest(&n->terms);
    for (const struct raft_entry *e = entries; e < entries + count; e++)
        add_entry(&n->terms, e);
    /* How far the newest term reaches shows in the WAL's entries. */
    const struct node_term after = newest(&n->terms);
    n->terms_unwritten |= after.term != before.term || after.request != before.request;
}

void node__terms_write(struct node_raft *n, struct node_persist *write)
{
    ASSERT(write->terms == NULL);
    if (!n->terms_unwritten && write->snapshot == NULL) return;
    write->terms = node_terms_encode(&n->terms, n->alloc);
    n->terms_unwritten = write->terms == NULL;
}

int node__terms_attach(const struct node_raft *n, struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_SNAP);
    ASSERT(m->entry_count == 0);
    const struct raft_entry e = {.data = node_terms_encode(&n->terms, n->alloc)};
    const int rc = e.data == NULL ? E_NOMEM : raft_entries_copy(n->alloc, &e, 1, &m->entries);
    rcbuf_unref(e.data);
    if (rc == 0) m->entry_count = 1;
    return rc;
}

static void read_terms(const struct raft_message *m, struct node_terms *out)
{
    ASSERT(m->type == RAFT_MSG_SNAP);
    node_terms_decode(m->entry_count == 1 ? rcbuf_bytes(m->entries[0].data) : BYTES_EMPTY, out);
}

bool node__terms_differ(struct node_raft *n, const struct raft_message *m)
{
    struct node_terms remote;
    read_terms(m, &remote);
    const struct node_fork f = node_terms_compare(&n->terms, &remote);
    if (f.index == 0) return false;
    health_logs_differ(n->health, m->from, f.index, f.term, f.remote_term);
    node__health_act(n);
    return true;
}

/* The member's own terms may be those of a branch that could not be compared. */
void node__terms_adopt(struct node_raft *n, const struct raft_message *m)
{
    read_terms(m, &n->terms);
    node_terms_cut(&n->terms, m->snapshot->meta.index + 1);
}
