/* The encodings of raft messages, against bytes written by hand from the protocol's description. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "os/heap.h"
#include "peer/codec.h"
#include "test_heap.h"

#define BYTES(text) bytes_of(text, sizeof(text) - 1)
#define BE64(byte)  "\0\0\0\0\0\0\0" byte

/* A MsgApp in the long form, one that continues it, a heartbeat, and an empty one. */
#define APPENDS                                                                                    \
    "\2" BE64("\x17") "\x08\3\x10\2\x18\1\x20\5\x28\5\x30\7\x40\6\x3a\7\x10\5\x18\x08\x22\1a"      \
                      "\1" BE64("\1") BE64("\7") "\x10\5\x18\x09\x22\1a" BE64("\6")
#define APPENDS_END "\1" BE64("\0") BE64("\6")

static void encode_append(struct peer_encoder *e, raft_index index, size_t count, struct buf *out)
{
    struct raft_entry entry = {5, index + 1, RAFT_ENTRY_NORMAL, rcbuf_copy(&os_heap, BYTES("a"))};
    const struct raft_message m = {.type = RAFT_MSG_APP,
                                   .to = 2,
                                   .from = 1,
                                   .term = 5,
                                   .log_term = 5,
                                   .index = index,
                                   .commit = 6,
                                   .entries = &entry,
                                   .entry_count = count};
    size_t end = out->len + peer_encoded_size(e, &m);
    const struct peer_sink sink = peer_sink_of_buf(out);
    peer_encode(e, &m, &sink);
    assert_int_equal(out->len, end);
    rcbuf_unref(entry.data);
}

static void appends_that_continue_use_the_short_form(void **state)
{
    struct buf out;
    buf_init(&out, &os_heap, 1024);
    struct peer_encoder e = {.kind = PEER_STREAM_MSGAPP};
    encode_append(&e, 7, 1, &out);
    encode_append(&e, 8, 1, &out);
    encode_append(&e, 9, 0, &out);
    assert_true(bytes_eq(buf_bytes(&out), BYTES(APPENDS APPENDS_END)));
    buf_deinit(&out);
}

/* Decodes `in` in pieces of `step`; returns the number of appends, or the error. */
static int decode_appends(const struct alloc *alloc, struct bytes in, size_t step)
{
    struct peer_decoder d;
    peer_decoder_init(&d, alloc, PEER_STREAM_MSGAPP);
    d.from = 1;
    d.to = 2;
    int count = 0;
    int rc = 0;
    for (size_t at = 0; at < in.len && rc >= 0; at += step) {
        struct bytes input = bytes_of(in.data + at, step < in.len - at ? step : in.len - at);
        struct raft_message m;
        while ((rc = peer_decode(&d, &input, &m)) > 0) {
            assert_true(m.type == RAFT_MSG_APP && m.from == 1 && m.to == 2 && m.commit == 6);
            assert_true(m.term == 5 && m.log_term == 5 && m.index == 7U + (unsigned)count);
            assert_int_equal(m.entry_count, count < 2);
            if (count++ < 2) assert_true(bytes_eq(rcbuf_bytes(m.entries[0].data), BYTES("a")));
            raft_message_deinit(&m, alloc);
        }
    }
    peer_decoder_deinit(&d);
    return rc < 0 ? rc : count;
}

static void appends_are_decoded_alike_however_they_are_split(void **state)
{
    struct bytes in = BYTES(APPENDS "\0" APPENDS_END);
    for (size_t step = 1; step <= in.len; step++) {
        assert_int_equal(decode_appends(&os_heap, in, step), 3);
    }
}

static void a_message_may_have_thousands_of_entries(void **state)
{
    static struct raft_entry entries[2500];
    entries[2499].index = 77;
    const struct raft_message sent = {
        .type = RAFT_MSG_APP, .entries = entries, .entry_count = 2500};
    struct buf out;
    buf_init(&out, &os_heap, 1 << 20);
    const struct peer_sink sink = peer_sink_of_buf(&out);
    peer_encode(&(struct peer_encoder){.kind = PEER_STREAM_MSGAPP}, &sent, &sink);
    struct peer_decoder d;
    peer_decoder_init(&d, &os_heap, PEER_STREAM_MSGAPP);
    struct bytes input = buf_bytes(&out);
    struct raft_message m;
    assert_int_equal(peer_decode(&d, &input, &m), 1);
    assert_int_equal(m.entry_count, 2500);
    assert_int_equal(m.entries[2499].index, 77);
    raft_message_deinit(&m, &os_heap);
    peer_decoder_deinit(&d);
    buf_deinit(&out);
}

static void decode_with_failures(struct test_heap *h, void *arg)
{
    int rc = decode_appends(&h->alloc, BYTES(APPENDS APPENDS_END), 3);
    assert_int_equal(rc, h->failure_count > 0 ? E_NOMEM : 3);
}

static void a_failed_allocation_leaks_nothing(void **state)
{
    assert_true(test_heap_every_failure(decode_with_failures, NULL) > 4);
}

static void malformed_and_oversized_items_are_errors(void **state)
{
    assert_int_equal(decode_appends(&os_heap, BYTES("\3"), 9), E_PROTO);
    assert_int_equal(decode_appends(&os_heap, BYTES("\2" BE64("\1") "\x08"), 9), E_PROTO);
    assert_int_equal(decode_appends(&os_heap, BYTES("\2\0\0\0\0\x20\0\0\1"), 9), E_TOOBIG);
    assert_int_equal(decode_appends(&os_heap, BYTES("\1\xff\0\0\0\0\0\0\0"), 9), E_TOOBIG);
    assert_int_equal(decode_appends(&os_heap, BYTES("\1" BE64("\1") "\xff\0\0\0\0\0\0\0"), 9),
                     E_TOOBIG);
}

