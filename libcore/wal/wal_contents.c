/* The raft log after a start snapshot (wal/wal_log.h) as a list in memory, for a restart or a
 * check. */
#include "base/assert.h"
#include "base/err.h"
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

static int entry_keep(struct wal_contents *c, const struct pb_entry *e, uint64_t bytes_max)
{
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
    return c->entry_bytes + e->data.len + c->entry_count * sizeof *c->entries >
           WAL_APPLIED_BYTES_MAX;
}

static void drop_void(struct wal_contents *c, raft_index start, const struct wal_step *s)
{
    const raft_index base = base_of(c, start);
    if (s->void_from > base) {
        contents_drop_from(c, (size_t)(s->void_from - base - 1));
        return;
    }
    contents_drop_from(c, 0);
    c->skipped = (struct wal_snapshot){0, 0};
    if (s->void_from - 1 > start)
        c->skipped = (struct wal_snapshot){s->void_from - 1, s->remaining_term};
}

static int add_entry(const struct wal_reader *r, const struct wal_step *s, raft_index start,
                     struct wal_contents *c, struct errmsg *em)
{
    const struct pb_entry *e = &s->entry;
    if (e->index != base_of(c, start) + c->entry_count + 1) {
        errmsg_set(em, "%s, snapshot[Index: %llu], current entry[Index: %llu, Term: %llu]",
                   err_text(E_WAL_HOLE), (unsigned long long)start, (unsigned long long)e->index,
                   (unsigned long long)e->term);
        return E_WAL_HOLE;
    }
    if (skips(r, c, e)) {
        contents_drop_from(c, 0);
        c->skipped = (struct wal_snapshot){e->index, e->term};
        return 0;
    }
    const uint64_t max = r->o.contents_bytes_max;
    const int rc = entry_keep(c, e, max == 0 ? WAL_CONTENTS_BYTES_MAX : max);
    return rc < 0 ? wal__record_fault(&s->record, rc, "the WAL's entries do not fit in memory", em)
                  : 0;
}

static int on_entry(const struct wal_reader *r, const struct wal_step *s, raft_index start,
                    struct wal_contents *c, struct errmsg *em)
{
    const struct pb_entry *e = &s->entry;
    const struct wal_view *v = &s->record;
    if (e->type < RAFT_ENTRY_NORMAL || e->type > RAFT_ENTRY_CONF_CHANGE_V2)
        return wal__record_fault(v, E_CORRUPT, "entry of unknown type", em);
    const int rc = e->index > start ? add_entry(r, s, start, c, em) : 0;
    if (rc < 0) return rc;
    c->last_index = e->index;
    if (e->index <= r->o.applied)
        c->applied = (struct wal_place){e->index, v->seq, v->offset, r->crc_before};
    return 0;
}

static int on_metadata(const struct wal_view *v, struct wal_contents *c, struct errmsg *em)
{
    if (c->metadata != NULL) {
        if (bytes_eq(bytes_of(c->metadata, c->metadata_len), v->data)) return 0;
        return wal__record_fault(v, E_WAL_METADATA, err_text(E_WAL_METADATA), em);
    }
    if (v->data.len == 0) return 0;
    c->metadata = alloc_new(c->alloc, v->data.len);
    if (c->metadata == NULL) return E_NOMEM;
    memcpy(c->metadata, v->data.data, v->data.len);
    c->metadata_len = v->data.len;
    return 0;
}

static int on_snapshot(const struct wal_step *s, struct wal_snapshot start, struct wal_contents *c,
                       struct errmsg *em)
{
    const int mismatch = E_WAL_SNAPSHOT_MISMATCH;
    if (s->snapshot.index != start.index) return 0;
    if (s->snapshot.term != start.term)
        return wal__record_fault(&s->record, mismatch, err_text(mismatch), em);
    c->start_found = true;
    return 0;
}

int wal__collect_step(const struct wal_reader *r, const struct wal_step *s,
                      struct wal_snapshot start, struct wal_contents *c, struct errmsg *em)
{
    const struct wal_view *v = &s->record;
    ASSERT(s->fault == NULL);
    c->has_head = v->type == WAL_METADATA || (c->has_head && v->offset > 0);
    if (s->void_from != 0) drop_void(c, start.index, s);
    if (v->type == WAL_STATE) c->hard_state = s->state;
    if (v->type == WAL_METADATA) return on_metadata(v, c, em);
    if (v->type == WAL_SNAPSHOT) return on_snapshot(s, start, c, em);
    return v->type == WAL_ENTRY ? on_entry(r, s, start.index, c, em) : 0;
}

int wal__collect(struct wal_reader *r, struct wal_snapshot start, struct wal_contents *c,
                 struct errmsg *em)
{
    struct wal_log log;
    struct wal_step step;
    int rc = 0;
    wal__log_init_at(&log, r);
    while (rc == 0 && (rc = wal__log_step(&log, r, &step, em)) == 0)
        rc = wal__collect_step(r, &step, start, c, em);
    wal_log_deinit(&log);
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
