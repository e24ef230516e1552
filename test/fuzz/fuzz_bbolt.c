/* The reader of bbolt files on any bytes: whatever the file, there is an answer; and what the walk lets pass is read the same by
 * cursors, with long spans and short ones, and the same again after it was written anew.
 *
 * First byte: bit 0: the rest is a file as it is; else it is a list of patches (page, offset u16, length, bytes) to a
 * sound file, so that the fuzzer reaches what lies behind the first checks. Bit 1: the checksums of the meta
 * pages are made right. Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/buf.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt_int.h"
#include "bbolt/bbolt_write.h"
#include "os/heap.h"

enum { RAW = 1, SEAL = 2, PAGE = 1024, ROWS = 120, FILE_BYTES_MAX = 1 << 18 };

struct image {
    uint8_t data[FILE_BYTES_MAX];
    size_t bytes;
};

static struct image sound, now, again;

/* --- a disk of one file in memory: the handle is the image ------------------------------------------------ */

static int mem_read(void *arg, struct disk_file *f, uint64_t offset, void *data, size_t len,
                    size_t *got)
{
    const struct image *im = (const struct image *)(void *)f;
    (void)arg;
    size_t left = offset < im->bytes ? im->bytes - (size_t)offset : 0;
    *got = len < left ? len : left;
    if (*got != 0) memcpy(data, im->data + offset, *got);
    return 0;
}

static int mem_stat(void *arg, struct disk_file *f, struct disk_stat *out)
{
    (void)arg;
    *out = (struct disk_stat){.size_bytes = ((const struct image *)(void *)f)->bytes};
    return 0;
}

static const struct disk memory = {.read = mem_read, .file_stat = mem_stat};

/* --- the sound file ---------------------------------------------------------------------------------------- */

static size_t row_at;
static enum table row_table;

static int row_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    (void)arg, (void)em;
    row_at = 0;
    row_table = (enum table)bucket;
    return 0;
}

static int row_next(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    static const uint8_t text[5000] = "value";
    static uint8_t name[17] = {[8] = '_'};
    (void)arg, (void)em;
    size_t rows = row_table == TABLE_KEY ? ROWS : (size_t)row_table % 3;
    if (row_at == rows) return E_NOTFOUND;
    endian_store_be64(name, ++row_at);
    *key = bytes_of(name, sizeof name);
    *value = bytes_of(text, row_at % 50 == 7 ? sizeof text : row_at % 60);
    return 0;
}

static int write_image(const struct bbolt_source *source, struct image *out)
{
    const struct bbolt_writer_opts o = {.alloc = &os_heap, .source = source, .page_bytes = PAGE};
    struct bbolt_writer *w = NULL;
    int rc = bbolt_writer_new(&o, &w);
    ASSERT(rc == 0);
    do
        rc = bbolt_writer_plan(w, 1000, NULL);
    while (rc == 1);
    if (rc == 0 && bbolt_writer_bytes(w) > sizeof out->data) rc = E_TOOBIG;
    if (rc == 0) rc = bbolt_writer_read(w, out->data, sizeof out->data, &out->bytes, NULL);
    bbolt_writer_free(w);
    return rc;
}

static void prepare(void)
{
    struct bytes names[TABLE_COUNT];
    for (unsigned t = 0; t < TABLE_COUNT; t++)
        names[t] = bytes_str(table_name((enum table)t));
    const struct bbolt_source source = {
        .bucket_count = TABLE_COUNT, .names = names, .rewind = row_rewind, .next = row_next};
    int rc = write_image(&source, &sound);
    ASSERT(rc == 0);
    ASSERT(sound.bytes > 8 * PAGE);
}

/* --- one input --------------------------------------------------------------------------------------------- */

static void patch(const uint8_t *p, size_t len)
{
    now = sound;
    while (len >= 4) {
        size_t at = (size_t)p[0] * PAGE + endian_load_le16(p + 1) % PAGE, n = p[3];
        p += 4;
        len -= 4;
        if (n > len) n = len;
        if (at < now.bytes) {
            size_t room = now.bytes - at;
            memcpy(now.data + at, p, n < room ? n : room);
        }
        p += n;
        len -= n;
    }
}

static void seal(void)
{
    for (size_t at = BBOLT_HEAD_BYTES; at < 2 * PAGE && at + BBOLT_META_BYTES <= now.bytes;
         at += PAGE)
        endian_store_le64(now.data + at + BBOLT_SUM_AT, bbolt__checksum(now.data + at));
}

#ifdef PLANT_OVERFLOW
/* The bug: a page's count of elements is believed before it is checked. */
static void planted(void)
{
    uint8_t elements[PAGE];
    if (now.bytes < 4 * PAGE) return;
    const uint8_t *page = now.data + 2 * PAGE;
    size_t count = endian_load_le16(page + 10);
    memcpy(elements, page + BBOLT_HEAD_BYTES, 16 * count);
    ASSERT(count == 0 || elements[0] == page[BBOLT_HEAD_BYTES]);
}
#else
static void planted(void)
{
}
#endif

