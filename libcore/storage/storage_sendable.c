/* The old entries that may be sent (storage/sendable.h). */
#include "storage/sendable.h"

#include <inttypes.h>
#include <stdio.h>

#include "apply/bad_value.h"
#include "apply/hazard.h"
#include "base/assert.h"
#include "base/text.h"
#include "node/node_version.h"
#include "pb/raftpb.h"
#include "snap/marker.h"
#include "wal/wal_log.h"
#include "wal/wal_terms.h"

/* The file holds the index in decimal, padded so that a torn write shows, and a newline. */
enum { FLOOR_DIGITS = 20 };

#define NO_VERSION_READS UINT64_MAX

static void raise_floor(struct storage_sendable *h, raft_index index)
{
    if (index > h->floor) h->floor = index;
}

/* --- the WAL ---------------------------------------------------------------------------------- */

static void rows_add(struct storage_sendable_rows *r, raft_index index, uint64_t value)
{
    ASSERT(r->count == 0 || r->v[r->count - 1].index < index);
    if (r->count == STORAGE_SENDABLE_ROWS_MAX) {
        r->dropped = r->v[0].index;
        memmove(r->v, r->v + 1, --r->count * sizeof *r->v);
    }
    r->v[r->count].index = index;
    r->v[r->count++].value = value;
}

static void rows_cut(struct storage_sendable_rows *r, raft_index from)
{
    while (r->count > 0 && r->v[r->count - 1].index >= from)
        r->count--;
}

static void note_hazard(struct storage_sendable *h, const struct pb_entry *e)
{
    const struct apply_hazard hazard = apply_hazard_of(e);
    if (hazard.only_puts) return;
    if (hazard.always || apply_has_bad_value(e, h->alloc) || apply_may_keep_deleted(e, h->alloc))
        rows_add(&h->hazards, e->index, NO_VERSION_READS);
    else if (hazard.version.len > 0)
        rows_add(&h->hazards, e->index, etcd_version_parse(hazard.version));
}

static void on_entry(struct storage_sendable *h, const struct pb_entry *e)
{
    struct pb_conf_change cc;
    if (e->index == 0) return;
    if (e->type == PB_ENTRY_CONF_CHANGE && pb_conf_change_decode(e->data, &cc) == 0 &&
        cc.type == PB_ADD_LEARNER_NODE)
        rows_add(&h->learners, e->index, cc.node_id);
    note_hazard(h, e);
    h->has_request |= e->type == PB_ENTRY_NORMAL && e->data.len > 0;
    node_log_sizes_add(&h->sizes, e->index, e->data.len);
    node_terms_add(&h->terms, e->index, e->term,
                   e->type == PB_ENTRY_NORMAL ? e->data : BYTES_EMPTY);
}

/* A member's own snapshot is of an entry that its WAL has. A restored one is too, but comes before
 * any request. */
static void on_snapshot(struct storage_sendable *h, const struct wal_step *s)
{
    const raft_index index = s->snapshot.index;
    const bool changed = index == h->snapshot;
    h->snapshot = index;
    if (s->received || changed || s->known_term == 0 || !h->has_request) raise_floor(h, index);
    if (s->received) node_log_sizes_reset(&h->sizes, index);
    struct node_terms terms;
    node_terms_decode(wal_terms_of(s->record.data), s->received ? &h->received_terms : &terms);
    if (!s->received) node_terms_merge(&h->terms, &terms);
}

static void on_step(void *arg, const struct wal_step *s)
{
    struct storage_sendable *h = arg;
    if (s->void_from != 0) {
        rows_cut(&h->learners, s->void_from);
        rows_cut(&h->hazards, s->void_from);
        node_terms_cut(&h->terms, s->void_from);
    }
    if (s->installs != 0) h->terms = h->received_terms;
    if (s->hole) node_terms_cut(&h->terms, 0);
    if (s->record.type == WAL_ENTRY) on_entry(h, &s->entry);
    if (s->record.type == WAL_SNAPSHOT) on_snapshot(h, s);
}

/* A segment before the gap may be readable, but a lost record may have replaced its entries. */
static void on_restart(void *arg, raft_index first)
{
    struct storage_sendable *h = arg;
    (void)storage_sendable_observer(h, h->alloc);
    h->floor = first;
}

struct wal_observer storage_sendable_observer(struct storage_sendable *h, const struct alloc *alloc)
{
    memset(h, 0, sizeof *h);
    h->alloc = alloc;
    return (struct wal_observer){.step = on_step, .restart = on_restart, .arg = h};
}

raft_index storage_sendable_refusal(const struct storage_sendable *h,
                                    const struct membership *members, raft_index applied)
{
    const struct storage_sendable_rows *r = &h->learners;
    for (size_t i = r->count; i > 0; i--) {
        raft_id id = r->v[i - 1].value;
        bool known = membership_find(members, id) != NULL || membership_is_removed(members, id);
        if (!known && r->v[i - 1].index <= applied) return r->v[i - 1].index;
    }
    return r->dropped < applied ? r->dropped : applied;
}

raft_index storage_sendable_hazard(const struct storage_sendable *h,
                                   const struct membership *members, raft_index applied)
{
    const struct storage_sendable_rows *r = &h->hazards;
    const etcd_version version = etcd_version_parse(membership_version(members));
    const uint64_t readable = version != 0 ? version : NO_VERSION_READS - 1;
    for (size_t i = r->count; i > 0; i--) {
        if (r->v[i - 1].value > readable && r->v[i - 1].index <= applied) return r->v[i - 1].index;
    }
    return r->dropped < applied ? r->dropped : applied;
}

/* --- the file --------------------------------------------------------------------------------- */

static bool read_floor(const struct storage *s, raft_index *out)
{
    char text[FLOOR_DIGITS + 2];
    int got = snap_marker_read_line(s->opts->disk, s->dir->member, SNAP_MARKER_LOG_FLOOR, text,
                                    sizeof text, NULL);
    return got == FLOOR_DIGITS + 1 &&
           text_parse_uint(bytes_of(text, FLOOR_DIGITS), 10, out, NULL) == 0;
}

/* An earlier WAL's floor must not outlast a failed write. */
static void write_floor(const struct storage *s, raft_index index)
{
    const struct disk *d = s->opts->disk;
    char text[FLOOR_DIGITS + 2];
    (void)snprintf(text, sizeof text, "%0*" PRIu64 "\n", FLOOR_DIGITS, index);
    (void)snap_marker_remove(d, s->dir->member, SNAP_MARKER_LOG_FLOOR, NULL);
    (void)snap_marker_write(d, s->dir->member, SNAP_MARKER_LOG_FLOOR, bytes_str(text), NULL);
}

void storage_sendable_open(struct storage_sendable *h, const struct storage *s, raft_index snapshot,
                           bool created)
{
    raft_index floor = snapshot;
    if (created || !read_floor(s, &floor)) {
        floor = snapshot;
        write_floor(s, floor);
    }
    raise_floor(h, floor);
}

int storage_sendable_cut(const struct storage *s, struct storage_writer *w,
                         const struct storage_snapshot *snap, struct wal_change change,
                         struct errmsg *em)
{
    ASSERT(w->received_index == 0); /* or the first of the two records might be left out */
    const struct wal_snapshot at = {snap->index, snap->term};
    int rc = storage_write_snap_file(w, snap, s->opts->alloc, em);
    if (rc == 0) rc = storage_write_snap_record(w, snap, em);
    if (rc == 0) rc = wal_save_change(w->wal, at, snap->conf, change, em);
    return rc < 0 ? rc : storage_sync(w, em);
}
