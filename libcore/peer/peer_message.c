/* raftpb.Message. Fields that are zero are left out, which every version reads as zero. Entry data
 * is handed to the sink with its owner, so that a connection can send it without a copy. */
#include "base/assert.h"
#include "base/endian.h"
#include "pb/raftpb.h"
#include "pb/wire.h"
#include "peer/codec.h"
#include "wal/wal_conf.h"

enum field {
    FIELD_TYPE = 1,
    FIELD_TO = 2,
    FIELD_FROM = 3,
    FIELD_TERM = 4,
    FIELD_LOG_TERM = 5,
    FIELD_INDEX = 6,
    FIELD_ENTRIES = 7,
    FIELD_COMMIT = 8,
    FIELD_SNAPSHOT = 9,
    FIELD_REJECT = 10,
    FIELD_REJECT_HINT = 11,
    FIELD_CONTEXT = 12,
    FIELD_VOTE = 13
};

enum {
    NUMBER_BYTES_MAX = 1 + PB_VARINT_BYTES_MAX,
    SCALARS_BYTES_MAX = 11 * NUMBER_BYTES_MAX + RAFT_CONTEXT_BYTES_MAX,
    ENTRY_PREFIX_BYTES_MAX = 16,
    CONF_ARENA_BYTES_MAX = 64 * 1024
};

/* --- encoding --------------------------------------------------------------------------------- */

static void put_to_buf(void *arg, struct rcbuf *owner, struct bytes data)
{
    int rc = buf_put_bytes(arg, data);
    ASSERT(rc == 0);
}

struct peer_sink peer_sink_of_buf(struct buf *b)
{
    return (struct peer_sink){put_to_buf, b};
}

static uint8_t *write_number(uint8_t *at, enum field number, uint64_t v)
{
    return v == 0 ? at : pb_write_uint(at, number, v);
}

/* Writes every field but entries and snapshot; returns the length. */
static size_t write_scalars(const struct raft_message *m, uint8_t out[SCALARS_BYTES_MAX])
{
    ASSERT(m->context_len <= RAFT_CONTEXT_BYTES_MAX);
    uint8_t *at = pb_write_uint(out, FIELD_TYPE, m->type);
    at = write_number(at, FIELD_TO, m->to);
    at = write_number(at, FIELD_FROM, m->from);
    at = write_number(at, FIELD_TERM, m->term);
    at = write_number(at, FIELD_LOG_TERM, m->log_term);
    at = write_number(at, FIELD_INDEX, m->index);
    at = write_number(at, FIELD_COMMIT, m->commit);
    at = write_number(at, FIELD_REJECT, m->reject);
    at = write_number(at, FIELD_REJECT_HINT, m->reject_hint);
    if (m->context_len > 0) {
        at = pb_write_bytes(at, FIELD_CONTEXT, bytes_of(m->context, m->context_len));
    }
    return (size_t)(write_number(at, FIELD_VOTE, m->vote) - out);
}

void peer__entry_write(const struct raft_entry *e, const uint8_t *prefix, size_t prefix_len,
                       const struct peer_sink *sink)
{
    ASSERT(prefix_len <= ENTRY_PREFIX_BYTES_MAX);
    uint8_t head[ENTRY_PREFIX_BYTES_MAX + 4 * NUMBER_BYTES_MAX];
    memcpy(head, prefix, prefix_len);
    const struct pb_entry bare = {.type = (int32_t)e->type, .term = e->term, .index = e->index};
    uint8_t *at = pb_entry_write(&bare, head + prefix_len);
    if (e->data != NULL) at = pb_write_len(at, 4, e->data->len);
    sink->put(sink->arg, NULL, bytes_of(head, (size_t)(at - head)));
    if (e->data != NULL) sink->put(sink->arg, e->data, rcbuf_bytes(e->data));
}

