/* Two passes over a WAL; see wal_history.h.
 *
 * The log is kept as spans of consecutive entries with one term. An entry record at an index that
 * the log already has drops the spans from there on. A span remembers which record began it, since
 * --force-new-cluster rewrites an index within one term. */
#include "offline/wal_history.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/err.h"
#include "offline/wal_check_int.h"
#include "pb/raftpb.h"
#include "pb/wire.h"

enum { SPANS_BYTES_MAX = 256 << 20 }; /* ten million leader changes */
enum { CHANGES_BYTES_MAX = 1 << 20, STARTED_BYTES_MAX = 1 << 20 };
enum { MEMBER_ATTRIBUTES = 1301, ATTRIBUTES_MEMBER_ID = 1 }; /* fields of the request */

struct span {
    raft_index first;
    raft_term term;
    uint64_t ordinal; /* of the record of its first entry */
};

struct change {
    raft_index index;
    struct wal_change what;
};

struct survey {
    struct offline__history *h;
    const char *dir;
    raft_index start;
    uint64_t seq;       /* of the segment being read */
    raft_index claimed; /* the highest commit index, also one beyond the entries */
    /* A snapshot from the leader. It replaces the log only once a later record builds on it; after
     * a crash in between, the member continues its old log. Index 0: none. */
    struct wal_snapshot received;
    struct arena arena;
};

bool offline__wal_is_damage(int rc)
{
    return rc == E_EOF || rc == E_WAL_CRC || rc == E_CORRUPT || rc == E_TOOBIG;
}

/* --- spans ------------------------------------------------------------------------------------ */

static const struct span *spans_of(const struct offline__history *h, size_t *count)
{
    *count = h->spans.len / sizeof(struct span);
    return (const struct span *)(const void *)h->spans.data;
}

/* Returns how many spans begin at or before `index`. */
static size_t spans_up_to(const struct offline__history *h, raft_index index)
{
    size_t count = 0;
    const struct span *spans = spans_of(h, &count);
    while (count > 0 && spans[count - 1].first > index)
        count--;
    return count;
}

/* Returns the term of an entry, or 0 if the log does not have it. */
static raft_term term_of(const struct offline__history *h, raft_index index)
{
    size_t count = 0;
    const struct span *spans = spans_of(h, &count);
    size_t before = index > h->last ? 0 : spans_up_to(h, index);
    return before == 0 ? 0 : spans[before - 1].term;
}

/* Makes (index, term) the last entry of the log. */
static int append(struct offline__history *h, raft_index index, raft_term term)
{
    const struct span span = {index, term, h->ordinal};
    bool continues = index == h->last + 1 && term == term_of(h, h->last);
    h->last = index;
    if (continues) return 0;
    h->spans.len = spans_up_to(h, index - 1) * sizeof span;
    return buf_put(&h->spans, &span, sizeof span);
}

/* --- members that have started ---------------------------------------------------------------- */

bool offline__history_has_started(const struct offline__history *h, uint64_t member_id)
{
    for (size_t at = 0; at < h->started.len; at += sizeof member_id) {
        if (memcmp(h->started.data + at, &member_id, sizeof member_id) == 0) return true;
    }
    return false;
}

static int note_start(struct offline__history *h, const struct pb_entry *e)
{
    struct pb_field f;
    struct pb_field id;
    for (struct pb_reader r = pb_reader_of(e->data); pb_next(&r, &f) > 0;) {
        if (f.number != MEMBER_ATTRIBUTES || f.wire != PB_WIRE_LEN) continue;
        struct pb_reader request = pb_reader_of(f.data);
        if (pb_next(&request, &id) > 0 && id.number == ATTRIBUTES_MEMBER_ID &&
            id.wire == PB_WIRE_VARINT && !offline__history_has_started(h, id.value))
            return buf_put(&h->started, &id.value, sizeof id.value);
    }
    return 0;
}

/* --- the first pass: each function returns 0, an error, or 1 at a gap ------------------------- */

static int bad_record(struct survey *s, const struct wal_view *v, const char *cause)
{
    errmsg_set(&s->h->gap, "%s is damaged at offset %" PRIu64 ": %s", v->segment, v->offset, cause);
    return 1;
}

static int install_received(struct survey *s)
{
    struct offline__history *h = s->h;
    const struct wal_snapshot snapshot = s->received;
    s->received.index = 0;
    if (snapshot.index > s->start) {
        errmsg_set(&h->gap,
                   "the WAL has a gap: its member installed a snapshot in place of the entries up "
                   "to index %" PRIu64,
                   snapshot.index);
        return 1;
    }
    buf_reset(&h->spans);
    h->removed = 0;
    return append(h, snapshot.index, snapshot.term);
}

