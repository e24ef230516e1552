/* Which error a write gets if two of its checks fail, and what it waits for on its way. Clients see
 * this order, and a caller without the permission must learn nothing about keys from it. */
#include "apply_build.h"
#include "node/node_admit.h"
#include "pb/pack.h"
#include "rpc/rpc_int.h"
#include "rpc/transport/local.h"
#include "rpc_fixture.h"
#include "test_heap.h"

/* Each fault fails one check. */
enum fault {
    NONE,
    CLOSED,  /* the member has no data that it can read */
    REMOVED, /* it sends its clients away */
    LEARNER,
    SHEDDING,    /* its memory is at the limit */
    API_VERSION, /* is not UTF-8 */
    NO_LEADER,   /* and the call requires one */
    LEAVES,      /* it is removed between the headers and the message */
    MALFORMED,
    NO_MEMORY, /* for this write */
    RESERVE,   /* the store has reached the quota's reserve */
    QUOTA,
    DISK_LOW,
    DISK_ALARM,
    INVALID,
    RANGE_36, /* a txn reads a future revision, and a member runs etcd 3.6 */
    DAMAGED,  /* the row that the response needs */
    LOST_LEASE,
    BAD_TOKEN,
    TOO_LARGE,
    DENIED,
    COLD, /* no fault: rows are read on a worker */
    FAULTS
};
#define WITH(fault) (1U << (fault))

enum method { PUT, DELETE, TXN, GRANT };

static const int ERRORS[FAULTS] = {[CLOSED] = E_STEPPED_ASIDE,
                                   [REMOVED] = E_STEPPED_ASIDE,
                                   [LEARNER] = E_NOT_SUPPORTED_FOR_LEARNER,
                                   [SHEDDING] = E_MEMORY_LIMIT,
                                   [API_VERSION] = E_INVALID_CLIENT_API_VERSION,
                                   [NO_LEADER] = E_NO_LEADER,
                                   [LEAVES] = E_STEPPED_ASIDE,
                                   [MALFORMED] = E_PROTO,
                                   [NO_MEMORY] = E_MEMORY_LIMIT,
                                   [RESERVE] = E_QUOTA,
                                   [QUOTA] = E_QUOTA,
                                   [DISK_LOW] = E_QUOTA,
                                   [DISK_ALARM] = E_QUOTA,
                                   [INVALID] = E_EMPTY_KEY,
                                   [RANGE_36] = E_FUTURE_REV,
                                   [DAMAGED] = E_CORRUPT,
                                   [LOST_LEASE] = E_LEASE_NOT_FOUND,
                                   [BAD_TOKEN] = E_INVALID_AUTH_TOKEN,
                                   [TOO_LARGE] = E_REQUEST_TOO_LARGE,
                                   [DENIED] = E_PERMISSION_DENIED};

/* The earlier of two faults wins. A fault that is not listed does not refuse the method. */
static const enum fault ORDERS[][FAULTS] = {
    [PUT] = {CLOSED, REMOVED, LEARNER, SHEDDING, API_VERSION, NO_LEADER, LEAVES, MALFORMED,
             NO_MEMORY, RESERVE, QUOTA, DISK_LOW, INVALID, DAMAGED, LOST_LEASE, BAD_TOKEN,
             TOO_LARGE, DISK_ALARM, DENIED},
    [DELETE] = {CLOSED, REMOVED, LEARNER, API_VERSION, NO_LEADER, LEAVES, MALFORMED, INVALID,
                DAMAGED, BAD_TOKEN, TOO_LARGE, DENIED},
    [TXN] = {CLOSED,    REMOVED,    LEARNER,   API_VERSION, NO_LEADER,  LEAVES,   MALFORMED,
             NO_MEMORY, RESERVE,    QUOTA,     DISK_LOW,    INVALID,    SHEDDING, RANGE_36,
             DAMAGED,   LOST_LEASE, BAD_TOKEN, TOO_LARGE,   DISK_ALARM, DENIED}};

/* Returns true if `later` wins all the same. */
static bool overtakes(enum method method, enum fault later, enum fault earlier)
{
    /* The response to a caller who is refused anyway must not depend on keys. */
    const bool reads_keys = earlier == RESERVE || earlier == RANGE_36 || earlier == DAMAGED ||
                            earlier == LOST_LEASE;
    if (later == DENIED) return reads_keys;
    /* An unknown caller cannot raise the alarm either. */
    if (later == BAD_TOKEN) return reads_keys || earlier == QUOTA || earlier == DISK_LOW;
    /* The keys of an invalid txn are not looked up, so its true cost is unknown. */
    return method == TXN && later == INVALID && (earlier == NO_MEMORY || earlier == RESERVE);
}

