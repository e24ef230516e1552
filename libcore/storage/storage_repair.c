/* The files of a repair: the members of a cluster without its store, and the damaged file. */
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "node/node_repair.h"
#include "pb/raftpb.h"
#include "snap/snap_tree.h"
#include "storage/start.h"

int storage_keep_broken(const struct storage *s, struct errmsg *em)
{
    const struct disk *d = s->opts->disk;
    char to[DATADIR_PATH_BYTES_MAX + 16];
    (void)snprintf(to, sizeof to, "%s.broken", s->dir->db);
    int rc = d->rename(d->arg, s->dir->db, to);
    if (rc < 0 && rc != E_NOENT)
        errmsg_set(em, "cannot rename %s to %s: %s", s->dir->db, to, err_text(rc));
    return rc == E_NOENT ? 0 : rc;
}

static int members_at_snapshot(const struct storage_start *st, struct membership **out,
                               struct errmsg *em)
{
    const struct snap_opts o = storage_snap_opts(&st->storage);
    struct snap snap = SNAP_EMPTY;
    int rc = snap_load_newest(&o, st->storage.dir->snap, &st->snapshot, 1, false, &snap, em);
    if (rc == 0) rc = snap_tree_read(o.alloc, snap.data, out, em);
    snap_deinit(&snap);
    return rc;
}

/* A learner that was refused may count as a member here, until the repair corrects it. */
static int follow_change(struct membership **members, const struct raft_entry *e)
{
    struct pb_conf_change cc;
    struct membership_change change;
    if (pb_conf_change_decode(rcbuf_bytes(e->data), &cc) < 0) return E_CORRUPT;
    int rc = membership_conf_change(*members, &cc, RAFT_MEMBERS_MAX, &change, NULL);
    if (rc < 0) return rc == E_NOMEM || rc == E_CORRUPT ? rc : 0;
    membership_unref(*members);
    *members = change.next;
    return 0;
}

int storage_members_of_wal(const struct storage_start *st, struct membership **out,
                           struct errmsg *em)
{
    ASSERT(st->wal != NULL); /* opening it has read `contents` */
    const struct wal_contents *c = &st->contents;
    struct membership *members = NULL;
    int rc = members_at_snapshot(st, &members, em);
    for (size_t i = 0; rc == 0 && i < c->entry_count; i++) {
        const struct raft_entry *e = &c->entries[i];
        if (e->index <= c->hard_state.commit && e->type == RAFT_ENTRY_CONF_CHANGE)
            rc = follow_change(&members, e);
    }
    if (rc == 0 && (membership_count(members) == 0 || node_is_sole_voter(members, st->member_id)))
        rc = E_NOTFOUND;
    if (rc < 0) {
        membership_unref(members);
        return rc;
    }
    *out = members;
    return 0;
}