size_t peer_message_size(const struct raft_message *m)
{
    uint8_t scalars[SCALARS_BYTES_MAX];
    size_t size = write_scalars(m, scalars);
    for (size_t i = 0; i < m->entry_count; i++) {
        size += pb_len_size(FIELD_ENTRIES, raft_entry_bytes(&m->entries[i]));
    }
    return size;
}

void peer_message_write(const struct raft_message *m, const struct peer_sink *sink)
{
    uint8_t scalars[SCALARS_BYTES_MAX];
    sink->put(sink->arg, NULL, bytes_of(scalars, write_scalars(m, scalars)));
    for (size_t i = 0; i < m->entry_count; i++) {
        uint8_t prefix[NUMBER_BYTES_MAX];
        uint8_t *end = pb_write_len(prefix, FIELD_ENTRIES, raft_entry_bytes(&m->entries[i]));
        peer__entry_write(&m->entries[i], prefix, (size_t)(end - prefix), sink);
    }
}

int peer_snap_frame_put(const struct raft_message *m, struct buf *out)
{
    ASSERT(m->snapshot != NULL);
    const struct pb_snapshot s = {.data = rcbuf_bytes(m->snapshot->data),
                                  .conf_state = wal_conf_view(&m->snapshot->meta.conf),
                                  .index = m->snapshot->meta.index,
                                  .term = m->snapshot->meta.term};
    struct buf snapshot;
    buf_init(&snapshot, out->alloc, out->bytes_max);
    int rc = pb_snapshot_put(&s, &snapshot);
    const size_t size = peer_message_size(m) + pb_len_size(FIELD_SNAPSHOT, snapshot.len);
    if (rc == 0) rc = buf_reserve(out, 8 + size);
    if (rc == 0) {
        const struct peer_sink sink = peer_sink_of_buf(out);
        endian_store_be64(out->data + out->len, size);
        out->len += 8;
        peer_message_write(m, &sink);
        rc = pb_put_bytes(out, FIELD_SNAPSHOT, buf_bytes(&snapshot));
    }
    buf_deinit(&snapshot);
    return rc;
}

/* --- decoding --------------------------------------------------------------------------------- */

static int copy_data(const struct alloc *alloc, struct bytes data, struct rcbuf **out)
{
    if (data.len == 0) return 0;
    *out = rcbuf_copy(alloc, data);
    return *out == NULL ? E_NOMEM : 0;
}

int peer__entry_decode(struct bytes in, const struct alloc *alloc, struct raft_entry *out)
{
    struct pb_entry p;
    if (pb_entry_decode(in, &p) < 0) return E_PROTO;
    if (p.type < PB_ENTRY_NORMAL || p.type > PB_ENTRY_CONF_CHANGE_V2) return E_PROTO;
    if (p.data.len > PEER_ENTRY_BYTES_MAX) return E_TOOBIG;
    struct raft_entry e = {.term = p.term, .index = p.index, .type = (enum raft_entry_type)p.type};
    int rc = copy_data(alloc, p.data, &e.data);
    if (rc == 0) *out = e;
    return rc;
}

static void take_number(struct raft_message *m, uint32_t number, uint64_t v)
{
    if (number == FIELD_TYPE) {
        m->type = v < RAFT_MSG_COUNT ? (enum raft_message_type)v : RAFT_MSG_COUNT;
    }
    if (number == FIELD_TO) m->to = v;
    if (number == FIELD_FROM) m->from = v;
    if (number == FIELD_TERM) m->term = v;
    if (number == FIELD_LOG_TERM) m->log_term = v;
    if (number == FIELD_INDEX) m->index = v;
    if (number == FIELD_COMMIT) m->commit = v;
    if (number == FIELD_REJECT) m->reject = v != 0;
    if (number == FIELD_REJECT_HINT) m->reject_hint = v;
    if (number == FIELD_VOTE) m->vote = v;
}

