/* Raft messages between two transports over loopback. */
#include "member.h"
#include "os/thread.h"
#include "peer/codec.h"

/* Sends one message, with one entry if `data` is not NULL. */
static void send_one(struct member *from, raft_id to, enum raft_message_type type, raft_index index,
                     struct rcbuf *data)
{
    struct raft_message m = {
        .type = type, .to = to, .from = from->id, .term = 1, .log_term = 1, .index = index};
    if (data != NULL) {
        const struct raft_entry e = {.term = 1, .index = index + 1, .data = data};
        assert_int_equal(raft_entries_copy(&os_heap, &e, 1, &m.entries), 0);
        m.entry_count = 1;
    }
    peer_send(from->t, &m, 1);
    assert_null(m.entries);
}

static struct rcbuf *filled(size_t len)
{
    struct rcbuf *b = rcbuf_new(&os_heap, len);
    memset(b->data, 'x', len);
    return b;
}

static void appends_of_all_sizes_arrive_in_order(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    size_t bytes = 0;
    for (raft_index i = 0; i < 2000; i++) {
        struct rcbuf *data = filled(i % 500 == 7 ? 1500000 : 1 + i);
        send_one(&p->a, 2, RAFT_MSG_APP, i, data);
        bytes += data->len;
        rcbuf_unref(data);
    }
    EVENTUALLY(p->b.messages == 2000);
    assert_int_equal(p->b.entry_bytes, bytes);
    assert_int_equal(p->b.disorders, 0);
    assert_int_equal(p->a.unreachable, 0);
    assert_true(peer_active_since_ns(p->b.t, 1) > 0);
    assert_true(member_has_metric(&p->b, "etcd_network_active_peers{Local=\"2\",Remote=\"1\"} 1"));
    assert_true(member_has_metric(&p->a, "etcd_network_peer_sent_bytes_total{To=\"2\"}"));
}

static void an_unknown_sender_becomes_a_remote_and_is_reached_by_pipeline(void **state)
{
    struct pair *p = *state;
    assert_int_equal(peer_set_remote(p->a.t, 2, (const char *[]){p->b.url}, 1), 0);
    send_one(&p->a, 2, RAFT_MSG_HEARTBEAT, 1, NULL);
    EVENTUALLY(p->b.messages == 1);
    send_one(&p->b, 1, RAFT_MSG_HEARTBEAT_RESP, 1, NULL);
    EVENTUALLY(p->a.messages == 1);
    assert_int_equal(p->a.streams_written + p->b.streams_written, 0);
}

static void a_marked_proposal_reaches_only_the_process_that_has_promised(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    assert_true(p->a.promised);
    send_one(&p->a, 2, RAFT_MSG_PROP, 1, NULL);
    EVENTUALLY(p->b.messages == 1);
    peer_transport_free(p->b.t);
    member_start_as(&p->b, 2, 0, false);
    EVENTUALLY(!p->a.promised);
    member_knows(&p->a, &p->b);
    send_one(&p->a, 2, RAFT_MSG_PROP, 2, NULL); /* there is only the pipeline */
    member_knows(&p->b, &p->a);
    EVENTUALLY(p->a.streams_written == 4);
    send_one(&p->a, 2, RAFT_MSG_PROP, 3, NULL);
    send_one(&p->a, 2, RAFT_MSG_VOTE, 4, NULL);
    EVENTUALLY(p->b.last_index == 4 && p->b.messages > 0);
    assert_int_equal(p->b.messages, 1);
    assert_false(p->a.promised);
}

static void a_marked_response_takes_the_stream_of_entries(void **state)
{
    struct pair *p = *state;
    struct rcbuf *data = filled(8000000);
    pair_connect(p);
    send_one(&p->a, 2, RAFT_MSG_APP, 1, data);
    send_one(&p->a, 2, RAFT_MSG_HEARTBEAT_RESP, 2, NULL);
    send_one(&p->a, 2, RAFT_MSG_APP, 2, NULL);
    rcbuf_unref(data);
    EVENTUALLY(p->b.messages == 3);
    assert_int_equal(p->b.disorders, 0);
    assert_int_equal(p->b.appends, 2);
}

