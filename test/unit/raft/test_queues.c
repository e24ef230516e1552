/* Raft's queues keep their order while they grow and slide: obligations, reads, appends under way,
 * and the log. */
#include "base/limits.h"
#include "raft/raft_int.h"
#include "scene.h"

static uint64_t draw(struct prng *p, uint64_t most)
{
    return prng_below(p, most + 1);
}

/* Member 2 sends a heartbeat, the answer to a read and a committed entry, all of this number. */
static void give_three(raft_index number)
{
    const struct raft_message all[] = {
        {RAFT_MSG_HEARTBEAT, .to = 1, .from = 2, .term = 2, .context_len = 1,
         .context = {(uint8_t)number}},
        {RAFT_MSG_READ_INDEX_RESP, .to = 1, .from = 2, .term = 2, .index = number,
         .entries = entry(2, number + 3), .entry_count = 1},
        {RAFT_MSG_APP, .to = 1, .from = 2, .term = 2, .log_term = 2, .index = number + 2,
         .commit = number + 3, .entries = entry(2, number + 3), .entry_count = 1}};
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(raft_step(r, &all[i]), 0);
}

/* Takes an obligation of that kind and of that number of give_three(). Then inputs may come. */
static void expect(enum raft_obligation_kind kind, raft_index number, struct prng *p,
                   raft_index *given)
{
    struct raft_obligation o;
    assert_int_equal(raft_take(r, &o), 1);
    assert_int_equal(o.kind, kind);
    if (kind == RAFT_SEND) assert_int_equal(o.u.message.context[0], (uint8_t)number);
    if (kind == RAFT_READ_OK) assert_int_equal(o.u.read.index, number);
    raft_obligation_deinit(&o, &heap.alloc);
    for (uint64_t count = draw(p, 3) == 0 ? draw(p, 3) : 0; count > 0; count--)
        give_three((*given)++);
}

static void test_messages_and_reads_that_arise_during_a_batch_wait_for_the_next(void **state)
{
    struct prng p;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        prng_init(&p, seed);
        begin("", (struct raft_opts){.apply_unstable = true});
        for (raft_index given = 0, done = 0; given < 100;) {
            give_three(given++);
            const raft_index count = given;
            for (raft_index i = done; i < count; i++)
                expect(RAFT_SEND, i, &p, &given);
            expect(RAFT_PERSIST, 0, &p, &given);
            expect(RAFT_APPLY, 0, &p, &given);
            for (; done < count; done++)
                expect(RAFT_READ_OK, done, &p, &given);
            assert_int_equal(raft_take(r, &(struct raft_obligation){0}), 0);
        }
    }
}

/* Drops all obligations, and returns how many are of that kind. */
static size_t drop_work(enum raft_obligation_kind kind)
{
    size_t count = 0;
    for (struct raft_obligation o; raft_take(r, &o) > 0;) {
        count += o.kind == kind;
        raft_obligation_deinit(&o, &heap.alloc);
    }
    return count;
}

static void test_a_leader_keeps_a_bounded_number_of_reads(void **state)
{
    const struct raft_conf_state two = {{1, 2}, .voter_count = 2};
    for (int committed = 0; committed < 2; committed++) {
        begin("", (struct raft_opts){0});
        assert_int_equal(raft_replace_conf(r, &two, &em), 0);
        DO(raft_campaign(r));
        MSG(VOTE_RESP, .from = 2, .term = 3);
        if (committed) MSG(APP_RESP, .from = 2, .term = 3, .index = 3);
        for (int i = 0; i < RAFT_READS_MAX; i++) {
            assert_int_equal(raft_read_index(r, blob), 0);
            if (i % 64 == 0) assert_int_equal(drop_work(RAFT_READ_OK), 0);
        }
        assert_int_equal(raft_read_index(r, blob), E_AGAIN);
    }
    MSG(HEARTBEAT_RESP, .from = 2, .term = 3, .context_len = 8, .context = {1});
    assert_int_equal(raft_read_index(r, blob), 0);
    assert_int_equal(raft_read_index(r, blob), E_AGAIN);
}

static void test_a_read_that_is_taken_makes_room_for_one(void **state)
{
    const struct raft_message answer = {
        RAFT_MSG_READ_INDEX_RESP, .to = 1,         .from = 2, .term = 2,
        .entries = entry(0, 0),   .entry_count = 1};
    struct raft_obligation o;
    for (int i = 0; i < RAFT_READS_MAX; i++)
        assert_int_equal(raft_step(r, &answer), 0);
    assert_int_equal(raft_take(r, &o), 1);
    raft_obligation_deinit(&o, &heap.alloc);
    const size_t before = heap.allocation_count;
    assert_int_equal(raft_step(r, &answer), 0);
    assert_int_equal(raft_step(r, &answer), E_AGAIN);
    assert_int_equal(heap.allocation_count, before);
}

