/* The mark of an event; see mark.h. Its line has these fields, in hexadecimal and without spaces:
 *
 *   the revision (16 digits); 1 for a deletion, or else 0 (1); the digest (8); the key;
 *   the CRC-32C of all that precedes it in the file (8). */
#include "follow/mark.h"

#include <inttypes.h>
#include <string.h>

#include "base/crc32c.h"
#include "base/text.h"
#include "os/heap.h"
#include "pb/pack.h"
#include "pb/pair.h"
#include "pb/wire.h"

enum {
    REVISION_DIGITS = 16,
    CRC_DIGITS = 8,
    DIGEST_AT = REVISION_DIGITS + 1,
    KEY_AT = DIGEST_AT + CRC_DIGITS,
    VARINT_BYTES_MAX = 10
};

static uint32_t digest_of(const struct pb_kv *kv)
{
    uint8_t numbers[3 * VARINT_BYTES_MAX];
    uint8_t *end = pb_write_varint(numbers, (uint64_t)kv->create_revision);
    end = pb_write_varint(end, (uint64_t)kv->version);
    end = pb_write_varint(end, (uint64_t)kv->lease);
    return crc32c_update(crc32c(kv->value), numbers, (size_t)(end - numbers));
}

void follow_mark_set(struct follow_mark *m, const struct pb_kv *kv, bool deleted)
{
    if (kv->key.len == 0 || kv->key.len > sizeof m->key) return;
    m->revision = kv->mod_revision;
    m->deleted = deleted;
    m->filtered = false;
    m->digest = deleted ? 0 : digest_of(kv);
    m->key_len = kv->key.len;
    memcpy(m->key, kv->key.data, kv->key.len);
}

void follow_mark_last(struct follow_mark *m, const struct pb_kv *kv, bool deleted,
                      follow_earlier_fn earlier, void *arg)
{
    struct pb_kv other;
    while (deleted && earlier(arg, &other)) {
        if (other.mod_revision == kv->mod_revision && bytes_eq(other.key, kv->key)) return;
    }
    follow_mark_set(m, kv, deleted);
}

struct backwards {
    Mvccpb__Event *const *events;
    size_t at;
};

/* Ends with the revision, since a caller may mark each one of a long response. */
static bool step_back(void *arg, struct pb_kv *out)
{
    struct backwards *b = arg;
    if (b->at == 0) return false;
    *out = pb_pair(b->events[--b->at]->kv);
    return out->mod_revision == b->events[b->at + 1]->kv->mod_revision;
}

void follow_mark_events(struct follow_mark *m, Mvccpb__Event *const *events, size_t count)
{
    if (count == 0) return;
    const struct pb_kv kv = pb_pair(events[count - 1]->kv);
    follow_mark_last(m, &kv, events[count - 1]->type == MVCCPB__EVENT__EVENT_TYPE__DELETE,
                     step_back, &(struct backwards){events, count - 1});
}

/* A put is read at its revision. A deleted key is absent there, and present just before.
 * Behind a filter, the key can only be expected to be absent there, or put at that revision. */
bool follow_mark_read(const struct follow_mark *m, unsigned step, Etcdserverpb__RangeRequest *out)
{
    const bool counts = m->deleted && !m->filtered;
    if (m->revision <= (int64_t)step || step >= (counts ? FOLLOW_MARK_READS_MAX : 1U)) return false;
    *out = (Etcdserverpb__RangeRequest)ETCDSERVERPB__RANGE_REQUEST__INIT;
    out->key = pb_binary(bytes_of(m->key, m->key_len));
    out->revision = m->revision - step;
    out->count_only = counts;
    return true;
}

bool follow_mark_agrees(const struct follow_mark *m, unsigned step,
                        const Etcdserverpb__RangeResponse *r)
{
    if (m->deleted && !m->filtered) return (r->count > 0) == (step > 0);
    if (r->n_kvs != 1) return m->filtered;
    const struct pb_kv kv = pb_pair(r->kvs[0]);
    return kv.mod_revision == m->revision && (m->deleted || digest_of(&kv) == m->digest);
}

int follow_mark_put(struct buf *text, const struct follow_mark *m)
{
    if (m->revision <= 0) return 0;
    int rc = buf_printf(text, "%016" PRIx64 "%d%08" PRIx32, (uint64_t)m->revision, m->deleted,
                        m->digest);
    if (rc == 0) rc = text_put_hex(text, bytes_of(m->key, m->key_len));
    return rc < 0 ? rc : buf_printf(text, "%08" PRIx32 "\n", crc32c(buf_bytes(text)));
}

/* Returns 0 for other text than hexadecimal digits. */
static uint64_t number_at(const uint8_t *digits, size_t count)
{
    uint64_t number = 0;
    (void)text_parse_uint(bytes_of(digits, count), 16, &number, NULL);
    return number;
}

/* Returns the second line without its checksum, or nothing if that does not match. */
static struct bytes checked_line(struct bytes text)
{
    const uint8_t *start = text.len == 0 ? NULL : memchr(text.data, '\n', text.len);
    if (start == NULL) return BYTES_EMPTY;
    start++;
    const uint8_t *end = memchr(start, '\n', text.len - (size_t)(start - text.data));
    if (end == NULL || end - start <= KEY_AT + CRC_DIGITS) return BYTES_EMPTY;
    end -= CRC_DIGITS;
    const uint32_t crc = crc32c(bytes_of(text.data, (size_t)(end - text.data)));
    return number_at(end, CRC_DIGITS) == crc ? bytes_of(start, (size_t)(end - start)) : BYTES_EMPTY;
}

void follow_mark_get(struct bytes text, struct follow_mark *out)
{
    const struct bytes line = checked_line(text);
    struct buf key;
    out->revision = 0;
    if (line.len == 0) return;
    buf_init(&key, &os_heap, sizeof out->key);
    if (text_get_hex(&key, bytes_of(line.data + KEY_AT, line.len - KEY_AT)) == 0) {
        out->revision = (int64_t)number_at(line.data, REVISION_DIGITS);
        out->deleted = line.data[REVISION_DIGITS] == '1';
        out->filtered = false;
        out->digest = (uint32_t)number_at(line.data + DIGEST_AT, CRC_DIGITS);
        out->key_len = key.len;
        memcpy(out->key, key.data, key.len);
    }
    buf_deinit(&key);
}