static void local_message_types_are_dropped(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    send_one(&p->a, 2, RAFT_MSG_HUP, 1, NULL);
    send_one(&p->a, 2, RAFT_MSG_VOTE, 2, NULL);
    EVENTUALLY(p->b.last_index == 2 && p->b.messages > 0);
    assert_int_equal(p->b.messages, 1);
}

static void a_stop_delivers_what_was_queued_and_is_seen_as_a_refusal(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    send_one(&p->a, 2, RAFT_MSG_TIMEOUT_NOW, 1, NULL);
    EVENTUALLY(p->b.messages == 1);
    send_one(&p->a, 2, RAFT_MSG_APP_RESP, 2, NULL);
    peer_transport_stop(p->a.t);
    EVENTUALLY(p->b.messages == 2 && p->b.refused == 1);
    EVENTUALLY(peer_active_since_ns(p->b.t, 1) == 0 && p->b.unreachable > 0);
    assert_true(member_has_metric(&p->b, "disconnected_peers_total{Local=\"2\",Remote=\"1\"}"));
}

static void a_dead_url_is_skipped_and_is_not_a_death(void **state)
{
    struct pair *p = *state;
    const char *urls[] = {"unix:///dev/null/none", "not a URL", p->b.url};
    assert_int_equal(peer_set(p->a.t, 2, urls, 3), 0);
    member_knows(&p->b, &p->a);
    EVENTUALLY(p->b.streams_written == 2);
    assert_int_equal(p->a.refused, 0);
    char url[sizeof p->b.url];
    send_one(&p->b, 1, RAFT_MSG_HEARTBEAT, 1, NULL);
    EVENTUALLY(p->a.messages == 1);
    assert_true(peer_url_of(p->a.t, 2, url, sizeof url));
    assert_string_equal(url, p->b.url);
}

static void posts_that_fail_together_skip_one_url(void **state)
{
    struct pair *p = *state;
    const char *urls[] = {"unix:///dev/null/none", p->b.url};
    char url[sizeof p->b.url];
    assert_int_equal(peer_set_remote(p->a.t, 2, urls, 2), 0);
    struct raft_message two[2] = {{.type = RAFT_MSG_HEARTBEAT, .from = 1, .to = 2},
                                  {.type = RAFT_MSG_HEARTBEAT, .from = 1, .to = 2}};
    peer_send(p->a.t, two, 2);
    EVENTUALLY(member_has_metric(&p->a, "etcd_network_peer_sent_failures_total{To=\"2\"} 2"));
    assert_true(peer_url_of(p->a.t, 2, url, sizeof url));
    assert_string_equal(url, p->b.url);
}

static void a_removed_member_gets_its_last_messages_and_learns_of_its_removal(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    send_one(&p->a, 2, RAFT_MSG_HEARTBEAT, 1, NULL);
    assert_int_equal(peer_remove(p->a.t, 2), 0);
    member_knows(&p->a, &p->b); /* has no effect any more */
    EVENTUALLY(p->b.removed == 1 && p->b.messages == 1);
    assert_int_equal(p->a.removed, 0);
}

static void a_removed_member_learns_it_from_the_pipeline_too(void **state)
{
    struct pair *p = *state;
    assert_int_equal(peer_remove(p->a.t, 2), 0);
    assert_int_equal(peer_set_remote(p->b.t, 1, (const char *[]){p->a.url}, 1), 0);
    while (p->b.removed == 0) {
        size_t before = p->a.messages;
        send_one(&p->b, 1, RAFT_MSG_VOTE, 1, NULL);
        EVENTUALLY(p->b.removed == 1 || p->a.messages > before);
    }
    EVENTUALLY(p->b.unreachable == 1);
}

