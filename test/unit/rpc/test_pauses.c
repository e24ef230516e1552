/* Every kind of sliced job, with the smallest budget, and every kind of event at each of its
 * pauses. The response, the watchers' events and the store must be as if the job had run in one
 * step and the event had followed it.
 *
 * What each job holds across a pause, and what waits for it. A job that holds a read transaction
 * also holds the runs that it had when that transaction began.
 * - An entry holds its unsealed changes, its views, and a copy of the next key. Later entries, the
 *   next commit, an install and listings wait; compactions and local snapshots do not.
 * - A change of members holds its new member table, while raft switches. The same wait, except
 *   listings.
 * - A new leader's promotion of leases holds its place in the lease table. Entries wait.
 * - A listing of leases, or of a lease's keys, holds its place in the lease table. It begins
 *   between two entries, and again after an install. Entries wait, and then get as many steps as
 *   the listing has had.
 * - A compaction's listing and pruning hold the next revision, or a copy of the next key. The next
 *   compaction waits, and an install drops it.
 * - A read, a read-only transaction or a large response holds a pin and rows that name revisions; a
 *   transaction also pins the history that its ranges may name. While it waits for its client, it
 *   gives up the runs. A compaction above the pin waits, for a while.
 * - Watchers that are up to date, or in their lanes, hold a pin at their position. A compaction
 *   above the pin waits.
 * - A slice of history for watchers, or a hash, holds a pin, the runs and a read transaction. A
 *   compaction above the pin, the growth of the map and the release of a replaced file wait.
 * - Watchers whose events have been read hold a batch of copies, and the previous values of one
 *   response. Nothing more waits.
 * - Watchers whose previous values are being read hold the batch, the unfinished response, and a
 *   pin at the revision before. A compaction above the pin waits, and so do later events for the
 *   same group. A watcher that arrives meanwhile gets that revision from a sweep.
 * - Watchers of a large deletion that another thread encodes hold a reference to the shared result
 *   (watch/large.h), and no slice. Later events for the same group wait. The thread that encodes
 *   waits for no client.
 * - A snapshot that is sent, or a defragmentation, holds a read transaction of a committed state.
 *   The growth of the map and the release of a replaced file wait. */
#include "stepped.h"

#include "apply/txn.h"
#include "base/crc32c.h"
#include "form.h"
#include "mvcc/digest.h"
#include "node/node_repair.h"
#include "plain_heap.h"

enum { KEYS = 10, LEASES = 4, LEASE = 2 };

/* What can be seen of one run. */
struct outcome {
    int error;
    struct buf response, events, tables, restarted;
};

/* The job in progress: a request, a question, a read, a hash or a promotion. */
static struct {
    struct call call;
    struct node_lease_question question;
    struct apply_read *read;
    struct mvcc_hash hash;
    bool hashes, promotes;
    bool watched; /* it lasts until the watchers have its events */
} job;

static struct call defragmentation;
static struct mvcc_view reader;   /* holds a compaction back */
static struct fake_backend donor; /* has applied the job and one more entry */
static uint32_t pauses_seen, watch_pauses_seen;

/* --- requests --- */

static const char *key_of(unsigned i)
{
    char *key = arena_new(&m.arena, 4);
    (void)snprintf(key, 4, "k%u", i % KEYS);
    return key;
}

static void append_puts(unsigned first, unsigned end)
{
    txn_request *txn = txn_new(&m.arena);
    for (unsigned i = first; i < end; i++) {
        Etcdserverpb__PutRequest *put = put_of(&m.arena, key_of(i), key_of(i * 7 + end));
        put->lease = i % 2 == 0 ? LEASE : LEASE_NONE;
        txn_success(&m.arena, txn, op_put(&m.arena, put));
    }
    APPEND(NULL, .txn = txn);
}

static void append_compaction(struct call *c, int64_t revision)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    request.revision = revision;
    request.physical = true;
    APPEND(c, .compaction = &request);
}

