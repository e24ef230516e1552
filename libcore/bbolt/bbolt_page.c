/* One branch or leaf page by itself: head, elements, that keys and values lie behind them in the page, and that keys rise.
 *
 * Where exactly keys and values lie is not prescribed: bbolt puts them one behind the other, but reads any order, so
 * only bounds are tested. Numbers of 32 bits are added in 64, so no sum can wrap. */
#include "base/assert.h"
#include "base/endian.h"
#include "bbolt/bbolt_int.h"

void bbolt__head(const uint8_t *page, struct bbolt_head *out)
{
    out->number = endian_load_le64(page);
    out->flags = endian_load_le16(page + 8);
    out->count = endian_load_le16(page + 10);
    out->overflow = endian_load_le32(page + 12);
}

static const uint8_t *element_at(const uint8_t *page, unsigned i)
{
    return page + BBOLT_HEAD_BYTES + (size_t)BBOLT_ELEMENT_BYTES * i;
}

static const char *bounds_fault(struct bytes run, const uint8_t *e, uint64_t first, bool leaf)
{
    uint64_t pos = endian_load_le32(leaf ? e + 4 : e);
    uint64_t key_bytes = endian_load_le32(leaf ? e + 8 : e + 4);
    uint64_t value_bytes = leaf ? endian_load_le32(e + 12) : 0;
    uint64_t at = (uint64_t)(e - run.data) + pos;
    if (key_bytes == 0) return "a key is empty";
    if (key_bytes > BBOLT_KEY_BYTES_MAX) return "a key is too long";
    if (at < first) return "an element overlaps the element array";
    if (at + key_bytes + value_bytes > run.len) return "an element extends outside the page";
    if (leaf && endian_load_le32(e) > BBOLT_VALUE_IS_BUCKET) return "an element has unknown flags";
    return NULL;
}

const char *bbolt__page_fault(struct bytes run, uint64_t number)
{
    if (run.len < BBOLT_HEAD_BYTES) return "page is too short";
    struct bbolt_head h;
    bbolt__head(run.data, &h);
    if (h.number != number) return "wrong page number in the header";
    if (h.flags != BBOLT_PAGE_BRANCH && h.flags != BBOLT_PAGE_LEAF)
        return "neither a branch nor a leaf page";
    bool leaf = h.flags == BBOLT_PAGE_LEAF;
    if (h.count == BBOLT_COUNT_IN_LIST) return "invalid element count";
    uint64_t first = BBOLT_HEAD_BYTES + (uint64_t)BBOLT_ELEMENT_BYTES * h.count;
    if (first > run.len) return "invalid element count";
    if (!leaf && h.count == 0) return "a branch without a child";
    struct bytes before = BYTES_EMPTY;
    for (unsigned i = 0; i < h.count; i++) {
        const char *fault = bounds_fault(run, element_at(run.data, i), first, leaf);
        if (fault != NULL) return fault;
        struct bbolt_element e;
        bbolt__element(run.data, i, &e);
        if (i > 0 && bytes_cmp(before, e.key) >= 0) return "keys are out of order";
        before = e.key;
    }
    return NULL;
}

void bbolt__element(const uint8_t *page, unsigned i, struct bbolt_element *out)
{
    const uint8_t *e = element_at(page, i);
    if (endian_load_le16(page + 8) == BBOLT_PAGE_BRANCH) {
        out->key = bytes_of(e + endian_load_le32(e), endian_load_le32(e + 4));
        out->value = BYTES_EMPTY;
        out->is_bucket = false;
        out->child = endian_load_le64(e + 8);
        return;
    }
    out->is_bucket = endian_load_le32(e) == BBOLT_VALUE_IS_BUCKET;
    out->key = bytes_of(e + endian_load_le32(e + 4), endian_load_le32(e + 8));
    out->value = bytes_of(out->key.data + out->key.len, endian_load_le32(e + 12));
    out->child = 0;
}

unsigned bbolt__find(const uint8_t *page, struct bytes key)
{
    unsigned low = 0, high = endian_load_le16(page + 10);
    while (low < high) {
        unsigned mid = low + (high - low) / 2;
        struct bbolt_element e;
        bbolt__element(page, mid, &e);
        if (bytes_cmp(e.key, key) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

const char *bbolt__bucket_fault(struct bytes value, struct bbolt_bucket *out)
{
    if (value.len < BBOLT_BUCKET_BYTES) return "a bucket's value is too short";
    out->root = endian_load_le64(value.data);
    out->inlined = bytes_of(value.data + BBOLT_BUCKET_BYTES,
                            out->root == 0 ? value.len - BBOLT_BUCKET_BYTES : 0);
    if (out->root != 0) return NULL;
    const char *fault = bbolt__page_fault(out->inlined, 0);
    if (fault != NULL) return "an inline bucket is damaged";
    if (endian_load_le16(out->inlined.data + 8) != BBOLT_PAGE_LEAF)
        return "an inline bucket is not a leaf page";
    return NULL;
}
