/* The row decoder of store formats 2 and 3 (backend/row.h).
 *
 * The input is a list of edits to the records of a valid row, which is made from the input too. The
 * first byte says whether the checksums are computed again afterwards, so that the checks behind
 * them are reached. Without that, a row that is accepted must be the one that was written.
 * The same byte chooses the codec. The input is also read as an LZ4 frame. */
#include <stdlib.h>

#include "backend/row.h"
#include "backend/row_lz4.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "os/heap.h"
#include "pb/kv.h"

enum { RECORDS_MAX = 64, EDITS_AT = 4, EDIT_BYTES = 4, ALLOCATION_BYTES_MAX = 1 << 20 };

struct records {
    size_t count;
    size_t room;
    unsigned format;
    struct {
        uint8_t key[ROW_PIECE_KEY_BYTES];
        size_t key_bytes, len;
        uint8_t *data; /* of exactly the length written, so that ASan sees a read beyond it */
    } of[RECORDS_MAX];
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void must(bool holds)
{
    if (!holds) abort();
}

/* A head may claim 2 GiB. */
static void *small_resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    if (new_bytes > ALLOCATION_BYTES_MAX) return NULL;
    return os_heap.resize(os_heap.arg, old, old_bytes, new_bytes);
}

static const struct alloc small_heap = {small_resize, NULL};

static int keep(void *arg, struct record r)
{
    struct records *all = arg;
    must(all->count < RECORDS_MAX && r.bytes.len <= ROW_PAGE_ROOM);
    memcpy(all->of[all->count].key, r.key.data, r.key.len);
    all->of[all->count].key_bytes = r.key.len;
    all->of[all->count].len = r.bytes.len;
    all->of[all->count].data = malloc(r.bytes.len);
    memcpy(all->of[all->count++].data, r.bytes.data, r.bytes.len);
    return 0;
}

static size_t room_of(void *arg)
{
    const struct records *all = arg;
    return all->room;
}

/* Each edit is a record, a place of two bytes, and a value. A place beyond the record cuts it. */
static void edit(struct records *all, struct bytes edits)
{
    for (const uint8_t *e = edits.data; e + EDIT_BYTES <= edits.data + edits.len; e += EDIT_BYTES) {
        size_t i = e[0] % all->count;
        size_t at = endian_load_le16(e + 1);
        if (at < all->of[i].len) {
            all->of[i].data[at] = e[3];
        } else if (at % 2 == 0) {
            all->of[i].key[at / 2 % all->of[i].key_bytes] = e[3];
        } else if (e[3] < all->of[i].len) {
            all->of[i].len -= e[3];
        }
    }
}

static void seal(struct records *all)
{
    uint32_t first = 0;
    for (size_t i = 0; i < all->count; i++) {
        if (all->of[i].len < sizeof first) continue;
        size_t n = all->of[i].len - sizeof first;
        uint32_t crc = crc32c_update(first, all->of[i].data, n);
        crc = crc32c_update(crc, all->of[i].key, all->of[i].key_bytes);
        endian_store_le32(all->of[i].data + n, crc);
        if (i == 0) first = crc;
    }
}

/* Returns the result of the first row; `expected` is NULL if any row is acceptable. */
static int decode(const struct records *all, enum row_want want, const struct bytes *expected)
{
    struct row_reader r;
    struct errmsg em = {""};
    struct row row;
    int rc = 0;
    row_reader_init(&r, &small_heap);
    r.format = all->format;
    r.table = TABLE_KEY;
    r.want = want;
    for (size_t i = 0; i < all->count && rc == 0; i++) {
        const struct record rec = {bytes_of(all->of[i].key, all->of[i].key_bytes),
                                   bytes_of(all->of[i].data, all->of[i].len)};
        rc = row_read(&r, rec, &row, &em);
    }
    if (rc == 0) rc = row_read_end(&r, &em);
    must(rc == 1 || rc == E_NOMEM || (rc == E_CORRUPT && em.text[0] != '\0'));
    if (rc == 1) {
        must(row.value.bytes.len <= row.value.whole_bytes);
        must(want != ROW_WANT_VALUE || row.value.bytes.len == row.value.whole_bytes);
        must(expected == NULL || want != ROW_WANT_VALUE || bytes_eq(row.value.bytes, *expected));
        (void)crc32c(row.value.bytes);
    }
    row_reader_deinit(&r);
    return rc;
}

/* What we decode of a frame's beginning must be what liblz4 makes of the whole. */
static void read_as_lz4(struct bytes frame)
{
    static uint8_t ours[4096];
    static uint8_t theirs[sizeof ours];
    const size_t len = row_lz4_decompress_start(frame, ours, sizeof ours);
    (void)row_lz4_dictionary_saves(frame, SIZE_MAX);
    struct buf window;
    buf_init(&window, &os_heap, INT32_MAX);
    must(row_lz4_decompress(&window, frame, theirs, len) < 0 || memcmp(ours, theirs, len) == 0);
    buf_deinit(&window);
}

/* The value repeats the input, or is noise. */
static struct bytes make_row(struct bytes input)
{
    static uint8_t value[12000];
    static uint8_t raw[sizeof value + 100];
    const size_t len = endian_load_le16(input.data + 1) % sizeof value;
    uint32_t state = 1;
    for (size_t i = 0; i < len; i++) {
        state = state * 1103515245 + 12345;
        value[i] = (uint8_t)(input.data[i % input.len] ^ state >> 16 >> input.data[0] / 16);
    }
    const struct pb_kv kv = {
        .key = bytes_str("key"), .value = bytes_of(value, len), .lease = input.data[0] & 2};
    return bytes_of(raw, (size_t)(pb_kv_write(&kv, raw) - raw));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint8_t revision[ROW_REVISION_BYTES] = {[7] = 2, [8] = '_'};
    if (size < EDITS_AT) return 0;
#ifdef PLANT_OVERFLOW
    if (data[0] == 1) must(data[size] != 0);
#endif
    const bool seals = (data[0] & 1) != 0;
    const struct bytes kv = make_row(bytes_of(data, size));
    const unsigned way = data[0] >> 2 & 3U; /* format 2, or format 3 with each effort */
    struct records all = {.room = (size_t)data[3] * 16, .format = way == 0 ? 2 : 3};
    struct table_tally tally = {0, 0, 0};
    struct row_writer w;
    row_writer_init(&w, &os_heap, (struct backend_encoding){.format = all.format});
    if (way > 0) w.effort = (enum backend_effort)(way - 1);
    must(row_write(&w, TABLE_KEY, (struct record){bytes_of(revision, sizeof revision), kv},
                   &(struct record_sink){keep, room_of, &all}, &tally) == 0);
    row_writer_deinit(&w);
    must(decode(&all, ROW_WANT_VALUE, &kv) == 1);
    edit(&all, bytes_of(data + EDITS_AT, size - EDITS_AT));
    if (seals) seal(&all);
    for (int want = ROW_WANT_VALUE; want <= ROW_WANT_LENGTH; want++)
        (void)decode(&all, (enum row_want)want, seals ? NULL : &kv);
    for (size_t i = 0; i < all.count; i++)
        free(all.of[i].data);
    read_as_lz4(bytes_of(data, size));
    return 0;
}