static void append_grant(lease_id id)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.id = id;
    request.ttl = 1000;
    APPEND(NULL, .lease_grant = &request);
}

static void append_revoke(struct call *c, lease_id id)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = id;
    APPEND(c, .lease_revoke = &request);
}

static void commit_all(void)
{
    settle();
    node_apply_flush(m.apply);
    settle();
}

/* Leaves rows in the store, in a run whose commit is open, and in the active run. A compaction
 * waits for `reader`, and will prune two deleted keys. */
static void fill(void)
{
    elect();
    append_member(NULL, SELF);
    append_member(NULL, SELF + 1);
    for (lease_id id = LEASES; id > 0; id--)
        append_grant(id);
    append_puts(0, KEYS);
    APPEND(NULL, .delete_range = delete_of(&m.arena, "k2", "k4"));
    append_puts(0, 2);
    settle();
    MUST(mvcc_view_open(store(), 2, &reader));
    append_compaction(NULL, mvcc_revision(store()));
    commit_all();
    m.eager = false;
    append_puts(5, 7);
    commit_all();
    assert_true(m.commits);
    append_puts(8, KEYS);
    settle();
}

static void release_reader(void)
{
    if (reader.pin != NULL) mvcc_view_close(&reader);
}

/* --- jobs --- */

static request_op *sorted_range(int target, int64_t revision)
{
    Etcdserverpb__RangeRequest *range = range_of(&m.arena, "k", "l");
    range->sort_target = (Etcdserverpb__RangeRequest__SortTarget)target;
    range->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    range->revision = revision;
    range->limit = KEYS / 2;
    return op_range(&m.arena, range);
}

/* Returns a txn whose compares read every row and hold. */
static txn_request *comparing_txn(void)
{
    txn_request *txn = txn_new(&m.arena);
    compare_request *values = compare_new(&m.arena, "k", "l");
    values->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    values->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    compare_request *lease = compare_new(&m.arena, "k5", "");
    lease->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
    txn_compare(&m.arena, txn, values);
    txn_compare(&m.arena, txn, lease);
    return txn;
}

static void a_put(void)
{
    Etcdserverpb__PutRequest *put = put_of(&m.arena, "k6", "");
    put->ignore_value = put->ignore_lease = put->prev_kv = true;
    APPEND(&job.call, .put = put);
}

static void a_txn_that_keeps_values_and_leases(void)
{
    txn_request *txn = txn_new(&m.arena);
    for (unsigned i = 4; i < KEYS + 2; i++) {
        Etcdserverpb__PutRequest *put = put_of(&m.arena, key_of(i), i % 3 == 0 ? "new" : "");
        put->ignore_value = i % 3 != 0;
        put->ignore_lease = i % 3 != 1;
        put->prev_kv = i % 2 == 0;
        txn_success(&m.arena, txn, op_put(&m.arena, put));
    }
    APPEND(&job.call, .txn = txn);
}

static void a_deletion(void)
{
    Etcdserverpb__DeleteRangeRequest *request = delete_of(&m.arena, "k", "0");
    request->prev_kv = true;
    APPEND(&job.call, .delete_range = request);
}

static void the_events_of_a_deletion(void)
{
    job.watched = true;
    APPEND(&job.call, .delete_range = delete_of(&m.arena, "k", "l"));
}

static void a_range_in_the_log(void)
{
    const request_op *op = sorted_range(ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD, 0);
    APPEND(&job.call, .range = op->request_range);
}

static void a_nested_txn(void)
{
    txn_request *txn = comparing_txn();
    txn_request *inner = txn_new(&m.arena);
    txn_compare(&m.arena, inner, compare_new(&m.arena, "k0", ""));
    txn_failure(&m.arena, inner, op_put(&m.arena, put_of(&m.arena, "k2", "again")));
    txn_failure(&m.arena, inner, op_delete(&m.arena, delete_of(&m.arena, "k3", "k6")));
    txn_success(&m.arena, txn, op_txn(&m.arena, inner));
    txn_success(&m.arena, txn, op_range(&m.arena, range_of(&m.arena, "k", "l")));
    APPEND(&job.call, .txn = txn);
}

