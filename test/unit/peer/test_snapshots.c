/* Snapshot transfers between two transports. The test's thread reads; another one writes. */
#include "member.h"
#include "os/thread.h"

#define ENDLESS SIZE_MAX

struct sender {
    struct thread thread;
    struct peer_snapshot_out *out;
    size_t bytes;
    int source_rc; /* how the source ends */
    int write_rc;
    atomic_uint done_count;
    int done_rc;
};

static uint8_t byte_at(size_t offset)
{
    return (uint8_t)(offset % 251);
}

static void on_done(void *arg, raft_id to, int rc)
{
    struct sender *s = arg;
    s->done_rc = rc;
    s->done_count++;
}

static void write_file(void *arg)
{
    struct sender *s = arg;
    uint8_t block[251 * 100];
    for (size_t i = 0; i < sizeof block; i++) {
        block[i] = byte_at(i);
    }
    for (size_t at = 0; at < s->bytes && s->write_rc == 0; at += sizeof block) {
        size_t n = s->bytes - at < sizeof block ? s->bytes - at : sizeof block;
        s->write_rc = peer_snapshot_write(s->out, bytes_of(block, n));
    }
    peer_snapshot_out_finish(s->out, s->source_rc);
}

static void sender_start(struct sender *s, struct member *from, raft_id to)
{
    struct raft_snapshot snapshot = {.meta = {.index = 42, .term = 3}};
    const struct raft_message m = {
        .type = RAFT_MSG_SNAP, .from = from->id, .to = to, .term = 3, .snapshot = &snapshot};
    assert_int_equal(peer_snapshot_send(from->t, &m, PEER_SNAPSHOT_PATH, &s->out, on_done, s), 0);
    assert_int_equal(thread_start(&s->thread, "sender", write_file, s, NULL), 0);
}

static int sender_result(struct sender *s)
{
    thread_join(&s->thread);
    EVENTUALLY(s->done_count == 1);
    return s->done_rc;
}

/* Returns the size of the file, or the error that ended it. */
static int read_file(struct member *m)
{
    EVENTUALLY(m->snapshot != NULL);
    assert_int_equal(peer_snapshot_message(m->snapshot)->snapshot->meta.index, 42);
    size_t at = 0;
    struct bytes piece;
    int rc;
    while ((rc = peer_snapshot_read(m->snapshot, &piece)) == 0 && piece.len > 0) {
        assert_true(piece.len <= 2 * (size_t)PEER_SNAPSHOT_WINDOW_BYTES);
        for (size_t i = 0; i < piece.len; i++) {
            if (piece.data[i] != byte_at(at++)) fail_msg("wrong byte at offset %zu", at - 1);
        }
    }
    return rc < 0 ? rc : (int)at;
}

static void a_large_file_arrives_whole_in_bounded_pieces(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    struct sender s = {.bytes = 20 << 20};
    sender_start(&s, &p->a, 2);
    assert_int_equal(read_file(&p->b), s.bytes);
    assert_int_equal(s.done_count, 0);
    peer_snapshot_in_finish(p->b.snapshot, 204, NULL);
    assert_int_equal(sender_result(&s), 0);
    assert_true(member_has_metric(&p->a, "etcd_network_snapshot_send_success{To=\"2\"} 1"));
    assert_true(member_has_metric(&p->b, "snapshot_receive_inflights_total{From=\"1\"} 0"));
    assert_true(member_has_metric(&p->b, "duration_seconds_bucket{From=\"1\",le=\"+Inf\"} 1"));
}

static void an_early_refusal_unblocks_the_writer(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    struct sender s = {.bytes = ENDLESS};
    sender_start(&s, &p->a, 2);
    EVENTUALLY(p->b.snapshot != NULL);
    peer_snapshot_in_finish(p->b.snapshot, 500, "failed to save KV snapshot (disk full)");
    assert_int_equal(sender_result(&s), E_PROTO);
    assert_int_equal(s.write_rc, E_CLOSED);
    assert_true(member_has_metric(&p->a, "etcd_network_snapshot_send_failures{To=\"2\"} 1"));
}

static void a_success_before_the_end_of_the_file_is_a_failure(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    struct sender s = {.bytes = ENDLESS};
    sender_start(&s, &p->a, 2);
    EVENTUALLY(p->b.snapshot != NULL);
    peer_snapshot_in_finish(p->b.snapshot, 204, NULL);
    assert_int_equal(sender_result(&s), E_PROTO);
}

