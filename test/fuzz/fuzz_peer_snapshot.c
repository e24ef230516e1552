/* The body of POST /raft/snapshot, whole and byte by byte.
 *
 * Both ways must find the same MsgSnap and the same start of the database, and the message must
 * survive another encoding. fuzz_bbolt.c covers the database itself.
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "peer/codec.h"
#include "test_heap.h"

#ifdef PLANT_OVERFLOW
/* The bug: a cluster is taken to have at most 3 voters. */
static void planted(const struct raft_conf_state *conf)
{
    raft_id voters[3];
    memcpy(voters, conf->voters, conf->voter_count * sizeof *voters);
    ASSERT(conf->voter_count == 0 || voters[0] == conf->voters[0]);
}
#else
static void planted(const struct raft_conf_state *conf)
{
}
#endif

/* Encodes the body's MsgSnap again into `out`; returns the offset of the database, or 0. */
static size_t recode(struct bytes body, size_t step, struct buf *out)
{
    struct peer_decoder d;
    peer_decoder_init(&d, out->alloc, PEER_STREAM_MESSAGE);
    d.bytes_max = PEER_SNAP_MESSAGE_BYTES_MAX;
    struct raft_message m = {0};
    struct bytes input = BYTES_EMPTY;
    int rc = 0;
    for (size_t at = 0; at < body.len && rc == 0; at += step) {
        input = bytes_of(body.data + at, step < body.len - at ? step : body.len - at);
        rc = peer_decode(&d, &input, &m);
    }
    size_t offset = 0;
    if (rc > 0 && m.snapshot != NULL) {
        ASSERT(m.type == RAFT_MSG_SNAP);
        planted(&m.snapshot->meta.conf);
        rc = peer_snap_frame_put(&m, out);
        ASSERT(rc == 0);
        offset = (size_t)(input.data - body.data);
    }
    raft_message_deinit(&m, out->alloc);
    peer_decoder_deinit(&d);
    return offset;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct test_heap heap;
    test_heap_init(&heap);
    struct buf out[3];
    for (size_t i = 0; i < 3; i++) {
        buf_init(&out[i], &heap.alloc, PEER_SNAP_MESSAGE_BYTES_MAX);
    }
    size_t whole = recode(bytes_of(data, size), size, &out[0]);
    size_t bytewise = recode(bytes_of(data, size), 1, &out[1]);
    size_t again = recode(buf_bytes(&out[0]), 7, &out[2]);
    ASSERT(whole == bytewise);
    ASSERT(again == out[0].len);
    ASSERT(bytes_eq(buf_bytes(&out[0]), buf_bytes(&out[1])));
    ASSERT(bytes_eq(buf_bytes(&out[0]), buf_bytes(&out[2])));
    for (size_t i = 0; i < 3; i++) {
        buf_deinit(&out[i]);
    }
    ASSERT(heap.live_blocks == 0);
    return 0;
}