/* Reads what needs no memory, counts the entries and finds the snapshot. */
static int scan(struct bytes in, struct raft_message *m, size_t *count, struct bytes *snapshot)
{
    struct pb_reader r = pb_reader_of(in);
    struct pb_field f;
    int rc;
    while ((rc = pb_next(&r, &f)) > 0) {
        if (f.wire == PB_WIRE_VARINT) take_number(m, f.number, f.value);
        if (f.wire != PB_WIRE_LEN) continue;
        if (f.number == FIELD_ENTRIES) ++*count;
        if (f.number == FIELD_SNAPSHOT) *snapshot = f.data;
        if (f.number != FIELD_CONTEXT) continue;
        if (f.data.len > RAFT_CONTEXT_BYTES_MAX) return E_TOOBIG;
        m->context_len = (uint8_t)f.data.len;
        memcpy(m->context, f.data.data, f.data.len);
    }
    return rc;
}

static int decode_entries(struct bytes in, const struct alloc *alloc, size_t count,
                          struct raft_message *m)
{
    if (count > PEER_ENTRIES_MAX) return E_TOOBIG;
    m->entries = alloc_zero(alloc, count * sizeof *m->entries);
    if (m->entries == NULL) return E_NOMEM;
    m->entry_count = count;
    struct pb_reader r = pb_reader_of(in);
    struct pb_field f;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < count && pb_next(&r, &f) > 0;) {
        if (f.wire != PB_WIRE_LEN || f.number != FIELD_ENTRIES) continue;
        rc = peer__entry_decode(f.data, alloc, &m->entries[i++]);
    }
    return rc;
}

static void sort_ids(raft_id *ids, uint32_t count)
{
    ASSERT(count <= RAFT_MEMBERS_MAX);
    for (uint32_t i = 1; i < count; i++) {
        raft_id id = ids[i];
        uint32_t at = i;
        for (; at > 0 && ids[at - 1] > id; at--)
            ids[at] = ids[at - 1];
        ids[at] = id;
    }
}

/* raft's lists ascend, but an upstream member that has restarted sends them in any order. */
static void sort_conf(struct raft_conf_state *c)
{
    sort_ids(c->voters, c->voter_count);
    sort_ids(c->learners, c->learner_count);
    sort_ids(c->voters_outgoing, c->voter_outgoing_count);
    sort_ids(c->learners_next, c->learner_next_count);
}

static int decode_snapshot(struct bytes in, const struct alloc *alloc, struct raft_message *m)
{
    m->snapshot = alloc_zero(alloc, sizeof *m->snapshot);
    if (m->snapshot == NULL) return E_NOMEM;
    struct arena arena;
    arena_init(&arena, alloc, CONF_ARENA_BYTES_MAX);
    struct pb_snapshot s = {0};
    int rc = pb_snapshot_decode(in, &arena, &s);
    if (rc == 0) rc = wal_conf_from(&s.conf_state, &m->snapshot->meta.conf);
    if (rc == 0) sort_conf(&m->snapshot->meta.conf);
    if (rc == 0) rc = copy_data(alloc, s.data, &m->snapshot->data);
    m->snapshot->meta.index = s.index;
    m->snapshot->meta.term = s.term;
    arena_deinit(&arena);
    return rc;
}

int peer_message_decode(struct bytes in, const struct alloc *alloc, struct raft_message *out)
{
    struct raft_message m = {0};
    struct bytes snapshot = BYTES_EMPTY;
    size_t count = 0;
    int rc = scan(in, &m, &count, &snapshot);
    if (rc == 0 && count > 0) rc = decode_entries(in, alloc, count, &m);
    if (rc == 0 && m.type == RAFT_MSG_SNAP && snapshot.len > 0) {
        rc = decode_snapshot(snapshot, alloc, &m);
    }
    if (rc == 0) {
        *out = m;
    } else {
        raft_message_deinit(&m, alloc);
    }
    return rc;
}
