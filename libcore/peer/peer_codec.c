/* The two stream encodings. The decoder reads one unit (a number, an entry, a message) at a time,
 * in place when the input holds all of it; only a unit that spans inputs is copied first. */
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "peer/codec.h"

enum item { ITEM_HEARTBEAT = 0, ITEM_ENTRIES = 1, ITEM_MESSAGE = 2 };

enum {
    NUMBER_BYTES = 8,
    ENTRIES_FIRST_CAP = 1024,
    PARTIAL_KEPT_BYTES_MAX = 2 * 1024 * 1024 /* a larger buffer is freed after its use */
};

/* --- encoding --------------------------------------------------------------------------------- */

static bool continues(const struct peer_encoder *e, const struct raft_message *m)
{
    return e->kind == PEER_STREAM_MSGAPP && m->type == RAFT_MSG_APP && m->index == e->index &&
           m->log_term == e->term && m->log_term == m->term;
}

static raft_index last_index(const struct raft_message *m)
{
    return m->entry_count == 0 ? m->index : m->entries[m->entry_count - 1].index;
}

size_t peer_encoded_size(const struct peer_encoder *e, const struct raft_message *m)
{
    size_t size = (e->kind == PEER_STREAM_MSGAPP ? 1 : 0) + NUMBER_BYTES;
    if (!continues(e, m)) return size + peer_message_size(m);
    for (size_t i = 0; i < m->entry_count; i++) {
        size += NUMBER_BYTES + raft_entry_bytes(&m->entries[i]);
    }
    return size + NUMBER_BYTES;
}

static void encode_entries(const struct raft_message *m, const struct peer_sink *sink)
{
    uint8_t head[1 + NUMBER_BYTES] = {ITEM_ENTRIES};
    endian_store_be64(head + 1, m->entry_count);
    sink->put(sink->arg, NULL, bytes_of(head, sizeof head));
    for (size_t i = 0; i < m->entry_count; i++) {
        endian_store_be64(head, raft_entry_bytes(&m->entries[i]));
        peer__entry_write(&m->entries[i], head, NUMBER_BYTES, sink);
    }
    endian_store_be64(head, m->commit);
    sink->put(sink->arg, NULL, bytes_of(head, NUMBER_BYTES));
}

void peer_encode(struct peer_encoder *e, const struct raft_message *m, const struct peer_sink *sink)
{
    ASSERT(e->kind == PEER_STREAM_MESSAGE || m->type == RAFT_MSG_APP ||
           m->type == RAFT_MSG_HEARTBEAT_RESP);
    if (continues(e, m)) {
        encode_entries(m, sink);
        e->index += m->entry_count;
        return;
    }
    uint8_t head[1 + NUMBER_BYTES] = {ITEM_MESSAGE};
    size_t skipped = e->kind == PEER_STREAM_MSGAPP ? 0 : 1;
    endian_store_be64(head + 1, peer_message_size(m));
    sink->put(sink->arg, NULL, bytes_of(head + skipped, sizeof head - skipped));
    peer_message_write(m, sink);
    e->term = m->term;
    e->index = last_index(m);
}

struct bytes peer_link_heartbeat(enum peer_stream kind)
{
    static const uint8_t frame[] = {0, 0, 0, 0, 0, 0, 0, 2, 0x08, RAFT_MSG_HEARTBEAT};
    static const uint8_t item[] = {ITEM_HEARTBEAT};
    return kind == PEER_STREAM_MSGAPP ? bytes_of(item, sizeof item) : bytes_of(frame, sizeof frame);
}

/* --- decoding --------------------------------------------------------------------------------- */

static int expect(struct peer_decoder *d, enum peer_decoder_state state, size_t bytes)
{
    d->state = state;
    d->need = bytes;
    return 0;
}

static int expect_item(struct peer_decoder *d)
{
    if (d->kind == PEER_STREAM_MSGAPP) return expect(d, PEER_AT_TYPE, 1);
    return expect(d, PEER_AT_SIZE, NUMBER_BYTES);
}

static int expect_entry_or_commit(struct peer_decoder *d)
{
    bool more = d->open_count < d->open_total;
    return expect(d, more ? PEER_AT_ENTRY_SIZE : PEER_AT_COMMIT, NUMBER_BYTES);
}

void peer_decoder_init(struct peer_decoder *d, const struct alloc *alloc, enum peer_stream kind)
{
    *d = (struct peer_decoder){.alloc = alloc, .kind = kind, .bytes_max = PEER_MESSAGE_BYTES_MAX};
    buf_init(&d->partial, alloc, PEER_MESSAGE_BYTES_MAX);
    (void)expect_item(d);
}

void peer_decoder_deinit(struct peer_decoder *d)
{
    raft_message_deinit(&d->open, d->alloc);
    buf_deinit(&d->partial);
}

static void free_partial(struct peer_decoder *d)
{
    buf_deinit(&d->partial);
    buf_init(&d->partial, d->alloc, PEER_MESSAGE_BYTES_MAX);
}