static void test_a_heartbeat_is_answered_or_refused_for_lack_of_memory(void **state)
{
    const struct raft_message beat = {RAFT_MSG_HEARTBEAT, .to = 1, .from = 2, .term = 2};
    size_t taken = 0;
    heap.fail_at = heap.allocation_count + 1;
    while (taken < 99 && raft_step(r, &beat) == 0)
        taken++;
    assert_in_range(taken, 1, 98);
    assert_int_equal(drop_work(RAFT_SEND), taken);
}

static void test_room_for_messages_is_allocated_only_if_the_front_has_too_little(void **state)
{
    for (size_t head = 0; head < 3; head++) {
        for (size_t more = 1; more < 20; more++) {
            struct raft__messages q = {0};
            assert_int_equal(raft__messages_reserve(&heap.alloc, &q, 8), 0);
            const size_t cap = q.cap;
            q.head = head;
            q.n = cap - 1;
            assert_int_equal(raft__messages_reserve(&heap.alloc, &q, more), 0);
            assert_true(q.cap - q.n >= more);
            assert_int_equal(q.cap == cap, more <= head + 1);
            alloc_free(&heap.alloc, q.v, q.cap * sizeof *q.v);
        }
    }
}

static void test_freed_messages_give_back_their_entries(void **state)
{
    struct raft_message *m = alloc_zero(&heap.alloc, sizeof *m);
    m->entry_count = 1;
    assert_int_equal(raft_entries_copy(&heap.alloc, entry(1, 1), 1, &m->entries), 0);
    raft_messages_free(&heap.alloc, m, 1);
    assert_int_equal(blob->refs, 1);
}

static void test_a_window_stays_in_order_while_it_grows(void **state)
{
    lead("", (struct raft_opts){.inflight_count_max = 40});
    struct raft_progress_status seen;
    for (raft_index last = 4, acked = 3; acked < 40; last++) {
        assert_int_equal(put("a"), 0);
        if (last % 3 == 0 || last > 40) {
            assert_int_equal(step(&(struct raft_message){RAFT_MSG_APP_RESP, .to = 1, .from = 2,
                                                         .term = 3, .index = ++acked}),
                             0);
        }
        assert_int_equal(raft_progress(r, 2, &seen), 0);
        assert_int_equal(seen.inflight_count, last - acked);
    }
}

/* One response lets 40 appends go, which is more than raft has reserved room for. */
static void test_appends_for_which_there_is_no_memory_are_lost(void **state)
{
    const struct raft_message ack = {RAFT_MSG_APP_RESP, .to = 1, .from = 3, .term = 3, .index = 3};
    const struct raft_entry entries[40] = {0};
    for (size_t nth = 1, sent = 0; sent < 40; nth++) {
        log_lines_init(&said);
        lead("", (struct raft_opts){.inflight_count_max = 40, .message_bytes_max = 1});
        raft_report_unreachable(r, 2);
        for (size_t i = 0; i < 40; i++)
            finish(raft_propose(r, &entries[i], 1));
        heap.fail_at = heap.allocation_count + nth;
        heap.fail_on = true;
        assert_int_equal(raft_step(r, &ack), 0);
        heap.fail_at = 0;
        heap.fail_on = false;
        sent = drop_work(RAFT_SEND);
        assert_in_range(sent, 0, nth - 1);
    }
}

static void test_the_log_keeps_its_entries_while_it_grows_and_slides(void **state)
{
    struct prng p;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct raft__log l = {.alloc = &heap.alloc};
        prng_init(&p, seed);
        for (int round = 0; round < 20; round++) {
            const size_t count = draw(&p, 2) == 0 ? 1 : draw(&p, 10 * (uint64_t)round);
            assert_int_equal(raft__log_reserve(&l, count), 0);
            for (size_t i = 0; i < count; i++)
                raft__log_append(&l, entry(1, raft__log_last(&l) + 1), 1);
            for (raft_index i = raft__log_first(&l); i <= raft__log_last(&l); i++)
                assert_int_equal(raft__log_at(&l, i)->index, i);
            l.stable = l.applied = raft__log_last(&l);
            raft__log_evict(&l, l.before_index + draw(&p, l.count));
        }
        raft__log_deinit(&l);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_messages_and_reads_that_arise_during_a_batch_wait_for_the_next),
        CASE(test_a_leader_keeps_a_bounded_number_of_reads),
        CASE(test_a_read_that_is_taken_makes_room_for_one),
        CASE(test_a_heartbeat_is_answered_or_refused_for_lack_of_memory),
        CASE(test_room_for_messages_is_allocated_only_if_the_front_has_too_little),
        CASE(test_freed_messages_give_back_their_entries),
        CASE(test_a_window_stays_in_order_while_it_grows),
        CASE(test_appends_for_which_there_is_no_memory_are_lost),
        CASE(test_the_log_keeps_its_entries_while_it_grows_and_slides),
    };
    return cmocka_run_group_tests_name("raft: queues", tests, NULL, NULL);
}
