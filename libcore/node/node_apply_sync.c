/* How far apply may run ahead of the local WAL (durability rule 2).
 *
 * A committed entry is synced on a majority, so it can be applied and answered whatever this
 * member's disk does. What would outlast a power loss still waits: see hand_out_commit(). */
#include "node/node_apply_int.h"

void node__synced(struct node_apply *n, raft_index index)
{
    struct node__unsynced *u = &n->unsynced;
    raft_index begun = n->applied + node__in_entry(n);
    ASSERT(u->mark <= begun);
    if (index <= n->wal_durable) return;
    n->wal_durable = index;
    if (index < u->mark) return;
    *u = (struct node__unsynced){.mark = begun, .older_bytes = index < begun ? u->newer_bytes : 0};
}

/* On a disk that is short of space the WAL may be waiting for a commit, which must then not wait
 * for the WAL. */
bool node__admit_unsynced(struct node_apply *n, const struct raft_entry *e)
{
    struct node__unsynced *u = &n->unsynced;
    ASSERT(e->index == n->applied + 1);
    if (e->index <= n->wal_durable) return true;
    if (e->type != RAFT_ENTRY_NORMAL || n->space != NODE_SPACE_OK) return false;
    uint64_t bytes = sizeof *e + rcbuf_bytes(e->data).len;
    if (u->older_bytes + u->newer_bytes + bytes > NODE__UNSYNCED_BYTES_MAX) return false;
    u->newer_bytes += bytes;
    return true;
}
