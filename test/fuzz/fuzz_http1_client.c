/* Bytes of a server into the HTTP/1 client's reader, whole and byte by byte.
 *
 * Input that both ways accept must give the same responses. (http-parser checks some bytes of a
 * header value only at the start of its input, so the ways may differ in what they refuse.)
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "base/crc32c.h"
#include "http1/client.h"
#include "test_heap.h"

struct digest {
    bool failed;
    size_t responses;
    uint32_t crc;
};

#ifdef PLANT_OVERFLOW
/* The bug: a header's name is taken to be short. */
static void planted(struct bytes name)
{
    uint8_t copy[20];
    memcpy(copy, name.data, name.len);
    ASSERT(name.len == 0 || copy[0] == name.data[0]);
}
#else
static void planted(struct bytes name)
{
}
#endif

static void add(struct digest *d, struct bytes s)
{
    if (s.len > 0) d->crc = crc32c_update(d->crc, s.data, s.len);
}

static void add_head(struct digest *d, const struct http1_response_head *head)
{
    ASSERT(head->status >= 200);
    add(d, bytes_of(&head->status, sizeof head->status));
    for (size_t i = 0; i < head->field_count; i++) {
        planted(head->fields[i].name);
        add(d, head->fields[i].name);
        add(d, head->fields[i].value);
    }
}

static struct digest read_all(const struct alloc *alloc, struct bytes in, size_t step)
{
    struct digest d = {0};
    struct http1_reader *r = http1_reader_new(alloc);
    int event = 0;
    for (size_t at = 0; at < in.len && event >= 0; at += step) {
        struct bytes input = bytes_of(in.data + at, step);
        struct bytes piece;
        while ((event = http1_reader_next(r, &input, &piece)) > 0) {
            if (event == HTTP1_READ_HEAD) add_head(&d, http1_reader_head(r));
            if (event == HTTP1_READ_PIECE) add(&d, piece);
            d.responses += event == HTTP1_READ_END;
        }
    }
    d.failed = event < 0;
    d.responses += http1_reader_eof(r);
    http1_reader_free(r);
    return d;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct test_heap heap;
    test_heap_init(&heap);
    struct digest whole = read_all(&heap.alloc, bytes_of(data, size), size);
    struct digest bytewise = read_all(&heap.alloc, bytes_of(data, size), 1);
    if (!whole.failed && !bytewise.failed) {
        ASSERT(whole.responses == bytewise.responses);
        ASSERT(whole.crc == bytewise.crc);
    }
    ASSERT(heap.live_blocks == 0);
    return 0;
}
