/* Turns records into rows, and verifies them (backend/row.h). Every reader of a store comes here.
 *
 * No byte of a record is used before its checksum has passed, except to name the row in an error
 * and for ROW_WANT_LENGTH.
 * The lengths in a head are checked all the same: the file may come from anywhere. */
#include <inttypes.h>
#include <stdio.h>
#include <zstd.h>

#include "backend/dictionary.h"
#include "backend/row.h"
#include "backend/row_lz4.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"

enum { KEPT_BYTES_MAX = 4 * BACKEND_PART_BYTES, NAME_BYTES_MAX = 160, KEY_FIELD_TAG = 0x0a };

void row_reader_init(struct row_reader *r, const struct alloc *alloc)
{
    *r = (struct row_reader){.format = 1};
    buf_init(&r->body, alloc, INT32_MAX);
    buf_init(&r->value, alloc, INT32_MAX);
    buf_init(&r->frame, alloc, INT32_MAX);
    buf_init(&r->window, alloc, INT32_MAX);
}

void row_reader_deinit(struct row_reader *r)
{
    (void)ZSTD_freeDCtx(r->zstd);
    r->zstd = NULL;
    buf_deinit(&r->body);
    buf_deinit(&r->value);
    buf_deinit(&r->frame);
    buf_deinit(&r->window);
}

static void trim(struct buf *b)
{
    const struct alloc *alloc = b->alloc;
    if (b->cap <= KEPT_BYTES_MAX) return;
    buf_deinit(b);
    buf_init(b, alloc, INT32_MAX);
}

void row_reader_trim(struct row_reader *r)
{
    trim(&r->body);
    trim(&r->value);
    trim(&r->frame);
}

/* --- naming damage ---------------------------------------------------------------------------- */

/* Writes `, key "..."`, or nothing for an empty key. */
static void name_key(struct bytes key, char out[NAME_BYTES_MAX])
{
    size_t at = 0;
    size_t i = 0;
    out[0] = '\0';
    if (key.len == 0) return;
    at += (size_t)snprintf(out, NAME_BYTES_MAX, ", key \"");
    for (; i < key.len && at + sizeof "\\xff...\"" <= NAME_BYTES_MAX; i++) {
        uint8_t c = key.data[i];
        bool plain = c >= ' ' && c <= '~' && c != '"' && c != '\\';
        at += (size_t)snprintf(out + at, NAME_BYTES_MAX - at, plain ? "%c" : "\\x%02x", c);
    }
    (void)snprintf(out + at, NAME_BYTES_MAX - at, i < key.len ? "...\"" : "\"");
}

/* Returns the client's key from the start of a KeyValue, or nothing if it is not there. */
static struct bytes client_key(struct bytes kv)
{
    if (kv.len < 3 || kv.data[0] != KEY_FIELD_TAG) return BYTES_EMPTY;
    bool two = kv.data[1] >= 0x80;
    size_t at = two ? 3 : 2;
    size_t len = two ? (kv.data[1] & 0x7fU) | (size_t)kv.data[2] << 7 : kv.data[1];
    return len <= kv.len - at ? bytes_of(kv.data + at, len) : BYTES_EMPTY;
}

int row_damaged(enum table t, struct record rec, const char *why, struct errmsg *em)
{
    char name[NAME_BYTES_MAX];
    if (t != TABLE_KEY || rec.key.len < ROW_REVISION_BYTES) {
        name_key(rec.key, name);
        errmsg_set(em, "table \"%s\"%s: %s", table_name(t), name, why);
        return E_CORRUPT;
    }
    /* A head begins with its codec, and a KeyValue with the tag of its key. */
    struct bytes kv = row_is_piece(t, rec.key) ? BYTES_EMPTY : rec.bytes;
    if (kv.len > ROW_HEAD_BYTES && kv.data[0] != KEY_FIELD_TAG)
        kv = bytes_of(kv.data + ROW_HEAD_BYTES, kv.len - ROW_HEAD_BYTES);
    name_key(client_key(kv), name);
    errmsg_set(em, "table \"key\", revision %" PRIu64 ",%" PRIu64 "%s: %s",
               endian_load_be64(rec.key.data), endian_load_be64(rec.key.data + 9), name, why);
    return E_CORRUPT;
}

/* The same for the open row, of which `body` has been verified. */
static int open_damaged(struct row_reader *r, struct bytes body, const char *why, struct errmsg *em)
{
    r->open = false;
    return row_damaged(r->table, (struct record){bytes_of(r->key, sizeof r->key), body}, why, em);
}

/* --- one record ------------------------------------------------------------------------------- */