static void a_txn_that_sorts_by_value(void)
{
    txn_request *txn = txn_new(&m.arena);
    txn_success(&m.arena, txn, op_put(&m.arena, put_of(&m.arena, "k3", "k5")));
    txn_success(&m.arena, txn, sorted_range(ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE, 0));
    APPEND(&job.call, .txn = txn);
}

static void a_txn_that_reads_the_compacted_revision(void)
{
    txn_request *txn = txn_new(&m.arena);
    txn_success(&m.arena, txn, op_delete(&m.arena, delete_of(&m.arena, "k", "k6")));
    txn_success(&m.arena, txn, sorted_range(0, mvcc_compacted(store())));
    APPEND(&job.call, .txn = txn);
}

static void a_revocation(void)
{
    append_revoke(&job.call, LEASE);
}

static void a_checkpoint(void)
{
    Etcdserverpb__LeaseCheckpointRequest request = ETCDSERVERPB__LEASE_CHECKPOINT_REQUEST__INIT;
    Etcdserverpb__LeaseCheckpoint items[LEASES];
    Etcdserverpb__LeaseCheckpoint *list[LEASES];
    for (int i = 0; i < LEASES; i++) {
        etcdserverpb__lease_checkpoint__init(&items[i]);
        items[i].id = i + 1;
        items[i].remaining_ttl = 500;
        list[i] = &items[i];
    }
    request.checkpoints = list;
    request.n_checkpoints = LEASES;
    APPEND(&job.call, .lease_checkpoint = &request);
}

static void a_change_of_members(void)
{
    append_member(&job.call, SELF + 2);
}

static void a_physical_compaction(void)
{
    release_reader();
    m.eager = true;
    append_compaction(&job.call, mvcc_revision(store()));
}

static void a_promotion(void)
{
    job.promotes = true;
    elect();
}

static void ask(enum node_lease_ask what)
{
    job.question = (struct node_lease_question){.ask = what, .id = LEASE, .keys = true};
    buf_init(&job.question.list, &m.heap.alloc, TEXT_BYTES_MAX);
    node_apply_ask(m.apply, &job.question);
}

static void the_keys_of_a_lease(void)
{
    atomic_store(&m.status.reads_alone, true); /* no raft half confirms the leader */
    ask(NODE_LEASE_LEFT);
}

static void the_list_of_leases(void)
{
    ask(NODE_LEASE_LIST);
}

static void a_read_only_txn(void)
{
    txn_request *txn = comparing_txn();
    txn_success(&m.arena, txn, sorted_range(0, mvcc_compacted(store())));
    txn_success(&m.arena, txn, sorted_range(ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE, 0));
    MUST(apply_read_new(&m.heap.alloc, store(), txn, &job.read));
}

static void a_hash(void)
{
    job.hashes = true;
    MUST(mvcc_hash_open(store(), 0, &job.hash));
}

struct kind {
    const char *name;
    void (*begin)(void);
    bool in_log; /* it begins with an entry */
};

#define KIND(begin, in_log)                                                                        \
    {                                                                                              \
#begin, begin, in_log                                                                      \
    }
static const struct kind KINDS[] = {
    KIND(a_put, true),
    KIND(a_txn_that_keeps_values_and_leases, true),
    KIND(a_deletion, true),
    KIND(the_events_of_a_deletion, true),
    KIND(a_range_in_the_log, true),
    KIND(a_nested_txn, true),
    KIND(a_txn_that_sorts_by_value, true),
    KIND(a_txn_that_reads_the_compacted_revision, true),
    KIND(a_revocation, true),
    KIND(a_checkpoint, true),
    KIND(a_change_of_members, true),
    KIND(a_physical_compaction, true),
    KIND(a_promotion, true),
    KIND(the_keys_of_a_lease, false),
    KIND(the_list_of_leases, false),
    KIND(a_read_only_txn, false),
    KIND(a_hash, false),
};