static void a_receiver_that_keeps_its_batches_bounds_both_sides(void **state)
{
    struct pair *p = *state;
    pair_connect(p);
    p->b.hoards = true;
    struct rcbuf *data = filled(1 << 20);
    for (raft_index i = 0; i < 400; i++) {
        send_one(&p->a, 2, RAFT_MSG_APP, i, data);
        if (i < 64) EVENTUALLY(p->b.messages > i);
    }
    rcbuf_unref(data);
    EVENTUALLY(p->a.unreachable > 0);
    send_one(&p->a, 2, RAFT_MSG_HEARTBEAT, 1000, NULL);
    EVENTUALLY(p->b.last_index == 1000);
    peer_transport_stop(p->b.t);
    assert_in_range(p->b.entry_bytes, 64 << 20, 66 << 20);
    for (struct list *at; (at = list_pop_front(&p->b.hoard)) != NULL;) {
        peer_batch_release(p->b.t, LIST_OBJECT(at, struct peer_batch, link));
    }
}

/* Each is sent while the peer thread waits, so the sender itself meets the full socket. */
static void small_messages_that_fill_the_socket_arrive_in_order(void **state)
{
    enum { HOARDED = 64, SMALL = 300, SMALL_BYTES = 60000 };
    struct pair *p = *state;
    pair_connect(p);
    p->b.hoards = true;
    struct rcbuf *large = filled(1 << 20);
    struct rcbuf *small = filled(SMALL_BYTES);
    for (raft_index i = 0; i < HOARDED + SMALL; i++) {
        send_one(&p->a, 2, RAFT_MSG_APP, i, i < HOARDED ? large : small);
        if (i < HOARDED) EVENTUALLY(p->b.messages > i);
        thread_pause(200000);
    }
    rcbuf_unref(large);
    rcbuf_unref(small);
    mutex_lock(&p->b.hoard_lock);
    p->b.hoards = false;
    for (struct list *at; (at = list_pop_front(&p->b.hoard)) != NULL;)
        peer_batch_release(p->b.t, LIST_OBJECT(at, struct peer_batch, link));
    mutex_unlock(&p->b.hoard_lock);
    EVENTUALLY(p->b.messages == HOARDED + SMALL);
    assert_int_equal(p->b.disorders, 0);
    assert_int_equal(p->a.unreachable, 0);
}

static void a_silent_stream_is_dropped_and_dialled_again(void **state)
{
    struct pair *p = *state;
    peer_transport_free(p->b.t);
    member_start(&p->b, 2, 50); /* member 1 sends its link heartbeats far less often */
    member_knows(&p->a, &p->b);
    member_knows(&p->b, &p->a);
    EVENTUALLY(p->a.streams_written >= 4);
    assert_int_equal(p->b.refused, 0);
    EVENTUALLY(member_has_metric(&p->a, "received_bytes_total{From=\"2\"}"));
}

/* Returns the next connection that asks for the stream of messages, and closes the others. */
static int accept_stream(int listener)
{
    for (;;) {
        char head[1024] = "";
        size_t len = 0;
        int fd = -1;
        EVENTUALLY(sock_accept(listener, &fd, &(struct sock_addr){0}) == 0);
        EVENTUALLY(sock_read(fd, head, sizeof head - 1, &len) != E_AGAIN);
        if (strstr(head, "GET /raft/stream/message/") != NULL) return fd;
        sock_close(fd);
    }
}

static void write_whole(int fd, struct bytes data)
{
    size_t len = 0;
    assert_int_equal(sock_write(fd, data, &len), 0);
    assert_int_equal(len, data.len);
}

/* Writes a heartbeat and a request for a read at once. */
static void write_two_messages(int fd)
{
    const struct raft_message two[] = {{.type = RAFT_MSG_HEARTBEAT, .from = 1, .to = 2},
                                       {.type = RAFT_MSG_READ_INDEX, .from = 1, .to = 2}};
    struct peer_encoder encoder = {.kind = PEER_STREAM_MESSAGE};
    struct buf frame;
    buf_init(&frame, &os_heap, 1024);
    const struct peer_sink sink = peer_sink_of_buf(&frame);
    for (const struct raft_message *m = two; m < two + 2; m++) {
        assert_int_equal(buf_reserve(&frame, peer_encoded_size(&encoder, m)), 0);
        peer_encode(&encoder, m, &sink);
    }
    write_whole(fd, buf_bytes(&frame));
    buf_deinit(&frame);
}