static void one_transfer_too_many_is_refused_and_the_others_go_on(void **state)
{
    struct pair *p = *state;
    struct sender senders[PEER_SNAPSHOTS_IN_MAX] = {0};
    struct peer_snapshot_in *received[PEER_SNAPSHOTS_IN_MAX];
    pair_connect(p);
    for (size_t i = 0; i < PEER_SNAPSHOTS_IN_MAX; i++) {
        sender_start(&senders[i], &p->a, 2);
        assert_int_equal(read_file(&p->b), 0);
        received[i] = atomic_exchange(&p->b.snapshot, NULL);
    }
    struct sender refused = {.bytes = ENDLESS};
    sender_start(&refused, &p->a, 2);
    assert_int_equal(sender_result(&refused), E_PROTO);
    for (size_t i = 0; i < PEER_SNAPSHOTS_IN_MAX; i++) {
        peer_snapshot_in_finish(received[i], 204, NULL);
        assert_int_equal(sender_result(&senders[i]), 0);
    }
}

static void a_failed_source_never_looks_like_a_complete_file(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    struct sender s = {.bytes = 4 << 20, .source_rc = E_IO};
    sender_start(&s, &p->a, 2);
    assert_int_equal(read_file(&p->b), E_CLOSED);
    peer_snapshot_in_finish(p->b.snapshot, 500, "aborted");
    assert_int_equal(sender_result(&s), E_INTR);
}

static void a_cancel_unblocks_the_writer_and_ends_the_receiver(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    struct sender s = {.bytes = ENDLESS};
    sender_start(&s, &p->a, 2);
    EVENTUALLY(p->b.snapshot != NULL);
    assert_int_equal(peer_snapshot_cancel(p->a.t, 2, "given up"), 0);
    assert_int_equal(sender_result(&s), E_CLOSED);
    assert_int_equal(read_file(&p->b), E_CLOSED);
    peer_snapshot_in_finish(p->b.snapshot, 500, "aborted");
}

static void an_abort_fails_the_reader(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    struct sender s = {.bytes = ENDLESS};
    sender_start(&s, &p->a, 2);
    EVENTUALLY(p->b.snapshot != NULL);
    peer_snapshot_in_abort(p->b.snapshot);
    assert_int_equal(read_file(&p->b), E_CLOSED);
    peer_snapshot_in_finish(p->b.snapshot, 500, "aborted");
    assert_int_equal(sender_result(&s), E_PROTO);
}

/* The file is larger than what can be under way before its reader begins. */
static void a_refusal_at_the_end_of_the_body_ends_the_transfer(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    struct sender s = {.bytes = 20 << 20};
    sender_start(&s, &p->a, 2);
    EVENTUALLY(p->b.snapshot != NULL);
    p->b.estranged = true;
    struct bytes piece = BYTES_EMPTY;
    for (size_t at = 0; at < s.bytes && peer_snapshot_read(p->b.snapshot, &piece) == 0;)
        at += piece.len;
    assert_true(sender_result(&s) < 0);
    assert_true(member_has_metric(&p->b, "snapshot_receive_inflights_total{From=\"1\"} 0"));
    assert_int_equal(peer_snapshot_read(p->b.snapshot, &piece), E_CLOSED);
    peer_snapshot_in_finish(p->b.snapshot, 500, "aborted");
}

static void stop_in_the_middle(struct pair *p, struct member *stopped)
{
    pair_connect(p);
    struct sender s = {.bytes = ENDLESS};
    sender_start(&s, &p->a, 2);
    EVENTUALLY(p->b.snapshot != NULL);
    peer_transport_stop(stopped->t);
    assert_int_equal(read_file(&p->b), E_CLOSED);
    peer_snapshot_in_finish(p->b.snapshot, 500, "aborted");
    assert_true(sender_result(&s) < 0);
}

static void a_stop_of_the_sender_ends_both_sides(void **state)
{
    struct pair *p = *state;
    stop_in_the_middle(p, &p->a);
}

static void a_stop_of_the_receiver_ends_both_sides(void **state)
{
    struct pair *p = *state;
    stop_in_the_middle(p, &p->b);
}

static void a_snapshot_for_an_unknown_member_completes_with_an_error(void **state)
{
    struct pair *p = *state;
    struct sender s = {.bytes = ENDLESS};
    sender_start(&s, &p->a, 9);
    assert_int_equal(sender_result(&s), E_NOTFOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        PAIR_CASE(a_large_file_arrives_whole_in_bounded_pieces),
        PAIR_CASE(an_early_refusal_unblocks_the_writer),
        PAIR_CASE(a_success_before_the_end_of_the_file_is_a_failure),
        PAIR_CASE(one_transfer_too_many_is_refused_and_the_others_go_on),
        PAIR_CASE(a_failed_source_never_looks_like_a_complete_file),
        PAIR_CASE(a_cancel_unblocks_the_writer_and_ends_the_receiver),
        PAIR_CASE(an_abort_fails_the_reader),
        PAIR_CASE(a_refusal_at_the_end_of_the_body_ends_the_transfer),
        PAIR_CASE(a_stop_of_the_sender_ends_both_sides),
        PAIR_CASE(a_stop_of_the_receiver_ends_both_sides),
        PAIR_CASE(a_snapshot_for_an_unknown_member_completes_with_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