static void step_read(void)
{
    uint32_t budget = m.budget;
    int rc = job.hashes ? mvcc_hash_step(&job.hash, budget, NULL)
                        : apply_read_step(job.read, &budget, NULL);
    if (rc > 0) return;
    job.call = (struct call){.answered = true, .error = rc};
    if (rc == 0 && !job.hashes) job.call.result = apply_read_take(job.read);
}

static bool step_events(void)
{
    const bool more = step();
    for (size_t i = 0; i < SHARDS; i++)
        watch_pauses_seen |= watch_shard_pauses(m.watching[i].shard);
    return more;
}

/* Returns false once the job has ended. */
static bool step_job(void)
{
    if (job.call.answered) return job.watched && step_events();
    if (job.read != NULL || job.hashes) step_read();
    (void)step();
    pauses_seen |= node_apply_pauses(m.apply);
    if (job.promotes && (node_apply_pauses(m.apply) & 1U << NODE_PAUSE_PROMOTION) == 0)
        job.call.answered = true;
    if (node_apply_answered(m.apply) != NULL)
        job.call = (struct call){.answered = true, .error = job.question.error};
    return !job.call.answered || job.watched;
}

/* --- events --- */

static void a_commit_ends(void)
{
    end_commit();
}

static void a_compaction_begins(void)
{
    release_reader();
}

/* The open commit is then one with a portion, and the index is being pruned. */
static void list_a_portion(const struct kind *kind)
{
    end_commit();
    release_reader();
    while (!m.commits)
        (void)step();
    assert_non_null(m.commit.u.commit.portion);
}

static void a_portion_is_committed(void)
{
    end_commit();
}

/* All rows get another address. That waits for open read transactions, of which a hash and a
 * watcher's slice may have one; the apply half asserts that it has none. */
static void the_map_grows(void)
{
    struct fake_backend *b = &m.tables->backend;
    struct fake_backend copy;
    for (const struct watching *w = m.watching; w < m.watching + SHARDS; w++) {
        while ((watch_shard_pauses(w->shard) & 1U << WATCH_PAUSE_READ) != 0)
            (void)watch_shard_step(w->shard);
    }
    if (job.hashes && b->open_reads == 1) return;
    fake_backend_init(&copy);
    copy_rows(&b->face, &copy.face);
    fake_backend_deinit(b);
    fake_backend_init(b);
    copy_rows(&copy.face, &b->face);
    fake_backend_deinit(&copy);
}

static void begin_defragmenting(const struct kind *kind)
{
    defragmentation = (struct call){.answered = false};
    node_apply_space(m.apply, NODE_SPACE_NONE); /* so that it does not wait for the compaction */
    node_apply_defragment(m.apply, &defragmentation.waiter);
    (void)step();
    assert_true(m.defragments);
}

static void a_defragmentation_switches(void)
{
    end_commit();
    the_map_grows();
    node_apply_defragmented(m.apply, 0);
}

static void await_install(void)
{
    m.eager = true;
    while (!m.installs)
        (void)step();
}

static void end_install(void)
{
    await_install();
    tables_open(&m.second, &donor);
    MUST(node_apply_installed(m.apply, &m.second.store));
    elect();
}

static void announce_snapshot(void)
{
    note((struct node_to_apply){.kind = NODE_INSTALL, .index = ++m.index});
}

/* A job outside the log can begin while the store is being switched. */
static void receive_snapshot(const struct kind *kind)
{
    if (kind->in_log) return;
    announce_snapshot();
    await_install();
}