/* The test is member 1. */
static void a_silent_stream_is_read_until_its_successor_is_up(void **state)
{
    const struct bytes ok = bytes_str("HTTP/1.1 200 OK\r\n\r\n");
    struct pair *p = *state;
    struct member paused = {.id = 1, .url = "http://"};
    int listener = -1;
    uint8_t byte = 0;
    assert_int_equal(sock_listen_tcp("127.0.0.1:0", &(struct sock_listen_opts){0}, &listener, NULL),
                     0);
    sock_local_text(listener, paused.url + strlen(paused.url));
    peer_transport_free(p->b.t);
    member_start(&p->b, 2, 50);
    member_knows(&p->b, &paused);
    const int former = accept_stream(listener);
    write_whole(former, ok);
    const int successor = accept_stream(listener);
    write_two_messages(former);
    EVENTUALLY(p->b.messages > 0);
    assert_int_equal(p->b.messages, 1); /* the heartbeat is old */
    write_whole(successor, ok);
    EVENTUALLY(sock_peek(former, &byte) != E_AGAIN);
    write_two_messages(successor);
    EVENTUALLY(p->b.messages >= 2); /* it may have been silent too by now */
    sock_close(former);
    sock_close(successor);
    sock_close(listener);
}

/* The second URL never responds, and a dial there would outlast the test. */
static void a_restarted_peer_is_sought_at_the_url_that_has_worked(void **state)
{
    struct pair *p = *state;
    char silent[sizeof p->b.url] = "http://";
    char url[sizeof p->b.url];
    const char *urls[] = {p->b.url, silent};
    int listener = -1;
    assert_int_equal(sock_listen_tcp("127.0.0.1:0", &(struct sock_listen_opts){0}, &listener, NULL),
                     0);
    sock_local_text(listener, silent + strlen(silent));
    member_knows(&p->b, &p->a); /* or it would refuse the first dial, before any URL has worked */
    EVENTUALLY(peer_url_of(p->b.t, 1, url, sizeof url));
    assert_int_equal(peer_set(p->a.t, 2, urls, 2), 0);
    EVENTUALLY(p->b.streams_written == 2 && peer_active_since_ns(p->a.t, 2) != 0);
    send_one(&p->b, 1, RAFT_MSG_HEARTBEAT, 1, NULL);
    EVENTUALLY(p->a.messages == 1);
    peer_transport_free(p->b.t);
    const int dial = accept_stream(listener);
    peer_url_failed(p->a.t, 2, p->b.url);
    member_start(&p->b, 2, 0);
    assert_int_equal(peer_set(p->a.t, 2, urls, 2), 0);
    member_knows(&p->b, &p->a);
    EVENTUALLY(p->b.streams_written == 2);
    EVENTUALLY(peer_url_of(p->a.t, 2, url, sizeof url) && strcmp(url, p->b.url) == 0);
    sock_close(dial);
    sock_close(listener);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        PAIR_CASE(appends_of_all_sizes_arrive_in_order),
        PAIR_CASE(an_unknown_sender_becomes_a_remote_and_is_reached_by_pipeline),
        PAIR_CASE(a_marked_response_takes_the_stream_of_entries),
        PAIR_CASE(a_marked_proposal_reaches_only_the_process_that_has_promised),
        PAIR_CASE(local_message_types_are_dropped),
        PAIR_CASE(a_stop_delivers_what_was_queued_and_is_seen_as_a_refusal),
        PAIR_CASE(a_dead_url_is_skipped_and_is_not_a_death),
        PAIR_CASE(a_restarted_peer_is_sought_at_the_url_that_has_worked),
        PAIR_CASE(posts_that_fail_together_skip_one_url),
        PAIR_CASE(a_removed_member_gets_its_last_messages_and_learns_of_its_removal),
        PAIR_CASE(a_removed_member_learns_it_from_the_pipeline_too),
        PAIR_CASE(a_receiver_that_keeps_its_batches_bounds_both_sides),
        PAIR_CASE(small_messages_that_fill_the_socket_arrive_in_order),
        PAIR_CASE(a_silent_stream_is_dropped_and_dialled_again),
        PAIR_CASE(a_silent_stream_is_read_until_its_successor_is_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