struct verified {
    struct bytes payload;
    unsigned kind;
    uint32_t payload_crc, checksum;
};

/* A processor waits for, or drops, the prefetches of a whole page at once. Spread over the checksum
 * of a long record, they overlap with it. A stride is a long block of crc32c.c. */
static uint32_t crc_beside_prefetch(uint32_t crc, struct bytes s, const uint8_t *page)
{
    enum { LINE_BYTES = 64, STRIDE_BYTES = 512, STRIDE_LINES = 8, PAGE_BYTES = 4096 };
    for (size_t at = 0; at < PAGE_BYTES;) {
        for (size_t i = 0; i < STRIDE_LINES; i++, at += LINE_BYTES)
            __builtin_prefetch(page + at);
        if (s.len < STRIDE_BYTES) continue;
        crc = crc32c_update(crc, s.data, STRIDE_BYTES);
        s = bytes_of(s.data + STRIDE_BYTES, s.len - STRIDE_BYTES);
    }
    return crc32c_update(crc, s.data, s.len);
}

/* Returns NULL, or what is wrong with the record. */
static const char *verify(const struct row_reader *r, struct record rec, uint32_t initial,
                          struct verified *out)
{
    const enum table t = r->table;
    bool bounded = row_is_revision(t, rec.key) || row_is_piece(t, rec.key);
    if (rec.bytes.len < ROW_TRAILER_BYTES || (bounded && rec.bytes.len > ROW_PAGE_ROOM))
        return "a record has a wrong length";
    const uint8_t *data = rec.bytes.data;
    const size_t n = rec.bytes.len - ROW_TRAILER_BYTES;
    const uint32_t payload_crc =
        r->next_page == NULL ? crc32c_update(initial, data, n)
                             : crc_beside_prefetch(initial, bytes_of(data, n), r->next_page);
    uint32_t crc =
        crc32c_update(crc32c_update(payload_crc, data + n, 1), rec.key.data, rec.key.len);
    if (crc != endian_load_le32(data + n + 1)) return "checksum mismatch";
    if (data[n] >> 4 != (unsigned)t) return "the record belongs to another table";
    *out = (struct verified){bytes_of(data, n), data[n] & 0xfU, payload_crc, crc};
    return NULL;
}

const char *row_read_head(unsigned format, struct bytes payload, struct row_head *h)
{
    if (payload.len < ROW_HEAD_BYTES) return "the row's head is incomplete";
    const uint8_t *p = payload.data;
    *h = (struct row_head){.codec = p[0],
                           .value_bytes = endian_load_le32(p + 1),
                           .value_crc = endian_load_le32(p + 5),
                           .front_bytes = endian_load_le32(p + 9),
                           .back_bytes = endian_load_le32(p + 13),
                           .body_bytes = endian_load_le32(p + 17)};
    if (h->codec > (format == 2 ? ROW_CODEC_ZSTD : ROW_CODEC_ZSTD_DICTIONARY))
        return "unknown codec";
    bool fits = h->value_bytes <= INT32_MAX &&
                (uint64_t)h->front_bytes + h->back_bytes <= h->body_bytes &&
                payload.len - ROW_HEAD_BYTES <= h->body_bytes &&
                (h->codec == ROW_CODEC_NONE ? h->body_bytes == h->value_bytes
                                            : h->body_bytes < h->value_bytes);
    return fits ? NULL : "the row's lengths disagree";
}

/* --- a row with a head ------------------------------------------------------------------------ */

static void count_decompressed(struct row_reader *r, size_t len)
{
    if (r->decompressed_bytes == NULL) return;
    atomic_fetch_add_explicit(r->decompressed_bytes, len, memory_order_relaxed);
}

static size_t zstd_start(struct row_reader *r, struct bytes packed, void *to, size_t len)
{
    ZSTD_inBuffer in = {packed.data, packed.len, 0};
    ZSTD_outBuffer out = {to, len, 0};
    /* The context keeps buffers of the frame's size. */
    if (ZSTD_getFrameContentSize(packed.data, packed.len) > BACKEND_PART_BYTES) return 0;
    if (r->zstd == NULL) r->zstd = ZSTD_createDCtx();
    if (r->zstd == NULL) return 0;
    const size_t n = ZSTD_isError(ZSTD_decompressStream(r->zstd, &out, &in)) ? 0 : out.pos;
    (void)ZSTD_DCtx_reset(r->zstd, ZSTD_reset_session_only);
    return n;
}

size_t row_decompress_start(struct row_reader *r, struct bytes packed, void *to, size_t len)
{
    size_t n = 0; /* a frame of zstd with the dictionary has no short first block */
    if (r->head.codec == ROW_CODEC_ZSTD) n = zstd_start(r, packed, to, len);
    if (r->head.codec == ROW_CODEC_LZ4) n = row_lz4_decompress_start(packed, to, len);
    count_decompressed(r, n);
    return n;
}