/* Of InternalRaftRequest. */
enum {
    FIELD_PUT = 4,
    FIELD_LEASE_GRANT = 8,
    FIELD_ALARM = 10,
    FIELD_HEADER = 100,
    FIELD_AUTH_ENABLE = 1000,
    FIELD_USER_ADD = 1100,
    FIELD_USER_GRANT_ROLE = 1104
};

enum { VALUE_BYTES = 2 * NODE_TINY_BYTES, BYTES_MAX = 1 << 20, ROUNDS_MAX = 100 };

static struct {
    struct rpc_fixture f;
    struct test_heap heap;
    struct arena arena;
    struct lease_table *no_leases;
    struct node_admit admit;
    atomic_bool learner, removed;
    struct loop *loop;
    struct rpc_thread *thread;
    unsigned faults;
    void (*while_reading)(void);
    char waits[64]; /* "read", "leases", "worker", "alarm" and "entry", each with a space */
    char error[128];
} w;

static bool has(enum fault fault)
{
    return (w.faults & WITH(fault)) != 0;
}

/* --- the member ------------------------------------------------------------------------------- */

static void note(const char *wait)
{
    const size_t len = strlen(w.waits);
    assert_in_range(snprintf(w.waits + len, sizeof w.waits - len, "%s ", wait), 1,
                    sizeof w.waits - len - 1);
}

static bool is_alarm(struct bytes entry)
{
    struct pb_reader r = pb_reader_of(entry);
    struct pb_field field = {0};
    assert_int_equal(pb_next(&r, &field), 1);
    return field.number == FIELD_ALARM;
}

static void submit(void *arg, struct rpc_wait *wait)
{
    assert_null(wait->next);
    if (wait->ask == RPC_ASK_LEASE) {
        const struct node_lease_tables tables = {
            .leases = has(LOST_LEASE) ? w.no_leases : w.f.leases, .mvcc = w.f.member.mvcc};
        note("leases");
        wait->rc = wait->lease->inspect(wait->lease, &tables);
        loop_post(wait->loop, &wait->task);
        return;
    }
    if (wait->ask == RPC_ASK_READ) {
        note("read");
        if (w.while_reading != NULL) w.while_reading();
    } else {
        note(is_alarm(rcbuf_bytes(wait->entry)) ? "alarm" : "entry");
    }
    rpc_fixture_submit(arg, wait);
}

static void work(void *arg, struct rpc_job *job)
{
    if (strstr(w.waits, "entry") == NULL) note("worker"); /* later ones read for the response */
    rpc_fixture_work(arg, job);
}

static uint64_t page_waits(void)
{
    return 0;
}

static void status(void *arg, struct rpc_status *out)
{
    *out = (struct rpc_status){.leader = has(NO_LEADER) ? 0 : RPC_FIXTURE_SELF};
}

static enum rpc_space space(void *arg, uint64_t cost)
{
    if (has(DISK_LOW)) return RPC_SPACE_LOW;
    return has(DISK_ALARM) ? RPC_SPACE_ALARM : RPC_SPACE_OK;
}

static struct membership *members_with_36(void *arg)
{
    const struct member both[] = {{.id = 1}, {.id = RPC_FIXTURE_SELF}};
    const struct membership_content content = {
        .members = both, .member_count = 2, .version = bytes_str("3.6.0")};
    struct membership *m = NULL;
    assert_int_equal(membership_new(&w.heap.alloc, &content, &m), 0);
    return m;
}

static int get_nothing(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    return E_NOTFOUND;
}

/* Applies an entry in root's name whose `field` is the encoded `request`. */
static void apply(uint32_t field, const char *request)
{
    uint8_t entry[64];
    uint8_t *end = pb_write_bytes(entry, field, bytes_str(request));
    end = pb_write_bytes(end, FIELD_HEADER, bytes_str("\10\1\22\4root\30\77"));
    apply_result_free(rpc_fixture_apply(&w.f, bytes_of(entry, (size_t)(end - entry))));
}