static uint64_t removed_by(const struct pb_entry *e)
{
    struct pb_conf_change change;
    if (e->type != PB_ENTRY_CONF_CHANGE || pb_conf_change_decode(e->data, &change) < 0) return 0;
    return change.type == PB_REMOVE_NODE ? change.node_id : 0;
}

static int on_entry(struct survey *s, const struct wal_view *v)
{
    struct offline__history *h = s->h;
    struct pb_entry e;
    if (pb_entry_decode(v->data, &e) < 0 || e.index == 0 || e.term == 0)
        return bad_record(s, v, "the entry does not parse");
    int rc = s->received.index > 0 && e.index == s->received.index + 1 ? install_received(s) : 0;
    if (rc == 0 && e.type == PB_ENTRY_NORMAL) rc = note_start(h, &e);
    if (rc != 0) return rc;
    s->received.index = 0;
    if (e.index > h->last + 1) {
        errmsg_set(&h->gap, "the WAL has a gap: entry %" PRIu64 " follows entry %" PRIu64, e.index,
                   h->last);
        return 1;
    }
    if (e.index <= s->start) h->removed = e.index == s->start ? removed_by(&e) : 0;
    if (e.index > h->commit) return append(h, e.index, e.term);
    h->last = h->commit = e.index - 1;
    return bad_record(s, v, "a committed entry is overwritten");
}

static int on_state(struct survey *s, const struct wal_view *v)
{
    struct pb_hard_state state;
    if (pb_hard_state_decode(v->data, &state) < 0)
        return bad_record(s, v, "the state does not parse");
    int rc = s->received.index > 0 && state.commit >= s->received.index ? install_received(s) : 0;
    if (rc != 0) return rc; /* this commit index is not about the entries before the snapshot */
    if (state.commit > s->claimed) s->claimed = state.commit;
    if (state.commit <= s->h->last) s->h->commit = state.commit;
    return 0;
}

/* A snapshot that the member took itself is of an entry in its log. */
static int on_snapshot(struct survey *s, const struct wal_view *v)
{
    struct pb_wal_snapshot snapshot;
    int rc = pb_wal_snapshot_decode(v->data, &s->arena, &snapshot);
    arena_reset(&s->arena);
    if (rc == E_NOMEM) return rc;
    if (rc < 0) return bad_record(s, v, "the snapshot record does not parse");
    raft_term term = term_of(s->h, snapshot.index);
    if (snapshot.index > s->h->last || (term != 0 && term != snapshot.term))
        s->received = (struct wal_snapshot){snapshot.index, snapshot.term};
    const struct change c = {snapshot.index, wal_change_of(v->data)};
    if (c.index < s->start || (c.what.compacted == 0 && c.what.imported == 0)) return 0;
    return buf_put(&s->h->changes, &c, sizeof c);
}

static int on_metadata(struct survey *s, const struct wal_view *v)
{
    struct pb_metadata meta;
    if (pb_metadata_decode(v->data, &meta) < 0)
        return bad_record(s, v, "the metadata does not parse");
    if (s->h->member_id != 0 && s->h->member_id != meta.node_id)
        return bad_record(s, v, "the segment belongs to another member");
    s->h->member_id = meta.node_id;
    return 0;
}

static int on_record(struct survey *s, const struct wal_view *v)
{
    switch (v->type) {
    case WAL_ENTRY: return on_entry(s, v);
    case WAL_STATE: return on_state(s, v);
    case WAL_SNAPSHOT: return on_snapshot(s, v);
    case WAL_METADATA: return on_metadata(s, v);
    case WAL_CRC: return 0;
    default: return bad_record(s, v, "the record is of an unknown type");
    }
}

/* A reader takes some damage for the end of the WAL. Later records that commit more entries show
 * that it is not, unless a running member has written them since. */
static int check_end(struct survey *s, struct wal_reader *r, struct errmsg *em)
{
    struct offline__history *h = s->h;
    struct offline_wal_report after = {.committed_index = s->claimed};
    struct wal_view v;
    const char *name = wal_reader_segment(r, wal_reader_at(r)).name;
    wal_reader_again(r);
    uint64_t offset = wal_reader_offset(r);
    int rc = s->received.index > 0 ? install_received(s) : 0;
    if (rc == 0) rc = offline__behind(&h->opts, s->dir, name, offset, &after, em);
    if (rc != 0 || after.committed_index <= h->last) return rc;
    if (s->claimed <= h->last && wal_reader_next(r, &v, NULL) == 0) return 0;
    errmsg_set(&h->gap,
               "%s is damaged at offset %" PRIu64 ": committed entries %" PRIu64 " to %" PRIu64
               " cannot be read",
               name, offset, h->last + 1, after.committed_index);
    return 1;
}

