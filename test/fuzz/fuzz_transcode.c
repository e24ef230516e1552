/* The gateway's transcoder. The first byte chooses a message type; the rest is tried as JSON and as
 * the wire format.
 *
 * An accepted request must be valid protobuf, must end where the splitter says, and must encode to
 * the same bytes after a round trip. A response must not depend on the size of its pieces.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "base/err.h"
#include "etcdserverpb.pb-c.h"
#include "gateway/transcode.h"
#include "pb/scan.h"
#include "test_heap.h"

enum { BYTES_MAX = 1 << 26 };

static const ProtobufCMessageDescriptor *const TYPES[] = {
    &etcdserverpb__txn_request__descriptor,
    &etcdserverpb__watch_request__descriptor,
    &etcdserverpb__member_update_request__descriptor,
    &etcdserverpb__txn_response__descriptor,
};

static int to_json(const ProtobufCMessageDescriptor *type, struct bytes wire, size_t step,
                   struct buf *json)
{
    struct transcode_response r;
    struct json_writer w = json_writer_of(json, JSON_ESCAPE_PLAIN);
    buf_reset(json);
    transcode_response_init(&r, json->alloc);
    int rc = transcode_response_begin(&r, type, &w);
    for (size_t at = 0; rc == 0 && at < wire.len; at += step) {
        size_t len = wire.len - at < step ? wire.len - at : step;
        rc = transcode_response_feed(&r, bytes_of(wire.data + at, len), &w);
    }
    if (rc == 0) rc = transcode_response_end(&r, &w);
    transcode_response_deinit(&r);
    return rc;
}

static void try_request(const ProtobufCMessageDescriptor *type, struct bytes input, struct buf b[4])
{
    struct errmsg em;
    struct pb_cost cost;
    struct transcode_splitter splitter = {0};
    size_t len = transcode_split(&splitter, input);
    int rc = transcode_request(type, input, &b[0], &b[1], &em);
    ASSERT(rc == 0 || rc == E_INVAL);
    if (rc < 0) return;
#ifdef PLANT_OVERFLOW
    uint8_t room[64];
    if (b[0].len > 0) memcpy(room, b[0].data, b[0].len);
    ASSERT(b[0].len == 0 || room[0] == b[0].data[0]);
#endif
    /* A NUL in a string is valid protobuf, which the handler then refuses, as it does over gRPC. */
    rc = pb_scan(type, buf_bytes(&b[0]), &pb_bounds_own, NULL, &cost, &em);
    ASSERT(rc != E_PROTO || strstr(em.text, "a string contains a zero byte") != NULL);
    ASSERT(transcode_request(type, bytes_of(input.data, len), &b[2], &b[1], &em) == 0);
    ASSERT(to_json(type, buf_bytes(&b[0]), BYTES_MAX, &b[2]) == 0);
    ASSERT(transcode_request(type, buf_bytes(&b[2]), &b[3], &b[1], &em) == 0);
    ASSERT(bytes_eq(buf_bytes(&b[0]), buf_bytes(&b[3])));
}

static void try_response(const ProtobufCMessageDescriptor *type, struct bytes input,
                         struct buf b[2])
{
    int rc = to_json(type, input, BYTES_MAX, &b[0]);
    ASSERT(rc == to_json(type, input, 1 + input.len % 5, &b[1]));
    ASSERT(rc < 0 || bytes_eq(buf_bytes(&b[0]), buf_bytes(&b[1])));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    const ProtobufCMessageDescriptor *type = TYPES[data[0] % (sizeof TYPES / sizeof *TYPES)];
    struct test_heap heap;
    struct buf buffers[4];
    test_heap_init(&heap);
    for (size_t i = 0; i < 4; i++)
        buf_init(&buffers[i], &heap.alloc, BYTES_MAX);
    try_request(type, bytes_of(data + 1, size - 1), buffers);
    try_response(type, bytes_of(data + 1, size - 1), buffers);
    for (size_t i = 0; i < 4; i++)
        buf_deinit(&buffers[i]);
    ASSERT(heap.live_blocks == 0);
    return 0;
}