static void a_snapshot_is_installed(void)
{
    if (!m.installs) announce_snapshot();
    end_install();
}

static void the_store_is_repaired(void)
{
    node_apply_damaged(m.apply);
    settle();
    append(RAFT_ENTRY_NORMAL, BYTES_EMPTY);
    note((struct node_to_apply){.kind = NODE_REPAIR, .index = m.index});
    end_install();
}

static void the_entry_meets_damage(void)
{
    m.loses_rows = true;
    settle();
    m.loses_rows = false;
    the_store_is_repaired();
}

static void the_request_times_out(void)
{
    m.now_ns += 100 * STEPPED_TICK_NS;
    node_apply_tick(m.apply, m.now_ns);
}

static void the_leader_changes(void)
{
    elect();
}

static void the_member_stops(void)
{
    note((struct node_to_apply){.kind = NODE_STOPPING});
}

/* A job outside the log stays paused while they are applied, and the compaction is tried. */
static void writes_and_a_compaction_follow(void)
{
    APPEND(NULL, .delete_range = delete_of(&m.arena, "k6", "l"));
    append_puts(2, 3);
    append_revoke(NULL, 1);
    append_grant(LEASES + 2);
    append_puts(0, 1);
    release_reader();
    m.eager = true;
    settle();
    append_compaction(NULL, mvcc_revision(store()));
    settle();
}

/* No pin on the old store holds back a compaction of the new one. */
static void an_install_and_a_compaction_follow(void)
{
    a_snapshot_is_installed();
    m.watchers_rest = false;
    writes_and_a_compaction_follow();
}

struct event {
    const char *name;
    void (*happen)(void);
    void (*prepare)(const struct kind *kind); /* before the job begins; may be NULL */
    int error; /* with which the job may fail, although it takes effect; 0: none */
};

#define EVENT(happen, ...)                                                                         \
    {                                                                                              \
#happen, happen, __VA_ARGS__                                                               \
    }
static const struct event EVENTS[] = {
    EVENT(a_commit_ends, NULL, 0),
    EVENT(a_compaction_begins, NULL, 0),
    EVENT(a_portion_is_committed, list_a_portion, 0),
    EVENT(writes_and_a_compaction_follow, NULL, 0),
    EVENT(the_map_grows, NULL, 0),
    EVENT(a_defragmentation_switches, begin_defragmenting, 0),
    EVENT(a_snapshot_is_installed, receive_snapshot, 0),
    EVENT(an_install_and_a_compaction_follow, receive_snapshot, 0),
    EVENT(the_store_is_repaired, NULL, E_TIMEOUT),
    EVENT(the_entry_meets_damage, NULL, E_TIMEOUT),
    EVENT(the_request_times_out, NULL, E_TIMEOUT),
    EVENT(the_leader_changes, NULL, 0),
    EVENT(the_member_stops, NULL, E_STOPPED),
};

/* --- outcomes --- */

static void put_number(struct buf *out, int64_t number)
{
    MUST(buf_put(out, &number, sizeof number));
}

static void put_result(struct buf *out, const struct apply_result *r)
{
    put_number(out, r->revision);
    put_number(out, r->members == NULL ? 0 : (int64_t)membership_count(r->members));
    for (const struct apply_op *op = r->ops; op < r->ops + r->op_count; op++) {
        const int64_t fields[] = {op->kind,     op->succeeded, op->more,
                                  op->revision, op->count,     op->lease_id};
        MUST(buf_put(out, fields, sizeof fields));
        for (size_t i = 0; i < op->row_count; i++) {
            struct bytes kv = BYTES_EMPTY;
            MUST(mvcc_view_kv(op->view, &op->rows[i], &kv, NULL));
            MUST(buf_put_bytes(out, kv));
        }
    }
}