int row_decompress(struct row_reader *r, struct bytes packed, uint8_t *to, size_t len)
{
    ASSERT(r->head.codec != ROW_CODEC_NONE);
    count_decompressed(r, len);
    if (r->head.codec == ROW_CODEC_LZ4) return row_lz4_decompress(&r->window, packed, to, len);
    if (r->zstd == NULL) r->zstd = ZSTD_createDCtx();
    if (r->zstd == NULL) return E_NOMEM;
    /* Our dictionary has no entropy tables, so zstd only notes its address. */
    const struct bytes dictionary = r->head.codec == ROW_CODEC_ZSTD ? BYTES_EMPTY
                                                                    : backend__dictionary();
    const size_t n = ZSTD_decompress_usingDict(r->zstd, to, len + BACKEND_SLACK_BYTES, packed.data,
                                               packed.len, dictionary.data, dictionary.len);
    return n == len ? 0 : E_CORRUPT;
}

int row_expand(struct row_reader *r, const uint8_t *brief, struct bytes stored, uint8_t *to)
{
    const struct row_head *h = &r->head;
    const size_t middle = h->value_bytes - h->front_bytes - h->back_bytes;
    const bool packed = h->codec != ROW_CODEC_NONE;
    ASSERT(stored.len == h->body_bytes - h->front_bytes - h->back_bytes);
    int rc = packed ? row_decompress(r, stored, to + h->front_bytes, middle) : 0;
    if (rc < 0) return rc;
    if (!packed) memcpy(to + h->front_bytes, stored.data, middle);
    memcpy(to, brief, h->front_bytes);
    memcpy(to + h->front_bytes + middle, brief + h->front_bytes, h->back_bytes);
    return packed && crc32c(bytes_of(to, h->value_bytes)) != h->value_crc ? E_CORRUPT : 0;
}

int row_expand_body(struct row_reader *r, struct bytes body, struct bytes *out)
{
    const struct row_head *h = &r->head;
    const size_t brief = (size_t)h->front_bytes + h->back_bytes;
    ASSERT(body.len == h->body_bytes);
    *out = body;
    if (h->codec == ROW_CODEC_NONE && h->back_bytes == 0) return 0;
    buf_reset(&r->value);
    if (buf_reserve(&r->value, (size_t)h->value_bytes + BACKEND_SLACK_BYTES) < 0) return E_NOMEM;
    *out = bytes_of(r->value.data, h->value_bytes);
    return row_expand(r, body.data, bytes_of(body.data + brief, body.len - brief), r->value.data);
}

/* Returns how much of the body the caller gets to see. */
static size_t wanted_bytes(const struct row_reader *r)
{
    if (r->want == ROW_WANT_FIRST_ONLY || r->want == ROW_WANT_LENGTH) return 0;
    if (row_wants_all(r->want)) return r->head.body_bytes;
    return (size_t)r->head.front_bytes + r->head.back_bytes;
}

static int finish(struct row_reader *r, struct bytes body, struct row *out, struct errmsg *em)
{
    struct bytes value = bytes_of(body.data, wanted_bytes(r));
    ASSERT(value.len <= body.len);
    r->open = false;
    const bool expands = r->want == ROW_WANT_VALUE || (r->want == ROW_WANT_PACKED &&
                                                       (r->kept_codecs & 1U << r->head.codec) == 0);
    int rc = expands ? row_expand_body(r, body, &value) : 0;
    if (rc == E_CORRUPT) return open_damaged(r, body, ROW_UNREADABLE, em);
    if (rc < 0) return rc;
    out->key = bytes_of(r->key, sizeof r->key);
    out->value = (struct backend_brief){.bytes = value,
                                        .whole_bytes = r->head.value_bytes,
                                        .whole_crc = r->head.value_crc,
                                        .saved_bytes = r->head.value_bytes - r->head.body_bytes};
    out->sum = row_sum(r->table, out->key, r->head.value_crc);
    return 1;
}

/* Adds the next part of the body. */
static int add_body(struct row_reader *r, struct bytes part, struct row *out, struct errmsg *em)
{
    const size_t wanted = wanted_bytes(r);
    const size_t needed = r->want == ROW_WANT_VERIFIED ? r->head.body_bytes : wanted;
    const bool first = r->body_seen == 0;
    r->body_seen += (uint32_t)part.len;
    ASSERT(r->body_seen <= r->head.body_bytes);
    if (first && r->body_seen >= needed) return finish(r, part, out, em);
    size_t n = wanted - r->body.len < part.len ? wanted - r->body.len : part.len;
    if (first && wanted <= ROW_RESERVED_BYTES_MAX) (void)buf_reserve(&r->body, wanted);
    if (buf_put(&r->body, part.data, n) < 0) {
        r->open = false;
        return E_NOMEM;
    }
    return r->body_seen >= needed ? finish(r, buf_bytes(&r->body), out, em) : 0;
}