/* The store has the key "k", with a lease. root may write, and joe may not. */
static void fill(void)
{
    struct mvcc *m = w.f.member.mvcc;
    const struct backend *b = &w.f.store.face;
    struct mvcc_run *run = NULL;
    struct backend_tx *tx = NULL;
    apply(FIELD_USER_ADD, "\n\4root\32\2\10\1");
    apply(FIELD_USER_ADD, "\n\3joe\32\2\10\1");
    apply(FIELD_USER_GRANT_ROLE, "\n\4root\22\4root");
    apply(FIELD_AUTH_ENABLE, "");
    apply(FIELD_LEASE_GRANT, "\10\74\20\1");
    apply(FIELD_PUT, "\n\1k\22\1v\30\1");
    assert_int_equal(mvcc_run_swap(m, &run), 0);
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    assert_int_equal(mvcc_run_write(run, b, tx, NULL), 0);
    assert_int_equal(b->commit(tx, NULL), 0);
    mvcc_run_retire(m, run);
}

static void plant_faults(void)
{
    struct rpc_member *m = &w.f.member;
    const uint64_t quota = APPLY_QUOTA_BYTES_DEFAULT;
    w.f.node.health.stand_in = has(CLOSED);
    w.removed = has(REMOVED);
    w.learner = has(LEARNER);
    w.f.shed = has(SHEDDING) ? RPC_SHED_GROWTH : RPC_SHED_NOTHING;
    w.admit.opts = (struct node_admit_opts){.quota_bytes = quota,
                                            .reserve_bytes = has(RESERVE) ? quota / 10 : 0,
                                            .memory_bytes = has(NO_MEMORY) ? VALUE_BYTES : 0,
                                            .apply = m->apply,
                                            .mvcc = m->mvcc,
                                            .status = &w.f.node,
                                            .alloc = &w.heap.alloc};
    if (has(RESERVE)) apply_set_store_bytes(m->apply, quota - BYTES_MAX);
    if (has(QUOTA)) apply_set_store_bytes(m->apply, quota - VALUE_BYTES);
    if (has(RANGE_36)) m->members = members_with_36;
    w.f.node.damaged = has(DAMAGED) || has(COLD);
    if (has(DAMAGED)) w.f.store.face.get = get_nothing;
    if (has(TOO_LARGE)) m->request_bytes_max = VALUE_BYTES;
    if (has(COLD)) w.thread->page_waits.cold_gets = ROUNDS_MAX;
}

static void on_output(void *arg, struct grpc_conn *conn)
{
    fail_msg("there is no connection");
}

static void begin(unsigned faults)
{
    struct rpc_member *m = &w.f.member;
    memset(&w, 0, sizeof w);
    w.faults = faults;
    test_heap_init(&w.heap);
    arena_init(&w.arena, &w.heap.alloc, BYTES_MAX);
    rpc_fixture_init(&w.f, &w.heap.alloc);
    w.f.node.sole_voter = true;
    m->learner = &w.learner;
    m->removed = &w.removed;
    m->admit = &w.admit;
    m->submit = submit;
    m->work = work;
    m->page_waits = page_waits;
    m->status = status;
    m->space = space;
    fill();
    assert_int_equal(lease_new(&(struct lease_config){.ttl_s_min = 1, .retry_ns = 1}, &w.heap.alloc,
                               &w.no_leases),
                     0);
    assert_int_equal(loop_new(&w.heap.alloc, &w.loop, NULL), 0);
    assert_int_equal(rpc_thread_new(m, w.loop, &w.heap.alloc, on_output, NULL, &w.thread), 0);
    plant_faults();
}

static void end(void)
{
    loop_run_once(w.loop);
    assert_int_equal(w.admit.small_bytes + w.admit.large_bytes, 0);
    rpc_thread_free(w.thread);
    loop_free(w.loop);
    lease_free(w.no_leases);
    rpc_fixture_deinit(&w.f);
    arena_deinit(&w.arena);
    test_heap_check_empty(&w.heap);
}

/* --- the client ------------------------------------------------------------------------------- */

static const ProtobufCMessage *request_of(enum method method, bool keeps_lease)
{
    static Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    char filler[VALUE_BYTES + 1] = "";
    memset(filler, 'z', VALUE_BYTES);
    const char *key = has(INVALID) ? "" : "k";
    Etcdserverpb__DeleteRangeRequest *del = delete_of(&w.arena, key, filler);
    Etcdserverpb__PutRequest *put = put_of(&w.arena, key, filler);
    Etcdserverpb__RangeRequest *range = range_of(&w.arena, "k", "");
    txn_request *txn = txn_new(&w.arena);
    put->prev_kv = del->prev_kv = true;
    put->ignore_lease = keeps_lease;
    range->revision = has(RANGE_36) ? 1000 : 0;
    txn_success(&w.arena, txn, op_put(&w.arena, put));
    txn_success(&w.arena, txn, op_range(&w.arena, range));
    const ProtobufCMessage *all[] = {&put->base, &del->base, &txn->base, &grant.base};
    return all[method];
}

