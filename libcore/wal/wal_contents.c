/* What the records of a log amount to: for a restart, for a check.
 *
 * Entries behind the start snapshot form a list without holes; a record for a position that is there already drops
 * that entry and all behind it first, as after a change of leader (disk-format.md 2.8). */
#include "base/assert.h"
#include "base/err.h"
#include "pb/wire.h"
#include "wal/wal_int.h"

static void contents_drop_from(struct wal_contents *c, size_t keep)
{
    while (c->entry_count > keep) {
        struct rcbuf *data = c->entries[--c->entry_count].data;
        c->entry_bytes -= rcbuf_bytes(data).len;
        rcbuf_unref(data);
    }
}

void wal_contents_deinit(struct wal_contents *c)
{
    contents_drop_from(c, 0);
    if (c->entries != NULL) alloc_free(c->alloc, c->entries, c->entry_cap * sizeof *c->entries);
    alloc_free(c->alloc, c->metadata, c->metadata_len);
    *c = WAL_CONTENTS_EMPTY;
}

/* ---- one record each ---------------------------------------------------------------------------------- */

static int bad(struct errmsg *em, int rc, const struct wal_view *v, const char *what)
{
    errmsg_set(em, "%s: in file '%s' at position: %llu", what, v->segment,
               (unsigned long long)v->offset);
    return rc;
}

static int entries_reserve(struct wal_contents *c)
{
    if (c->entry_count < c->entry_cap) return 0;
    size_t cap = c->entry_cap == 0 ? 64 : c->entry_cap * 2;
    struct raft_entry *v =
        c->alloc->resize(c->alloc->arg, c->entries, c->entry_cap * sizeof *v, cap * sizeof *v);
    if (v == NULL) return E_NOMEM;
    c->entries = v;
    c->entry_cap = cap;
    return 0;
}

static int entry_keep(struct wal_contents *c, const struct pb_entry *e, uint64_t position,
                      uint64_t bytes_max)
{
    ASSERT(position <= c->entry_count);
    contents_drop_from(c, (size_t)position);
    int rc = entries_reserve(c);
    if (rc < 0) return rc;
    if (e->data.len > bytes_max - c->entry_bytes) return E_TOOBIG;
    struct rcbuf *data = NULL;
    if (e->data.len > 0) {
        data = rcbuf_copy(c->alloc, e->data);
        if (data == NULL) return E_NOMEM;
    }
    c->entries[c->entry_count++] =
        (struct raft_entry){e->term, e->index, (enum raft_entry_type)e->type, data};
    c->entry_bytes += e->data.len;
    return 0;
}

/* Returns the index that `entries` follow. */
static raft_index base_of(const struct wal_contents *c, raft_index start)
{
    return c->skipped.index > start ? c->skipped.index : start;
}

static bool skips(const struct wal_reader *r, const struct wal_contents *c,
                  const struct pb_entry *e)
{
    if (e->index > r->o.applied) return false;
    return e->index <= c->skipped.index ||
           c->entry_bytes + e->data.len + c->entry_count * sizeof *c->entries >
               WAL_APPLIED_BYTES_MAX;
}

static int on_entry(struct wal_reader *r, const struct wal_view *v, raft_index start,
                    struct wal_contents *c, struct errmsg *em)
{
    struct pb_entry e;
    if (pb_entry_decode(v->data, &e) < 0) return bad(em, E_CORRUPT, v, "entry does not parse");
    if (e.type < RAFT_ENTRY_NORMAL || e.type > RAFT_ENTRY_CONF_CHANGE_V2)
        return bad(em, E_CORRUPT, v, "entry of unknown type");
    if (e.index > start) {
        raft_index base = base_of(c, start);
        if (e.index > base + c->entry_count + 1) {
            errmsg_set(em, "%s, snapshot[Index: %llu], current entry[Index: %llu, Term: %llu]",
                       err_text(E_WAL_HOLE), (unsigned long long)start, (unsigned long long)e.index,
                       (unsigned long long)e.term);
            return E_WAL_HOLE;
        }
        uint64_t max = r->o.contents_bytes_max;
        int rc = 0;
        if (skips(r, c, &e)) {
            contents_drop_from(c, 0);
            c->skipped = (struct wal_snapshot){e.index, e.term};
        } else {
            rc = entry_keep(c, &e, e.index - base - 1, max == 0 ? WAL_CONTENTS_BYTES_MAX : max);
        }
        if (rc < 0) return bad(em, rc, v, "the WAL's entries do not fit in memory");
    } else {
        contents_drop_from(c, 0); /* those behind it were overwritten with it */
        c->skipped = (struct wal_snapshot){0, 0};
        c->start_term = e.index == start ? e.term : 0;
    }
    c->last_index = e.index;
    return 0;
}

static int on_metadata(const struct wal_view *v, struct wal_contents *c, struct errmsg *em)
{
    if (c->metadata != NULL) {
        if (bytes_eq(bytes_of(c->metadata, c->metadata_len), v->data)) return 0;
        return bad(em, E_WAL_METADATA, v, err_text(E_WAL_METADATA));
    }
    if (v->data.len == 0) return 0;
    c->metadata = alloc_new(c->alloc, v->data.len);
    if (c->metadata == NULL) return E_NOMEM;
    memcpy(c->metadata, v->data.data, v->data.len);
    c->metadata_len = v->data.len;
    return 0;
}

int wal__state_decode(const struct wal_view *v, struct raft_hard_state *out, struct errmsg *em)
{
    struct pb_hard_state s;
    if (pb_hard_state_decode(v->data, &s) < 0) return bad(em, E_CORRUPT, v, "state does not parse");
    *out = (struct raft_hard_state){s.term, s.vote, s.commit};
    return 0;
}