static void link_heartbeats_of_both_versions_are_skipped(void **state)
{
    struct bytes input = BYTES(BE64("\2") "\x08\x08" BE64(
        "\x14") "\x08\x08\x10\0\x18\0\x20\0\x28\0\x30\0\x40\0\x50\0\x58\0\x68\0");
    assert_memory_equal(peer_link_heartbeat(PEER_STREAM_MESSAGE).data, input.data, 10);
    struct peer_decoder d;
    struct raft_message m;
    peer_decoder_init(&d, &os_heap, PEER_STREAM_MESSAGE);
    assert_int_equal(peer_decode(&d, &input, &m), 0);
    assert_int_equal(d.state, PEER_AT_SIZE);
    peer_decoder_deinit(&d);
}

static void a_link_heartbeat_frees_the_buffer_of_split_messages(void **state)
{
    for (enum peer_stream kind = 0; kind < 2; kind++) {
        struct buf out;
        struct peer_decoder d;
        struct raft_message m;
        buf_init(&out, &os_heap, 1024);
        encode_append(&(struct peer_encoder){.kind = kind}, 7, 1, &out);
        peer_decoder_init(&d, &os_heap, kind);
        struct bytes input = bytes_of(out.data, out.len - 1);
        assert_int_equal(peer_decode(&d, &input, &m), 0);
        input = bytes_of(out.data + out.len - 1, 1);
        assert_int_equal(peer_decode(&d, &input, &m), 1);
        raft_message_deinit(&m, &os_heap);
        assert_true(d.partial.cap > 0);
        input = peer_link_heartbeat(kind);
        assert_int_equal(peer_decode(&d, &input, &m), 0);
        assert_int_equal(d.partial.cap, 0);
        peer_decoder_deinit(&d);
        buf_deinit(&out);
    }
}

static void every_field_of_a_snapshot_message_survives(void **state)
{
    struct raft_snapshot s = {
        .meta = {9, 4, {.voters = {1, 2}, .voter_count = 2, .learners = {3}, .learner_count = 1}},
        .data = rcbuf_copy(&os_heap, BYTES("{}"))};
    const struct raft_message sent = {RAFT_MSG_SNAP, 2, 1,    3,    4, 5, 6, 7, 8,
                                      true,          2, "ab", NULL, 0, &s};
    struct buf out;
    buf_init(&out, &os_heap, 1024);
    assert_int_equal(peer_snap_frame_put(&sent, &out), 0);
    assert_int_equal(out.data[7], out.len - 8);
    struct raft_message m;
    assert_int_equal(peer_message_decode(bytes_of(out.data + 8, out.len - 8), &os_heap, &m), 0);
    assert_true(m.type == RAFT_MSG_SNAP && m.to == 2 && m.from == 1 && m.term == 3);
    assert_true(m.log_term == 4 && m.index == 5 && m.commit == 6 && m.reject_hint == 7);
    assert_true(m.vote == 8 && m.reject && m.context_len == 2 && m.context[1] == 'b');
    assert_true(m.snapshot->meta.index == 9 && m.snapshot->meta.term == 4);
    assert_true(raft_conf_state_eq(&m.snapshot->meta.conf, &s.meta.conf));
    assert_true(bytes_eq(rcbuf_bytes(m.snapshot->data), BYTES("{}")));
    raft_message_deinit(&m, &os_heap);
    rcbuf_unref(s.data);
    buf_deinit(&out);
}

static void the_members_of_a_snapshot_may_come_in_any_order(void **state)
{
    const struct raft_conf_state sorted = {
        .voters = {1, 2, 7}, .voter_count = 3, .learners = {3, 4}, .learner_count = 2};
    struct raft_snapshot s = {
        .meta.conf = {
            .voters = {7, 1, 2}, .voter_count = 3, .learners = {4, 3}, .learner_count = 2}};
    const struct raft_message sent = {.type = RAFT_MSG_SNAP, .to = 2, .from = 1, .snapshot = &s};
    struct raft_message m;
    struct buf out;
    buf_init(&out, &os_heap, 1024);
    assert_int_equal(peer_snap_frame_put(&sent, &out), 0);
    assert_int_equal(peer_message_decode(bytes_of(out.data + 8, out.len - 8), &os_heap, &m), 0);
    assert_true(raft_conf_state_eq(&m.snapshot->meta.conf, &sorted));
    raft_message_deinit(&m, &os_heap);
    buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(appends_that_continue_use_the_short_form),
        cmocka_unit_test(appends_are_decoded_alike_however_they_are_split),
        cmocka_unit_test(a_message_may_have_thousands_of_entries),
        cmocka_unit_test(a_failed_allocation_leaks_nothing),
        cmocka_unit_test(malformed_and_oversized_items_are_errors),
        cmocka_unit_test(link_heartbeats_of_both_versions_are_skipped),
        cmocka_unit_test(a_link_heartbeat_frees_the_buffer_of_split_messages),
        cmocka_unit_test(every_field_of_a_snapshot_message_survives),
        cmocka_unit_test(the_members_of_a_snapshot_may_come_in_any_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
