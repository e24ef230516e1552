/* Writing node's outputs to the WAL and to .snap files (storage/storage.h). */
#include "storage/storage.h"

#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "env/failpoint.h"
#include "snap/snap_v2.h"
#include "wal/wal_terms.h"

/* A leader's snapshot ends the earlier terms, even if it has none. */
static void keep_terms(struct storage_writer *w, const struct node_persist *p)
{
    const struct bytes terms = rcbuf_bytes(p->terms);
    ASSERT(terms.len <= sizeof w->terms);
    if (p->terms == NULL && p->snapshot == NULL) return;
    if (terms.len > 0) memcpy(w->terms, terms.data, terms.len);
    w->terms_len = terms.len;
}

static int write_record(const struct storage_writer *w, struct wal_snapshot record,
                        const struct raft_conf_state *conf, struct errmsg *em)
{
    return wal_save_terms(w->wal, record, conf, bytes_of(w->terms, w->terms_len), em);
}

/* The record only counts once a hard state commits its index. That state comes before any entry,
 * since a crash must not leave entries after a snapshot that does not count. */
static int write_received(struct storage_writer *w, const struct node_persist *p, struct errmsg *em)
{
    const struct raft_snapshot_meta *meta = &p->snapshot->meta;
    const struct snap_content content = {.index = meta->index,
                                         .term = meta->term,
                                         .conf = &meta->conf,
                                         .data = rcbuf_bytes(p->snapshot->data)};
    const struct raft_hard_state state = {p->hard_state.term, p->hard_state.vote, meta->index};
    ASSERT(p->hard_state.commit >= meta->index);
    FAILPOINT("raftBeforeSaveSnap");
    int rc = w->write_snap(w->arg, &content, em);
    if (rc < 0) return err_kind(rc) == E_NOSPACE ? E_AGAIN : rc;
    FAILPOINT("raftBeforeWALSaveSnaphot");
    w->received_index = meta->index;
    rc = write_record(w, (struct wal_snapshot){meta->index, meta->term}, &meta->conf, em);
    FAILPOINT("raftAfterSaveSnap");
    return rc < 0 ? rc : wal_save(w->wal, &state, NULL, 0, em);
}

int storage_write(struct storage_writer *w, const struct node_persist *p, struct errmsg *em)
{
    keep_terms(w, p);
    int rc = p->snapshot != NULL ? write_received(w, p, em) : 0;
    if (rc < 0) return rc;
    w->sync_asked |= p->must_sync;
    rc = wal_save(w->wal, &p->hard_state, p->entries, p->entry_count, em);
    /* No sync will take a commit index that is written alone out of the buffer. */
    return rc < 0 || storage_sync_due(w) ? rc : wal_flush(w->wal, em);
}

int storage_write_snap_file(const struct storage_writer *w, const struct storage_snapshot *snap,
                            const struct alloc *alloc, struct errmsg *em)
{
    struct buf json;
    buf_init(&json, alloc, SNAP_JSON_BYTES_MAX);
    int rc = snap_v2_encode_membership(snap->members, &json);
    const struct snap_content content = {
        .index = snap->index, .term = snap->term, .conf = snap->conf, .data = buf_bytes(&json)};
    if (rc == 0) rc = w->write_snap(w->arg, &content, em);
    buf_deinit(&json);
    return rc;
}

int storage_write_snap_record(struct storage_writer *w, const struct storage_snapshot *snap,
                              struct errmsg *em)
{
    w->sync_asked = true;
    /* A start takes the last record for the newest one. */
    if (snap->index <= w->received_index) return 0;
    FAILPOINT("raftBeforeWALSaveSnaphot");
    const struct wal_snapshot record = {snap->index, snap->term};
    int rc = wal_save_commit(w->wal, snap->index, em);
    return rc < 0 ? rc : write_record(w, record, snap->conf, em);
}

bool storage_sync_due(const struct storage_writer *w)
{
    return w->sync_asked || wal_sync_due(w->wal);
}

int storage_sync(struct storage_writer *w, struct errmsg *em)
{
    w->sync_asked = false;
    return wal_sync(w->wal, em);
}

void storage_release(struct storage_writer *w, raft_index index, bool frugal)
{
    wal_release(w->wal, frugal ? index + 1 : index);
}

void storage_purge_snaps(const struct storage *s, size_t count)
{
    const struct snap_opts o = storage_snap_opts(s);
    struct errmsg em = {""};
    if (snap_purge(&o, s->dir->snap, ".snap", count, NULL, &em) < 0)
        LOG(o.log, LOG_WARN, "failed to remove old snapshot files", LOGF_STR("error", em.text));
}

int storage_purge_wal(const struct storage *s, struct wal_keep keep)
{
    struct errmsg em = {""};
    int rc = wal_purge_except(s->opts, s->dir->wal, keep, NULL, &em);
    if (rc < 0)
        LOG(s->opts->log, LOG_WARN, "failed to remove old WAL files", LOGF_STR("error", em.text));
    return rc > 0 ? rc : 0;
}
