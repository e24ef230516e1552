/* Old entries, read back by slices while the log goes on.
 *
 * A position may have been written several times before it was committed: the last record before the state that commits it is the
 * one that counts. So reading goes on until such a state is met, which is soon behind the entries. */
#include "base/assert.h"
#include "base/err.h"
#include "wal/wal_int.h"

struct slice {
    const struct alloc *alloc;
    raft_index lo;
    raft_index hi; /* falls when the bytes are used up */
    uint64_t bytes_max;
    uint64_t bytes;
    struct raft_entry *v; /* room for hi - lo of the beginning */
    size_t count;
    struct wal_place place; /* of the entry that was taken last */
};

static void drop_from(struct slice *s, size_t keep)
{
    while (s->count > keep) {
        struct rcbuf *data = s->v[--s->count].data;
        s->bytes -= rcbuf_bytes(data).len;
        rcbuf_unref(data);
    }
}

static int take(struct slice *s, const struct pb_entry *e, struct wal_place place)
{
    ASSERT(e->index >= s->lo);
    size_t at = (size_t)(e->index - s->lo);
    if (at > s->count)
        return E_NOTFOUND; /* a snapshot was received: those between never were here */
    ASSERT(at == s->count);
    if (at >= 2 &&
        e->data.len > s->bytes_max - (s->bytes < s->bytes_max ? s->bytes : s->bytes_max)) {
        s->hi = e->index;
        return 0;
    }
    struct rcbuf *data = NULL;
    if (e->data.len > 0) {
        data = rcbuf_copy(s->alloc, e->data);
        if (data == NULL) return E_NOMEM;
    }
    s->v[s->count++] = (struct raft_entry){e->term, e->index, (enum raft_entry_type)e->type, data};
    s->bytes += e->data.len;
    s->place = place;
    s->place.index = e->index;
    return 0;
}

static int on_step(struct slice *s, const struct wal_reader *r, const struct wal_step *step)
{
    const struct pb_entry *e = &step->entry;
    const struct wal_place place = {
        .seq = step->record.seq, .offset = step->record.offset, .crc = r->crc_before};
    if (step->void_from != 0)
        drop_from(s, step->void_from > s->lo ? (size_t)(step->void_from - s->lo) : 0);
    if (step->record.type != WAL_ENTRY) return 0;
    if (e->type < RAFT_ENTRY_NORMAL || e->type > RAFT_ENTRY_CONF_CHANGE_V2) return E_CORRUPT;
    return e->index >= s->lo && e->index < s->hi ? take(s, e, place) : 0;
}

/* Nothing changes the slice any more. */
static bool committed(const struct slice *s, const struct wal_step *step)
{
    if (s->count < s->hi - s->lo) return false;
    return step->record.type == WAL_STATE && step->state.commit + 1 >= s->hi;
}

static int collect(struct wal_reader *r, struct slice *s, struct errmsg *em)
{
    struct wal_log log;
    struct wal_step step;
    int rc = 0;
    int taken = 0;
    wal__log_init_at(&log, r);
    while (taken == 0 && (rc = wal__log_step(&log, r, &step, em)) == 0 && !committed(s, &step))
        taken = on_step(s, r, &step);
    wal_log_deinit(&log);
    /* Behind the end the writer may be in the middle of a record. */
    return rc == 0 || rc == E_NOTFOUND || rc == E_EOF ? taken : rc;
}

struct wal_place wal_places_find(const struct wal_places *p, raft_index index)
{
    struct wal_place best = {0};
    ASSERT(p->next < WAL_PLACES_MAX);
    for (size_t i = 0; i < WAL_PLACES_MAX; i++) {
        if (p->v[i].index <= index && p->v[i].index > best.index) best = p->v[i];
    }
    return best;
}

void wal_places_add(struct wal_places *p, struct wal_place place)
{
    ASSERT(p->next < WAL_PLACES_MAX);
    p->v[p->next] = place;
    p->next = (p->next + 1) % WAL_PLACES_MAX;
}

/* The records that count for later entries all follow the one that counts for a committed entry. */
static void seek_place(struct wal_reader *r, const struct wal_place *place, raft_index lo)
{
    ASSERT(place->index <= lo);
    for (size_t i = 0; place->index != 0 && i < r->segs.count; i++) {
        if (r->segs.v[i].seq == place->seq) wal_reader_seek(r, i, place->offset, place->crc);
    }
}

int wal_read_entries(const struct wal_opts *o, const char *dir, raft_index lo, raft_index hi,
                     uint64_t bytes_max, struct wal_place *place, struct raft_entry **out,
                     size_t *n, struct errmsg *em)
{
    ASSERT(lo < hi);
    ASSERT(hi - lo <= RAFT_LOAD_ENTRIES_MAX);
    struct wal_reader *r;
    struct slice s = {.alloc = o->alloc, .lo = lo, .hi = hi, .bytes_max = bytes_max};
    int rc = wal_reader_open(o, dir, lo, &r, em);
    if (rc < 0) return rc == E_WAL_FILE_NOT_FOUND ? E_NOTFOUND : rc;
    if (place != NULL) seek_place(r, place, lo);
    size_t room = (size_t)(hi - lo);
    s.v = alloc_new(o->alloc, room * sizeof *s.v);
    rc = s.v == NULL ? E_NOMEM : collect(r, &s, em);
    wal_reader_close(r);
    if (rc == 0 && s.count < s.hi - s.lo) rc = E_NOTFOUND;
    if (rc == 0) rc = raft_entries_copy(o->alloc, s.v, s.count, out);
    if (rc == 0) *n = s.count;
    if (rc == 0 && place != NULL && s.place.index == s.hi - 1) *place = s.place;
    drop_from(&s, 0);
    alloc_free(o->alloc, s.v, room * sizeof *s.v);
    return rc;
}