const char *row_verify_piece(const struct row_reader *r, struct record rec, size_t body_at,
                             struct bytes *payload)
{
    uint8_t name[ROW_PIECE_KEY_BYTES];
    struct verified v = {.kind = 0};
    ASSERT(body_at <= r->head.body_bytes);
    if (!bytes_eq(rec.key, row_piece_key(r->key, (uint32_t)(ROW_HEAD_BYTES + body_at), name)))
        return "a part of the row is missing";
    const char *why = verify(r, rec, r->first_checksum, &v);
    if (why != NULL) return why;
    if (v.kind != ROW_PIECE) return "a record has a wrong tag";
    if (v.payload.len == 0 || v.payload.len > r->head.body_bytes - body_at)
        return "the row's lengths disagree";
    *payload = v.payload;
    return NULL;
}

static int add_piece(struct row_reader *r, struct record rec, struct row *out, struct errmsg *em)
{
    struct bytes payload = BYTES_EMPTY;
    const char *why = row_verify_piece(r, rec, r->body_seen, &payload);
    if (why != NULL) return open_damaged(r, buf_bytes(&r->body), why, em);
    return add_body(r, payload, out, em);
}

static int begin_row(struct row_reader *r, struct record rec, const struct verified *v,
                     struct row *out, struct errmsg *em)
{
    bool allowed = v->kind == ROW_FIRST && row_is_revision(r->table, rec.key);
    const char *why = allowed ? row_read_head(r->format, v->payload, &r->head)
                              : "a record has a wrong tag";
    if (why != NULL) return row_damaged(r->table, rec, why, em);
    memcpy(r->key, rec.key.data, sizeof r->key);
    r->first_checksum = v->checksum;
    r->body_seen = 0;
    r->open = true;
    buf_reset(&r->body);
    if (r->want == ROW_WANT_SHORT)
        r->want = r->head.value_bytes > BACKEND_PART_BYTES ? ROW_WANT_BRIEF : ROW_WANT_VALUE;
    r->first_body = bytes_of(v->payload.data + ROW_HEAD_BYTES, v->payload.len - ROW_HEAD_BYTES);
    return add_body(r, r->first_body, out, em);
}

/* Assigns each field: gcc clears and copies a whole struct, at a tenth of a short row's cost. */
static int give_record(struct row *out, struct bytes key, struct bytes value)
{
    out->key = key;
    out->value.bytes = value;
    out->value.whole_bytes = value.len;
    out->value.whole_crc = out->value.saved_bytes = out->sum = 0;
    out->value.in_place = true;
    return 1;
}

int row_read(struct row_reader *r, struct record rec, struct row *out, struct errmsg *em)
{
    ASSERT(r->format >= 1 && r->format <= BACKEND_FORMAT_MAX);
    if (r->format == 1) return give_record(out, rec.key, rec.bytes);
    if (r->open) return add_piece(r, rec, out, em);
    /* Only the first byte is touched: the rest of the record is seldom in the processor's cache. */
    if (r->want == ROW_WANT_LENGTH && rec.bytes.len > ROW_TRAILER_BYTES &&
        rec.bytes.len <= ROW_PAGE_ROOM && row_is_revision(r->table, rec.key) &&
        rec.bytes.data[0] == KEY_FIELD_TAG) {
        (void)give_record(out, rec.key, BYTES_EMPTY);
        out->value.whole_bytes = rec.bytes.len - ROW_TRAILER_BYTES;
        out->value.in_place = false;
        return 1;
    }
    struct verified v = {.kind = 0};
    const char *why = row_is_piece(r->table, rec.key) ? "the start of the row is missing"
                                                      : verify(r, rec, 0, &v);
    if (why != NULL) return row_damaged(r->table, rec, why, em);
    if (v.kind != ROW_WHOLE) return begin_row(r, rec, &v, out, em);
    (void)give_record(out, rec.key, v.payload);
    out->sum = v.checksum;
    out->value.whole_crc = v.payload_crc;
    return 1;
}

int row_read_end(struct row_reader *r, struct errmsg *em)
{
    return r->open ? open_damaged(r, buf_bytes(&r->body), "a part of the row is missing", em) : 0;
}
