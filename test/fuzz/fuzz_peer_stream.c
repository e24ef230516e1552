/* Bytes of a peer into both stream decoders, whole and byte by byte.
 *
 * Both ways must give the same messages, and those must survive another encoding and decoding.
 * The input is also taken as each version, ID and list of URLs in the head of a peer's request.
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "base/text.h"
#include "base/upstream.h"
#include "membership/membership.h"
#include "peer/codec.h"
#include "peer/server_int.h"
#include "test_heap.h"

enum { OUTPUT_BYTES_MAX = 64 << 20 };

#ifdef PLANT_OVERFLOW
/* The bug: MsgHeartbeat is taken to be the last type. */
static void planted(const struct raft_message *m)
{
    volatile bool seen[RAFT_MSG_HEARTBEAT + 1] = {false};
    seen[m->type] = true;
}
#else
static void planted(const struct raft_message *m)
{
}
#endif

/* Decodes `in` in pieces of `step` bytes, and encodes each message again into `out`. */
static void recode(enum peer_stream kind, struct bytes in, size_t step, struct buf *out)
{
    struct peer_decoder d;
    peer_decoder_init(&d, out->alloc, kind);
    d.from = 1;
    d.to = 2;
    struct peer_encoder e = {.kind = kind};
    const struct peer_sink sink = peer_sink_of_buf(out);
    int rc = 0;
    for (size_t at = 0; at < in.len && rc == 0; at += step) {
        struct bytes input = bytes_of(in.data + at, step < in.len - at ? step : in.len - at);
        struct raft_message m;
        while ((rc = peer_decode(&d, &input, &m)) > 0) {
            planted(&m);
            if (kind == PEER_STREAM_MESSAGE || m.type == RAFT_MSG_APP) {
                size_t end = out->len + peer_encoded_size(&e, &m);
                peer_encode(&e, &m, &sink);
                ASSERT(out->len == end);
            }
            raft_message_deinit(&m, out->alloc);
        }
    }
    peer_decoder_deinit(&d);
}

static void compare(const struct alloc *alloc, enum peer_stream kind, struct bytes in)
{
    struct buf out[3];
    for (size_t i = 0; i < 3; i++) {
        buf_init(&out[i], alloc, OUTPUT_BYTES_MAX);
    }
    recode(kind, in, in.len, &out[0]);
    recode(kind, in, 1, &out[1]);
    recode(kind, buf_bytes(&out[0]), 7, &out[2]);
    ASSERT(bytes_eq(buf_bytes(&out[0]), buf_bytes(&out[1])));
    ASSERT(bytes_eq(buf_bytes(&out[0]), buf_bytes(&out[2])));
    for (size_t i = 0; i < 3; i++) {
        buf_deinit(&out[i]);
    }
}

static void check_head_value(const struct alloc *alloc, struct bytes value)
{
    struct peer_member member = {0};
    struct net_address address;
    char url[PEER_URL_BYTES_MAX];
    uint64_t id = 0;
    ASSERT(etcd_version_minor(etcd_version_parse(value)) <= ETCD_VERSION_PART_MAX);
    (void)member_id_parse(value, &id);
    (void)text_parse_uint(value, 10, &id, NULL);
    buf_init(&member.urls, alloc, OUTPUT_BYTES_MAX);
    if (buf_put_bytes(&member.urls, value) == 0 && buf_put_u8(&member.urls, 0) == 0) {
        peer__member_url(&member, value.len, url);
        (void)net_address_parse(&address, url, NULL);
    }
    buf_deinit(&member.urls);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct test_heap heap;
    test_heap_init(&heap);
    compare(&heap.alloc, PEER_STREAM_MESSAGE, bytes_of(data, size));
    compare(&heap.alloc, PEER_STREAM_MSGAPP, bytes_of(data, size));
    check_head_value(&heap.alloc, bytes_of(data, size));
    ASSERT(heap.live_blocks == 0);
    return 0;
}