/* These come every few seconds, so a stream does not keep the buffer of its largest unit. */
static int got_link_heartbeat(struct peer_decoder *d)
{
    free_partial(d);
    return 0;
}

static int got_type(struct peer_decoder *d, uint8_t type)
{
    if (type == ITEM_HEARTBEAT) return got_link_heartbeat(d);
    if (type == ITEM_ENTRIES) return expect(d, PEER_AT_COUNT, NUMBER_BYTES);
    return type == ITEM_MESSAGE ? expect(d, PEER_AT_SIZE, NUMBER_BYTES) : E_PROTO;
}

static int got_size(struct peer_decoder *d, uint64_t size, enum peer_decoder_state next)
{
    if (size > d->bytes_max - d->open_bytes) return E_TOOBIG;
    if (next == PEER_AT_ENTRY) d->open_bytes += size;
    return expect(d, next, size);
}

static int got_message(struct peer_decoder *d, struct bytes unit, struct raft_message *out)
{
    int rc = peer_message_decode(unit, d->alloc, out);
    if (rc < 0) return rc;
    (void)expect_item(d);
    if (out->type == RAFT_MSG_HEARTBEAT && out->from == 0 && out->to == 0) {
        raft_message_deinit(out, d->alloc);
        return got_link_heartbeat(d);
    }
    d->term = out->term;
    d->index = last_index(out);
    return 1;
}

static int got_count(struct peer_decoder *d, uint64_t count)
{
    if (count > PEER_ENTRIES_MAX) return E_TOOBIG;
    d->open = (struct raft_message){.type = RAFT_MSG_APP,
                                    .from = d->from,
                                    .to = d->to,
                                    .term = d->term,
                                    .log_term = d->term,
                                    .index = d->index};
    d->open_count = 0;
    d->open_total = count;
    d->index += count;
    return expect_entry_or_commit(d);
}

/* Grows the array of entries as they arrive, so that a count alone costs little memory. */
static int grow_entries(struct peer_decoder *d)
{
    struct raft_message *m = &d->open;
    size_t cap = m->entry_count == 0 ? ENTRIES_FIRST_CAP : 2 * m->entry_count;
    if (cap > d->open_total) cap = d->open_total;
    struct raft_entry *grown = d->alloc->resize(
        d->alloc->arg, m->entries, m->entry_count * sizeof *grown, cap * sizeof *grown);
    if (grown == NULL) return E_NOMEM;
    memset(grown + m->entry_count, 0, (cap - m->entry_count) * sizeof *grown);
    m->entries = grown;
    m->entry_count = cap;
    return 0;
}

static int got_entry(struct peer_decoder *d, struct bytes unit)
{
    ASSERT(d->open_count < d->open_total);
    if (d->open_count == d->open.entry_count && grow_entries(d) < 0) return E_NOMEM;
    int rc = peer__entry_decode(unit, d->alloc, &d->open.entries[d->open_count++]);
    return rc < 0 ? rc : expect_entry_or_commit(d);
}

static int got_commit(struct peer_decoder *d, raft_index commit, struct raft_message *out)
{
    *out = d->open;
    out->commit = commit;
    d->open = (struct raft_message){0};
    d->open_bytes = 0;
    (void)expect_item(d);
    return 1;
}

static int got_unit(struct peer_decoder *d, struct bytes unit, struct raft_message *out)
{
    switch (d->state) {
    case PEER_AT_TYPE: return got_type(d, unit.data[0]);
    case PEER_AT_SIZE: return got_size(d, endian_load_be64(unit.data), PEER_AT_MESSAGE);
    case PEER_AT_MESSAGE: return got_message(d, unit, out);
    case PEER_AT_COUNT: return got_count(d, endian_load_be64(unit.data));
    case PEER_AT_ENTRY_SIZE: return got_size(d, endian_load_be64(unit.data), PEER_AT_ENTRY);
    case PEER_AT_ENTRY: return got_entry(d, unit);
    case PEER_AT_COMMIT: return got_commit(d, endian_load_be64(unit.data), out);
    }
    return E_PROTO;
}

/* Takes the next unit from the input. Returns 1 if it is complete, else 0 or an error. */
static int take_unit(struct peer_decoder *d, struct bytes *input, struct bytes *unit)
{
    size_t missing = d->need - d->partial.len;
    *unit = bytes_of(input->data, missing < input->len ? missing : input->len);
    if (unit->len > 0) *input = bytes_of(input->data + unit->len, input->len - unit->len);
    if (unit->len == d->need) return 1;
    int rc = unit->len == 0 ? 0 : buf_put_bytes(&d->partial, *unit);
    *unit = buf_bytes(&d->partial);
    return rc < 0 ? rc : unit->len == d->need;
}

int peer_decode(struct peer_decoder *d, struct bytes *input, struct raft_message *out)
{
    int rc;
    do {
        struct bytes unit;
        rc = take_unit(d, input, &unit);
        if (rc <= 0) return rc;
        rc = got_unit(d, unit, out);
        buf_reset(&d->partial);
        if (d->partial.cap > PARTIAL_KEPT_BYTES_MAX) free_partial(d);
    } while (rc == 0);
    return rc;
}