/* Index and term of a snapshot record; its conf state is not looked at. */
int wal__snapshot_decode(const struct wal_view *v, struct wal_snapshot *out, struct errmsg *em)
{
    struct wal_snapshot s = {0};
    struct pb_reader in = pb_reader_of(v->data);
    struct pb_field f;
    int rc;
    while ((rc = pb_next(&in, &f)) == 1) {
        if (f.wire != PB_WIRE_VARINT) continue;
        if (f.number == 1) s.index = f.value;
        if (f.number == 2) s.term = f.value;
    }
    if (rc < 0) return bad(em, E_CORRUPT, v, "snapshot record does not parse");
    *out = s;
    return 0;
}

/* A snapshot of our own is of an entry that the log has, be it known here as committed or not yet. At the index of one that
 * was received it has another entry or none: the snapshot took the place of the log, and what an old leader had left
 * here is void from that entry on. Upstream keeps it, and so may read a log whose entries never stood behind each
 * other. */
static void drop_replaced(struct wal_contents *c, raft_index start, struct wal_snapshot s)
{
    raft_index base = base_of(c, start);
    if (s.index == start && c->start_term != 0 && c->start_term != s.term) {
        contents_drop_from(c, 0);
        c->skipped = (struct wal_snapshot){0, 0};
    }
    if (s.index <= base || s.index - base > c->entry_count) return;
    size_t at = (size_t)(s.index - base - 1);
    if (c->entries[at].term != 0 && c->entries[at].term != s.term) contents_drop_from(c, at);
}

static int on_snapshot(const struct wal_view *v, struct wal_snapshot start, struct wal_contents *c,
                       struct errmsg *em)
{
    struct wal_snapshot s;
    int rc = wal__snapshot_decode(v, &s, em);
    if (rc < 0) return rc;
    drop_replaced(c, start.index, s);
    if (s.index != start.index) return 0;
    if (s.term != start.term)
        return bad(em, E_WAL_SNAPSHOT_MISMATCH, v, err_text(E_WAL_SNAPSHOT_MISMATCH));
    c->start_found = true;
    return 0;
}

/* Passes on `rc`, with which the entry was collected. */
static int note_applied(const struct wal_reader *r, const struct wal_view *v,
                        struct wal_contents *c, int rc)
{
    if (rc == 0 && c->last_index <= r->o.applied)
        c->applied = (struct wal_place){c->last_index, v->seq, v->offset, r->crc_before};
    return rc;
}

int wal__collect_record(struct wal_reader *r, const struct wal_view *v, struct wal_snapshot start,
                        struct wal_contents *c, struct errmsg *em)
{
    c->has_head = v->type == WAL_METADATA || (c->has_head && v->offset > 0);
    switch (v->type) {
    case WAL_METADATA: return on_metadata(v, c, em);
    case WAL_ENTRY: return note_applied(r, v, c, on_entry(r, v, start.index, c, em));
    case WAL_STATE: return wal__state_decode(v, &c->hard_state, em);
    case WAL_SNAPSHOT: return on_snapshot(v, start, c, em);
    case WAL_CRC: return 0;
    }
    errmsg_set(em, "unexpected block type %lld", (long long)v->type);
    return E_CORRUPT;
}

int wal__collect(struct wal_reader *r, struct wal_snapshot start, struct wal_contents *c,
                 struct errmsg *em)
{
    struct wal_view v;
    int rc;
    while ((rc = wal_reader_next(r, &v, em)) == 0) {
        rc = wal__collect_record(r, &v, start, c, em);
        if (rc < 0) return rc;
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

int wal__collect_metadata(const struct wal_opts *o, const char *dir, struct wal_contents *c,
                          struct errmsg *em)
{
    struct wal_reader *r = NULL;
    struct wal_view v;
    if (c->metadata != NULL || c->has_head) return 0;
    int rc = wal_reader_open_all(o, dir, &r, em);
    if (rc == 0) rc = wal__find_metadata(r, &v, em);
    if (rc == 0) rc = on_metadata(&v, c, em);
    wal_reader_close(r);
    return rc == E_NOTFOUND ? 0 : rc;
}

/* ---- read-only questions -------------------------------------------------------------------------------- */

static int read_only(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
                     struct wal_contents *c, struct errmsg *em)
{
    struct wal_reader *r;
    int rc = wal_reader_open(o, dir, start.index, &r, em);
    if (rc < 0) return rc;
    rc = wal__collect(r, start, c, em);
    wal_reader_close(r);
    if (rc == E_EOF) {
        c->torn = true;
        rc = 0;
    }
    if (rc == 0) rc = wal__collect_metadata(o, dir, c, em);
    if (rc == 0 && !c->start_found) {
        errmsg_set(em, "%s: index %llu, term %llu", err_text(E_WAL_SNAPSHOT_NOT_FOUND),
                   (unsigned long long)start.index, (unsigned long long)start.term);
        rc = E_WAL_SNAPSHOT_NOT_FOUND;
    }
    return rc;
}

int wal_read(const struct wal_opts *o, const char *dir, struct wal_snapshot start,
             struct wal_contents *out, struct errmsg *em)
{
    struct wal_contents c = {.alloc = o->alloc};
    int rc = read_only(o, dir, start, &c, em);
    if (rc < 0 && rc != E_WAL_HOLE && rc != E_WAL_SNAPSHOT_NOT_FOUND) wal_contents_deinit(&c);
    *out = c;
    return rc;
}