static void put_answer(struct buf *out, const struct node_lease_question *q)
{
    if (q->ask == NODE_LEASE_LEFT) MUST(buf_put_bytes(out, buf_bytes(&q->list)));
    if (q->ask != NODE_LEASE_LIST) return;
    int64_t counts = 0; /* of each ID, in a hexadecimal digit of its own */
    const struct node_lease_item *items = (const void *)q->list.data;
    for (size_t i = 0; i < q->list.len / sizeof *items; i++)
        counts += INT64_C(1) << 4 * items[i].id;
    put_number(out, counts);
}

static void end_job(struct outcome *o)
{
    o->error = job.call.error;
    if (job.call.result != NULL) put_result(&o->response, job.call.result);
    put_answer(&o->response, &job.question);
    put_number(&o->response, job.hash.answer.hash);
    if (job.hashes) mvcc_hash_close(&job.hash);
    if (job.question.keys) buf_deinit(&job.question.list);
    apply_result_free(job.call.result);
    apply_read_free(job.read);
    memset(&job, 0, sizeof job);
}

/* Describes the keys, the leases and the members, in memory and in the store. */
static void put_tables(struct buf *out)
{
    const struct node_store *s = &m.tables->store;
    const struct mvcc_digest digest = mvcc_digest(s->mvcc);
    struct mvcc_hash hash;
    MUST(mvcc_hash_open(store(), 0, &hash));
    while (mvcc_hash_step(&hash, UNSLICED, NULL) == 1)
        continue;
    put_number(out, hash.answer.hash);
    mvcc_hash_close(&hash);
    MUST(buf_put(out, &digest, sizeof digest));
    put_number(out, (int64_t)mvcc_key_count(s->mvcc));
    put_number(out, (int64_t)fake_backend_count(&m.tables->backend, TABLE_KEY));
    put_number(out, (int64_t)membership_count(apply_members(node_apply_core(m.apply))));
    put_number(out, lease_is_primary(s->leases));
    for (unsigned i = 0; i < KEYS; i++)
        put_number(out, lease_of_key(s->leases, bytes_str(key_of(i))));
    for (lease_id id = 1; id <= LEASES + 2; id++) {
        struct lease_info info = {.ttl_s = -1};
        (void)lease_find(s->leases, id, &info);
        put_number(out, info.ttl_s + info.remaining_s);
    }
}

static void finish_job(void)
{
    m.eager = true;
    for (int i = 0; step_job(); i++)
        assert_true(i < STEPS_MAX);
    release_reader();
    commit_all();
}

static void observe(struct outcome *o)
{
    struct fake_backend rows;
    finish_job();
    end_job(o);
    commit_all();
    for (size_t i = 0; i < SHARDS; i++)
        MUST(buf_put_bytes(&o->events, buf_bytes(&m.watching[i].events)));
    if (!m.stopped) put_tables(&o->tables);
    stop_member(&rows);
    start(&rows);
    fake_backend_deinit(&rows);
    settle();
    put_tables(&o->restarted);
    stop_member(&rows);
    fake_backend_deinit(&rows);
}

static struct outcome outcome_new(void)
{
    struct outcome o = {.error = 0};
    buf_init(&o.response, &plain_heap, TEXT_BYTES_MAX);
    o.events = o.tables = o.restarted = o.response;
    return o;
}

static void outcome_free(struct outcome *o)
{
    buf_deinit(&o->response);
    buf_deinit(&o->events);
    buf_deinit(&o->tables);
    buf_deinit(&o->restarted);
}

/* --- the matrix --- */

static void make_donor(const struct kind *kind)
{
    struct outcome unused = outcome_new();
    start(NULL);
    fill();
    kind->begin();
    finish_job();
    end_job(&unused);
    outcome_free(&unused);
    append(RAFT_ENTRY_NORMAL, BYTES_EMPTY);
    commit_all();
    stop_member(&donor);
}