static int read_records(struct survey *s, struct wal_reader *r, struct errmsg *em)
{
    struct offline__history *h = s->h;
    struct errmsg why = {""};
    for (;; h->ordinal++) {
        struct wal_view v;
        int rc = wal_reader_next(r, &v, &why);
        uint64_t seq = wal_reader_seq(r);
        if (seq > s->seq + 1) {
            errmsg_set(&h->gap, "the WAL has a gap: segment %016" PRIx64 " is missing", s->seq + 1);
            return 1;
        }
        s->seq = seq;
        bool in_last = wal_reader_at(r) + 1 == wal_reader_segment_count(r);
        if (rc == E_NOTFOUND || (rc == E_EOF && in_last)) return check_end(s, r, em);
        if (offline__wal_is_damage(rc)) {
            errmsg_set(&h->gap, "the WAL is damaged: %s", why.text);
            return 1;
        }
        if (rc < 0) *em = why;
        if (rc == 0) rc = on_record(s, &v);
        if (rc != 0) return rc;
    }
}

/* Reads from the last segment that begins at or before the start, and rewinds the reader to it. */
static int survey_all(struct survey *s, struct wal_reader *r, struct errmsg *em)
{
    size_t at = wal_reader_segment_count(r);
    while (at > 0 && wal_reader_segment(r, at - 1).first > s->start)
        at--;
    if (at == 0) {
        errmsg_set(&s->h->gap, "the WAL has a gap: it begins at index %" PRIu64,
                   wal_reader_segment(r, 0).first);
        return 1;
    }
    const struct wal_segment_info first = wal_reader_segment(r, at - 1);
    s->seq = first.seq;
    s->h->last = first.first > 0 ? first.first - 1 : 0;
    wal_reader_seek(r, at - 1, 0, 0);
    int rc = read_records(s, r, em);
    wal_reader_seek(r, at - 1, 0, 0);
    return rc;
}

int offline__history_open(struct offline__history *h, const struct wal_opts *o, const char *dir,
                          raft_index start, struct errmsg *em)
{
    struct survey s = {.h = h, .dir = dir, .start = start};
    *h = (struct offline__history){.opts = *o, .given = start};
    buf_init(&h->spans, o->alloc, SPANS_BYTES_MAX);
    buf_init(&h->changes, o->alloc, CHANGES_BYTES_MAX);
    buf_init(&h->started, o->alloc, STARTED_BYTES_MAX);
    arena_init(&s.arena, o->alloc, SIZE_MAX / 2);
    int rc = wal_reader_open_all(o, dir, &h->reader, em);
    if (rc == 0) rc = survey_all(&s, h->reader, em);
    arena_deinit(&s.arena);
    struct pb_metadata owner;
    if (rc == 0 && h->member_id == 0 && wal_read_owner(o, dir, &owner) == 0)
        h->member_id = owner.node_id;
    h->start_term = term_of(h, start);
    h->ordinal = 0;
    return rc < 0 ? rc : 0;
}

void offline__history_close(struct offline__history *h)
{
    wal_reader_close(h->reader);
    h->reader = NULL;
    buf_deinit(&h->spans);
    buf_deinit(&h->changes);
    buf_deinit(&h->started);
}

struct wal_change offline__history_changes(const struct offline__history *h, raft_index index)
{
    const struct change *all = (const struct change *)(const void *)h->changes.data;
    struct wal_change sum = {0, 0};
    for (size_t i = 0; i < h->changes.len / sizeof *all && all[i].index <= index; i++) {
        if (all[i].what.compacted > sum.compacted) sum.compacted = all[i].what.compacted;
        if (all[i].what.imported > sum.imported) sum.imported = all[i].what.imported;
    }
    return sum;
}

/* --- the second pass -------------------------------------------------------------------------- */

int offline__history_next(struct offline__history *h, struct apply_entry *out, struct errmsg *em)
{
    ASSERT(h->start_term != 0);
    if (h->given >= h->last) return E_NOTFOUND;
    size_t count = 0;
    const struct span *spans = spans_of(h, &count);
    const raft_index index = h->given + 1;
    while (h->span_at + 1 < count && spans[h->span_at + 1].first <= index)
        h->span_at++;
    const struct span *span = &spans[h->span_at];
    struct wal_view v;
    struct pb_entry e = {.index = 0};
    int rc = 0;
    while (rc == 0 && e.index != index) {
        rc = wal_reader_next(h->reader, &v, em);
        bool current = h->ordinal++ >= span->ordinal;
        if (rc == 0 && current && v.type == WAL_ENTRY) rc = pb_entry_decode(v.data, &e);
    }
    if (rc == E_NOTFOUND || (rc == 0 && e.term != span->term)) {
        errmsg_set(em, "the WAL changed while it was read");
        return E_IO;
    }
    if (rc < 0) return rc;
    h->given = index;
    *out = (struct apply_entry){e.index, e.term, e.type, e.data};
    return 0;
}
