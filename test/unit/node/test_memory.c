/* The n-th allocation fails, for every n: no request is lost or answered twice, and nothing leaks. */
#include "cluster.h"
#include "node/node_raft_int.h"

#define INSIST(call)                                                                               \
    for (int tries_ = 0; (call) < 0; tries_++) {                                                   \
        if (tries_ > 5) fail_msg("never succeeds: %s", #call);                                     \
    }

struct half {
    struct test_heap *heap;
    struct node_raft *n;
    struct node_ids ids;
    struct node_status status;
    raft_index applied;
    unsigned registered;
    unsigned read_ok;
    unsigned errors;
};

static void on_note(struct half *h, struct node_to_apply *note)
{
    if (note->kind == NODE_REGISTER) h->registered++;
    if (note->kind == NODE_READ_OK) h->read_ok += note->waiter != NULL;
    raft_index applied = 0;
    if (note->kind == NODE_SPAN) applied = note->entries[note->entry_count - 1].index;
    node_to_apply_deinit(note, &h->heap->alloc);
    if (applied == 0) return;
    struct node_to_raft back = {.kind = NODE_APPLIED, .index = applied, .ack = true};
    INSIST(node_raft_note(h->n, &back));
    h->applied = applied;
}

static void outputs(struct half *h)
{
    struct node_raft_output o;
    /* Twice: what found no memory is tried again at the next loop. */
    for (int loops = 0; loops < 3; loops++) {
        while (node_raft_take(h->n, &o) > 0) {
            if (o.kind == NODE_RAFT_PERSIST) {
                uint64_t seq = o.u.persist.seq;
                node_persist_deinit(&o.u.persist, &h->heap->alloc);
                INSIST(node_raft_persisted(h->n, seq));
            }
            if (o.kind == NODE_RAFT_NOTE) on_note(h, &o.u.note);
            if (o.kind == NODE_RAFT_REPLY) h->errors++;
        }
    }
}

static int make(struct half *h)
{
    struct bytes url = bytes_str("http://localhost:2380");
    const struct member m = {.id = MEMBER_ID, .peer_urls = &url, .peer_url_count = 1};
    struct raft_entry *first = NULL;
    int rc = node_first_entries(&h->heap->alloc, &m, 1, &first);
    if (rc < 0) return rc;
    struct raft_restored in = {.snapshot.conf = {.voters = {MEMBER_ID}, .voter_count = 1}};
    const struct node_raft_opts o = {.id = MEMBER_ID,
                                     .election_ticks = 10,
                                     .tick_ns = MEMBER_TICK_NS,
                                     .pre_vote = true,
                                     .ids = &h->ids,
                                     .status = &h->status,
                                     .alloc = &h->heap->alloc};
    struct errmsg em = {""};
    rc = node_raft_new(&o, &in, first, 1, &h->n, &em);
    raft_entries_free(&h->heap->alloc, first, 1);
    return rc;
}

static void raft_half(struct test_heap *heap, void *arg)
{
    (void)arg;
    struct half h = {.heap = heap};
    struct node_waiter waiters[12] = {{.read = false}};
    node_ids_init(&h.ids, MEMBER_ID, 1);
    if (make(&h) < 0) return;
    outputs(&h);
    INSIST(node_raft_tick(h.n, MEMBER_TICK_NS));
    outputs(&h);
    for (int i = 0; i < 12; i++) {
        waiters[i].request_id = node_ids_next(&h.ids);
        if (i % 3 == 2) {
            INSIST(node_raft_read(h.n, &waiters[i]));
            continue;
        }
        struct rcbuf *data = NULL;
        for (int k = 0; k < 3 && data == NULL; k++)
            data = rcbuf_new(&heap->alloc, 8);
        assert_non_null(data);
        const struct node_request req = {.data = data, .waiter = &waiters[i]};
        INSIST(node_raft_propose(h.n, &req));
        rcbuf_unref(data);
        if (i % 2 == 0) outputs(&h);
    }
    for (int i = 2; i < 20; i++) {
        INSIST(node_raft_tick(h.n, i * MEMBER_TICK_NS));
        outputs(&h);
    }
    assert_int_equal(h.registered, 8);
    assert_int_equal(h.errors, 0);
    assert_true(h.read_ok > 0);
    INSIST(node_raft_stop(h.n));
    outputs(&h);
    node_raft_free(h.n);
}

static void the_raft_half_survives_every_failure(void **state)
{
    (void)state;
    assert_true(test_heap_every_failure(raft_half, NULL) > 30);
}

/* --- the whole member ------------------------------------------------------------------------------- */

static struct member_world world; /* large */

static void requests(struct member_world *w)
{
    for (unsigned i = 0; i < 24 && !member_starved(w); i++) {
        (void)member_put(w, i % MEMBER_KEYS);
        if (i % 5 == 4) (void)member_read(w, i % MEMBER_KEYS);
        if (i == 15) (void)member_compaction(w, 8);
        if (i % 3 == 0) member_settle(w);
        if (i % 6 == 0) member_tick(w, MEMBER_TICK_NS);
    }
}

/* One life of the member; false when it could not start, or ended for want of memory. */
static bool live(struct member_world *w, void (*work)(struct member_world *w))
{
    struct errmsg em = {""};
    int rc = member_up(w, &em);
    if (rc < 0) {
        assert_int_equal(rc, E_NOMEM);
        member_down(w);
        return false;
    }
    member_recover(w);
    if (!member_starved(w)) work(w);
    if (!member_starved(w)) member_recover(w);
    if (member_starved(w)) {
        member_crash(w, SIZE_MAX);
        return false;
    }
    member_settle(w);
    member_check_values(w);
    member_stop(w);
    return true;
}

static void no_requests(struct member_world *w)
{
    (void)w;
}

/* First boot, requests, a compaction, snapshots, a restart. When the member ends, the next start has memory and all that
 * was acknowledged. */
static void whole_life(struct member_world *w)
{
    bool lived = live(w, requests) && live(w, no_requests);
    if (lived) return;
    w->heap.fail_at = 0;
    w->fatal[0] = '\0';
    assert_true(live(w, no_requests));
}

static void the_whole_member_survives_every_failure(void **state)
{
    (void)state;
    size_t n = 0;
    bool failed = true;
    while (failed) {
        member_world_init(&world, 3);
        world.snapshot_count = 6;
        world.catchup_entries = 2;
        world.run_bytes_max = 4096;
        world.heap.fail_at = ++n;
        whole_life(&world);
        failed = world.heap.failure_count > 0;
        assert_int_equal(world.violations, 0);
        member_world_deinit(&world);
    }
    assert_true(n > 250);
}

/* The table of waiters must grow for these puts, which raft has already taken by then. */
static void a_put_that_takes_effect_is_not_refused_for_lack_of_memory(void **state)
{
    size_t unknown = 0;
    bool failed = true;
    for (size_t n = 1; failed; n++) {
        struct errmsg em = {""};
        member_world_init(&world, 3);
        assert_int_equal(member_up(&world, &em), 0);
        member_recover(&world);
        const int64_t before = mvcc_revision(world.mvcc);
        for (unsigned i = 0; i < MEMBER_CLIENTS_MAX / 4; i++)
            (void)member_put(&world, 0);
        world.heap.fail_at = world.heap.allocation_count + n;
        member_work(&world);
        failed = world.heap.failure_count > 0;
        world.heap.fail_at = 0;
        if (!member_starved(&world)) member_settle(&world);
        int64_t refused = 0;
        for (unsigned i = 0; i < MEMBER_CLIENTS_MAX; i++) {
            refused += world.clients[i].error == E_NOMEM;
            unknown += world.clients[i].error == E_TIMEOUT;
        }
        assert_true(mvcc_revision(world.mvcc) - before + refused <= MEMBER_CLIENTS_MAX / 4);
        member_crash(&world, SIZE_MAX);
        member_world_deinit(&world);
    }
    assert_true(unknown > 0);
}

/* Takes all outputs, which must be messages; returns their number. */
static size_t take_messages(struct member_world *w)
{
    struct node_raft_output o;
    size_t count = 0;
    for (; node_raft_take(w->raft, &o) > 0; count++) {
        assert_int_equal(o.kind, NODE_RAFT_SEND);
        raft_message_deinit(&o.u.message, &w->heap.alloc);
    }
    return count;
}

/* A refused pre-vote changes nothing on disk, so its response waits for a write that is already
 * complete, and no later node_raft_persisted() releases it. */
static void responses_that_need_no_write_are_sent_when_memory_returns(void **state)
{
    enum { REQUESTS = 100 }; /* enough that raft must grow its queues to release them */
    bool held_back = false;
    bool failed = true;
    for (size_t n = 1; failed; n++) {
        cluster_init();
        struct peer *first = cluster_start();
        struct member_world *w = &other(first, 0)->w;
        const struct raft_message stale = {
            .type = RAFT_MSG_PRE_VOTE, .from = first->w.id, .to = w->id, .term = 1};
        for (int i = 0; i < REQUESTS; i++)
            assert_int_equal(node_raft_message(w->raft, &stale), 0);
        w->heap.fail_at = w->heap.allocation_count + n;
        w->heap.fail_on = true;
        size_t sent = take_messages(w);
        failed = w->heap.failure_count > 0;
        held_back |= w->raft->ticket_at.head < w->raft->ticket_at.end;
        w->heap.fail_at = 0;
        w->heap.fail_on = false;
        assert_int_equal(sent + take_messages(w), REQUESTS);
        cluster_end();
    }
    assert_true(held_back);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_raft_half_survives_every_failure),
        cmocka_unit_test(the_whole_member_survives_every_failure),
        cmocka_unit_test(a_put_that_takes_effect_is_not_refused_for_lack_of_memory),
        cmocka_unit_test(responses_that_need_no_write_are_sent_when_memory_returns),
    };
    return cmocka_run_group_tests_name("node memory", tests, NULL, NULL);
}