/* Lets the event happen after so many steps. Returns false if the job has ended by then. */
static bool play(const struct kind *kind, const struct event *event, uint32_t budget,
                 unsigned steps, struct outcome *o)
{
    start(NULL);
    fill();
    m.budget = budget;
    if (event->prepare != NULL) event->prepare(kind);
    kind->begin();
    bool paused = true;
    for (unsigned i = 0; i < steps && paused; i++)
        paused = step_job();
    m.watchers_rest = job.watched;
    event->happen();
    m.watchers_rest = false;
    observe(o);
    return paused;
}

static const char *difference(const struct event *event, const struct outcome *expected,
                              const struct outcome *seen)
{
    if (seen->error != 0 && seen->error != event->error) return err_symbol(seen->error);
    if (seen->error == 0 && !bytes_eq(buf_bytes(&seen->response), buf_bytes(&expected->response)))
        return "another response";
    if (!bytes_eq(buf_bytes(&seen->events), buf_bytes(&expected->events))) return "other events";
    if (!bytes_eq(buf_bytes(&seen->tables), buf_bytes(&expected->tables))) return "other tables";
    const bool same = bytes_eq(buf_bytes(&seen->restarted), buf_bytes(&expected->restarted));
    return same ? NULL : "other tables after a restart";
}

/* The short form takes the first pause, and then every sixth. Each event begins these at another
 * one, so every pause still meets some events. */
static unsigned next_pause(const struct event *event, unsigned steps)
{
    const unsigned stride = (unsigned)form_pick(6, 1);
    return steps == 1 ? 2 + (unsigned)(event - EVENTS) % stride : steps + stride;
}

/* Returns the number of pauses at which the event happened. */
static unsigned play_at_each_pause(const struct kind *kind, const struct event *event)
{
    enum { PAUSES_MAX = 100 }; /* a job that has as many is waiting for the event */
    struct outcome expected = outcome_new();
    unsigned count = 0;
    bool paused = true;
    (void)play(kind, event, UNSLICED, PAUSES_MAX, &expected);
    MUST(expected.error);
    for (unsigned steps = 1; paused && steps <= PAUSES_MAX; steps = next_pause(event, steps)) {
        struct outcome seen = outcome_new();
        paused = play(kind, event, 1, steps, &seen);
        count += paused;
        const char *what = difference(event, &expected, &seen);
        if (what != NULL) fail_msg("%s at step %u: %s", event->name, steps, what);
        outcome_free(&seen);
    }
    outcome_free(&expected);
    return count;
}

static void every_event_at_every_pause(void **state)
{
    const struct kind *kind = *state;
    unsigned count = 0;
    make_donor(kind);
    for (size_t i = 0; i < sizeof EVENTS / sizeof *EVENTS; i++)
        count += play_at_each_pause(kind, &EVENTS[i]);
    fake_backend_deinit(&donor);
    print_message("%u combinations\n", count);
    assert_true(count > 0);
}

static void every_kind_of_pause_was_taken(void **state)
{
    for (unsigned pause = NODE_PAUSE_FIRST; pause < NODE_PAUSE_END; pause++) {
        if ((pauses_seen & 1U << pause) == 0) fail_msg("no pause in %s", node_pause_name(pause));
    }
    assert_int_equal(watch_pauses_seen, (1U << WATCH_PAUSE_COUNT) - 1);
}

int main(void)
{
    enum { COUNT = sizeof KINDS / sizeof *KINDS };
    struct CMUnitTest tests[COUNT + 1] = {
        [COUNT] = cmocka_unit_test(every_kind_of_pause_was_taken)};
    for (size_t i = 0; i < COUNT; i++) {
        tests[i] = (struct CMUnitTest){.name = KINDS[i].name,
                                       .test_func = every_event_at_every_pause,
                                       .initial_state = (void *)(uintptr_t)&KINDS[i]};
    }
    return cmocka_run_group_tests_name("rpc pauses", tests, NULL, NULL);
}