struct digest {
    uint32_t crc[TABLE_COUNT];
    uint64_t rows[TABLE_COUNT];
    bool other; /* there is a bucket that is no table */
};

static void add(struct digest *d, enum table t, struct bytes key, struct bytes value)
{
    d->crc[t] = crc32c_update(d->crc[t], key.data, key.len);
    d->crc[t] = crc32c_update(d->crc[t], value.data, value.len);
    d->rows[t]++;
}

static int see_row(void *arg, struct bytes name, struct bytes key, struct bytes value)
{
    struct digest *d = arg;
    enum table t;
    if (bbolt_table_of(name, &t))
        add(d, t, key, value);
    else
        d->other = true;
    return 0;
}

static int walk(struct bbolt *b, struct digest *d)
{
    const struct bbolt_walk_opts o = {.row = see_row, .arg = d};
    struct errmsg em;
    em.text[0] = 0;
    memset(d, 0, sizeof *d);
    int rc = bbolt_walk(b, &o, NULL, &em);
    ASSERT(rc == 0 || rc == E_CORRUPT);
    ASSERT((rc == 0) == (em.text[0] == 0));
    return rc;
}

static int read_table(const struct backend *f, struct backend_read *r, enum table t,
                      struct digest *d)
{
    struct backend_cursor *c = NULL;
    struct bytes k, v, same;
    int rc = f->cursor_open(r, t, &c);
    if (rc < 0) return rc;
    for (rc = f->seek(c, BYTES_EMPTY, &k, &v); rc == 0; rc = f->next(c, &k, &v)) {
        add(d, t, k, v);
        if (d->rows[t] % 16 == 1) (void)f->get(r, t, k, &same);
    }
    f->cursor_close(c);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int read_all(struct bbolt *b, struct digest *d)
{
    const struct backend f = bbolt_face(b);
    struct backend_read *r = NULL;
    memset(d, 0, sizeof *d);
    int rc = f.read_begin(f.arg, &r, NULL);
    ASSERT(rc == 0);
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++)
        rc = read_table(&f, r, (enum table)t, d);
    ASSERT(rc == 0 || rc == E_CORRUPT);
    ASSERT((rc == 0) == (bbolt_fault(r)[0] == 0));
    f.read_end(r);
    return rc;
}

static struct bbolt *open_image(struct image *im, bool short_spans)
{
    const struct bbolt_opts o = {.alloc = &os_heap,
                                 .disk = &memory,
                                 .path = "db",
                                 .file = (struct disk_file *)(void *)im,
                                 .short_spans = short_spans};
    struct bbolt *b = NULL;
    struct errmsg em;
    int rc = bbolt_open(&o, &b, &em);
    ASSERT(rc == 0 || rc == E_CORRUPT || rc == E_UNSUPPORTED || rc == E_EOF);
    return rc == 0 ? b : NULL;
}

/* A sound file written anew has the same rows. */
static void write_again(struct bbolt *b, const struct digest *want)
{
    const struct backend f = bbolt_face(b);
    struct backend_read *r = NULL;
    struct bbolt_tables tables;
    struct digest seen;
    int rc = f.read_begin(f.arg, &r, NULL);
    ASSERT(rc == 0);
    bbolt_tables_init(&tables, &f, r);
    rc = write_image(&tables.source, &again);
    bbolt_tables_deinit(&tables);
    f.read_end(r);
    ASSERT(rc == 0 || rc == E_TOOBIG);
    if (rc < 0) return;
    struct bbolt *copy = open_image(&again, true);
    ASSERT(copy != NULL);
    rc = walk(copy, &seen);
    ASSERT(rc == 0);
    ASSERT(memcmp(seen.crc, want->crc, sizeof seen.crc) == 0);
    bbolt_close(copy);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0 || len > FILE_BYTES_MAX) return 0;
    if (sound.bytes == 0) prepare();
    if ((data[0] & RAW) != 0) {
        now.bytes = len - 1;
        memcpy(now.data, data + 1, len - 1);
    } else {
        patch(data + 1, len - 1);
    }
    if ((data[0] & SEAL) != 0) seal();
    planted();
    for (int short_spans = 0; short_spans < 2; short_spans++) {
        struct digest walked, seen;
        struct bbolt *b = open_image(&now, short_spans != 0);
        if (b == NULL) return 0;
        int read_rc = read_all(b, &seen);
        int rc = walk(b, &walked);
        if (rc == 0) {
            ASSERT(read_rc == 0);
            ASSERT(memcmp(seen.crc, walked.crc, sizeof seen.crc) == 0);
            if (short_spans != 0) write_again(b, &walked);
        }
        bbolt_close(b);
    }
    return 0;
}