static void await_end(struct rpc_local *call)
{
    struct rpc_piece piece;
    for (int i = 0; rpc_local_read(call, &piece) != 0; i++) {
        assert_true(i < ROUNDS_MAX);
        rpc_thread_submit(w.thread);
        loop_run_once(w.loop);
    }
    const struct rpc_local_status s = rpc_local_status(call);
    (void)snprintf(w.error, sizeof w.error, "%.*s", (int)s.text.len, (const char *)s.text.data);
    if (s.code == GRPC_INTERNAL) (void)snprintf(w.error, sizeof w.error, "%s", err_text(E_PROTO));
}

/* Leaves the text of the call's error in `w.error`. */
static void call(enum method method, bool keeps_lease)
{
    static const char *const NAMES[] = {"Put", "DeleteRange", "Txn", "LeaseGrant"};
    const char *service = method == GRANT ? "etcdserverpb.Lease" : "etcdserverpb.KV";
    const struct rpc_local_opts opts = {
        .method = rpc_method_find(service, NAMES[method]),
        .metadata = {.token = has(BAD_TOKEN) ? bytes_str("x") : (struct bytes){0},
                     .api_version = bytes_str(has(API_VERSION) ? "\xff" : "3.7"),
                     .wants_leader = true},
        .common_name = bytes_str(has(DENIED) ? "joe" : "root"),
        .on_ready = rpc_fixture_nothing};
    struct rpc_local *local = NULL;
    struct buf msg;
    const int rc = rpc_local_open(w.thread, &opts, &local);
    if (rc < 0) {
        (void)snprintf(w.error, sizeof w.error, "%s", err_text(rc));
        return;
    }
    buf_init(&msg, &w.heap.alloc, BYTES_MAX);
    assert_int_equal(pb_pack(request_of(method, keeps_lease), &msg), 0);
    if (has(MALFORMED)) assert_int_equal(buf_put_u8(&msg, 0xff), 0);
    w.removed = has(LEAVES);
    rpc_local_send(local, buf_bytes(&msg));
    buf_deinit(&msg);
    await_end(local);
    rpc_local_close(local);
}

/* --- pairs of faults -------------------------------------------------------------------------- */

static size_t rank(enum method method, enum fault fault)
{
    size_t i = 0;
    while (ORDERS[method][i] != fault && ORDERS[method][i] != NONE)
        i++;
    return i;
}

static enum fault winner_of(enum method method, enum fault a, enum fault b)
{
    const enum fault *order = ORDERS[method];
    const size_t i = rank(method, a);
    const size_t k = rank(method, b);
    const enum fault earlier = order[i < k ? i : k];
    const enum fault later = order[i < k ? k : i];
    return overtakes(method, later, earlier) ? later : earlier;
}

/* Several faults share E_QUOTA, and differ in whether they raise the alarm. */
static void expect_winner(enum method method, enum fault a, enum fault b)
{
    const enum fault winner = winner_of(method, a, b);
    const char *expected = winner == NONE ? "" : err_text(ERRORS[winner]);
    begin(WITH(a) | WITH(b));
    call(method, has(LOST_LEASE));
    const bool raised = strstr(w.waits, "alarm") != NULL;
    if (strcmp(w.error, expected) != 0 || raised != (winner == QUOTA || winner == DISK_LOW))
        fail_msg("faults %d and %d: expected \"%s\", got \"%s\" after \"%s\"", a, b, expected,
                 w.error, w.waits);
    end();
}

static void expect_order(enum method method)
{
    for (enum fault a = NONE; a < COLD; a++) {
        for (enum fault b = a; b < COLD; b++)
            expect_winner(method, a, b);
    }
}

static void each_pair_of_faults_of_a_put_has_its_winner(void **state)
{
    expect_order(PUT);
}

static void each_pair_of_faults_of_a_delete_has_its_winner(void **state)
{
    expect_order(DELETE);
}

static void each_pair_of_faults_of_a_txn_has_its_winner(void **state)
{
    expect_order(TXN);
}

/* --- waits ------------------------------------------------------------------------------------ */

static void disarm(void)
{
    w.faults &= ~WITH(DISK_ALARM);
}

static void fill_the_disk(void)
{
    w.faults |= WITH(DISK_LOW);
}

static void make_joe_root(void)
{
    apply(FIELD_USER_GRANT_ROLE, "\n\3joe\22\4root");
}

static const struct story {
    enum method method;
    bool keeps_lease;
    unsigned faults;
    void (*while_reading)(void);
    const char *waits;
    int error;
} STORIES[] = {
    {PUT, false, 0, NULL, "entry ", 0},
    {PUT, true, 0, NULL, "leases entry ", 0},
    {PUT, true, WITH(COLD), NULL, "worker leases entry ", 0},
    {TXN, true, WITH(COLD), NULL, "worker leases entry ", 0},
    {DELETE, false, WITH(COLD), NULL, "worker entry ", 0},
    {PUT, true, WITH(COLD) | WITH(DAMAGED), NULL, "worker ", E_CORRUPT},

    /* apply gives the denial, unless a check was skipped that protects upstream's members. */
    {PUT, false, WITH(DENIED) | WITH(COLD), NULL, "entry ", E_PERMISSION_DENIED},
    {PUT, true, WITH(DENIED), NULL, "read entry ", E_PERMISSION_DENIED},
    {TXN, true, WITH(DENIED), NULL, "read entry ", E_PERMISSION_DENIED},
    {PUT, false, WITH(DENIED) | WITH(RANGE_36), NULL, "entry ", E_PERMISSION_DENIED},
    {TXN, false, WITH(DENIED) | WITH(RANGE_36), NULL, "read ", E_PERMISSION_DENIED},
    {PUT, true, WITH(DENIED) | WITH(LOST_LEASE), make_joe_root, "read leases ", E_LEASE_NOT_FOUND},
    {TXN, true, WITH(DENIED) | WITH(DAMAGED), make_joe_root, "read ", E_CORRUPT},
    {TXN, false, WITH(DENIED) | WITH(RANGE_36), make_joe_root, "read ", E_FUTURE_REV},
    {TXN, false, WITH(DENIED) | WITH(INVALID) | WITH(RESERVE), NULL, "", E_PERMISSION_DENIED},

    /* Another member may have disarmed the alarm. */
    {PUT, false, WITH(DISK_ALARM), NULL, "read ", E_QUOTA},
    {PUT, false, WITH(DISK_ALARM), disarm, "read entry ", 0},
    {PUT, false, WITH(DISK_ALARM), fill_the_disk, "read alarm ", E_QUOTA},
    {TXN, true, WITH(DISK_ALARM) | WITH(COLD), disarm, "worker leases read entry ", 0},
    {GRANT, false, WITH(DISK_ALARM), NULL, "read ", E_QUOTA},
    {GRANT, false, WITH(DISK_ALARM), disarm, "read entry ", 0},
    {GRANT, false, WITH(DISK_LOW), NULL, "alarm ", E_QUOTA},
    {GRANT, false, WITH(RESERVE) | WITH(NO_MEMORY), NULL, "entry ", 0},
};

static void a_write_waits_once_for_each_thing_and_is_checked_again(void **state)
{
    for (const struct story *s = STORIES; s < STORIES + sizeof STORIES / sizeof *STORIES; s++) {
        const char *expected = s->error == 0 ? "" : err_text(s->error);
        begin(s->faults);
        w.while_reading = s->while_reading;
        call(s->method, s->keeps_lease);
        if (strcmp(w.error, expected) != 0 || strcmp(w.waits, s->waits) != 0)
            fail_msg("story %td: expected \"%s\" after \"%s\", got \"%s\" after \"%s\"",
                     s - STORIES, expected, s->waits, w.error, w.waits);
        end();
    }
}

static void a_full_quota_takes_the_one_write_that_frees_its_tombstones(void **state)
{
    for (enum fault full = RESERVE; full <= QUOTA; full++) {
        begin(WITH(full));
        w.admit.stuck_revision = mvcc_revision(w.f.member.mvcc);
        call(PUT, false);
        assert_string_equal(w.waits, "entry ");
        call(PUT, false);
        assert_string_equal(w.error, err_text(E_QUOTA));
        assert_null(strstr(w.waits, "entry entry"));
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_pair_of_faults_of_a_put_has_its_winner),
        cmocka_unit_test(each_pair_of_faults_of_a_delete_has_its_winner),
        cmocka_unit_test(each_pair_of_faults_of_a_txn_has_its_winner),
        cmocka_unit_test(a_write_waits_once_for_each_thing_and_is_checked_again),
        cmocka_unit_test(a_full_quota_takes_the_one_write_that_frees_its_tombstones),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
