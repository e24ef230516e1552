/* The apply half of a member of two, and three shards with a watcher each. The test stands for
 * raft and for the other threads, so it decides at which step each thing happens. */
#ifndef TEST_UNIT_RPC_STEPPED_H
#define TEST_UNIT_RPC_STEPPED_H

#include <stdlib.h>

#include "alarm/alarm.h"
#include "apply_build.h"
#include "base/err.h"
#include "fake_backend.h"
#include "membership/membership.h"
#include "node/node_apply.h"
#include "node/node_lease.h"
#include "node/node_pause.h"
#include "pb/pack.h"
#include "test_heap.h"
#include "watch/publish.h"
#include "watch/watch.h"
#include "watch/watch_pause.h"

#define MUST(call) assert_int_equal(call, 0)

enum { SELF = 1, SHARDS = 3, UNSLICED = 1 << 20, TEXT_BYTES_MAX = 1 << 20, STEPS_MAX = 10000 };
#define STEPPED_TICK_NS INT64_C(100000000)

struct tables {
    struct fake_backend backend;
    struct node_store store;
};

struct call {
    struct node_waiter waiter; /* first */
    bool answered;
    int error;
    struct apply_result *result;
};

struct watching {
    struct watch_shard *shard;
    struct watch_stream stream;
    struct watch_watcher watcher;
    struct buf events;
};

static struct stepped {
    struct test_heap heap;
    struct arena arena;
    struct tables first, second;
    struct tables *tables; /* the present ones */
    struct node_ids ids;
    struct node_status status;
    struct node_apply *apply;
    uint32_t budget;
    int64_t now_ns;
    raft_index index;
    raft_term term;

    /* Work that was handed out. A commit, a defragmentation and an install wait for the test. */
    struct node_apply_output commit;
    bool commits, conf_changes, defragments, installs, stopped;
    bool eager;      /* a commit ends at the next step */
    bool loses_rows; /* the apply half finds no row in the store */

    struct watch_publisher publisher;
    struct watch_large_set large;
    struct watching watching[SHARDS];
    struct watch_shard *stepping;
    bool watchers_rest; /* their threads do not run */
} m;

/* --- stores --- */

static inline void no_lock(void *arg)
{
    (void)arg;
}

static inline void copy_rows(const struct backend *from, const struct backend *to)
{
    struct backend_read *read = NULL;
    struct backend_tx *tx = NULL;
    MUST(from->read_begin(from->arg, &read, NULL));
    MUST(to->begin(to->arg, &tx, NULL));
    for (enum table t = 0; t < TABLE_COUNT; t++) {
        struct backend_cursor *c = NULL;
        struct bytes k = BYTES_EMPTY;
        struct bytes v = BYTES_EMPTY;
        MUST(from->cursor_open(read, t, &c));
        for (int rc = from->seek(c, BYTES_EMPTY, &k, &v); rc == 0; rc = from->next(c, &k, &v))
            MUST(to->put(tx, t, k, v, NULL));
        from->cursor_close(c);
    }
    MUST(to->commit(tx, NULL));
    from->read_end(read);
}

static inline void attach_key(void *arg, struct bytes key, int64_t lease)
{
    MUST(lease_attach(arg, lease, key));
}

static inline void load_leases(const struct backend *b, struct backend_read *read,
                               struct lease_table *leases)
{
    struct backend_cursor *c = NULL;
    struct bytes v = BYTES_EMPTY;
    MUST(b->cursor_open(read, TABLE_LEASE, &c));
    for (int rc = b->seek(c, BYTES_EMPTY, NULL, &v); rc == 0; rc = b->next(c, NULL, &v))
        MUST(lease_load(leases, v, NULL));
    b->cursor_close(c);
}

/* Loads a copy of `rows`, or an empty store. */
static inline void tables_open(struct tables *t, const struct fake_backend *rows)
{
    static const struct rwlock LOCK = {no_lock, no_lock, no_lock, no_lock, NULL};
    const struct alloc *alloc = &m.heap.alloc;
    const struct backend *b = &t->backend.face;
    struct node_store *s = &t->store;
    struct backend_read *read = NULL;
    fake_backend_init(&t->backend);
    if (rows != NULL) copy_rows(&rows->face, b);
    MUST(b->read_begin(b->arg, &read, NULL));
    MUST(lease_new(&(struct lease_config){.ttl_s_min = 1, .retry_ns = 1}, alloc, &s->leases));
    load_leases(b, read, s->leases);
    const struct mvcc_opts opts = {.alloc = alloc,
                                   .index_lock = &LOCK,
                                   .backend = b,
                                   .on_lease = attach_key,
                                   .arg = s->leases};
    MUST(mvcc_open(&opts, &s->mvcc, NULL));
    MUST(membership_load(alloc, b, read, &s->start.members, NULL));
    MUST(alarm_load(alloc, b, read, &s->start.alarms, NULL));
    s->start.consistent_index = mvcc_applied_index(s->mvcc);
    s->start.consistent_term = mvcc_applied_term(s->mvcc);
    b->read_end(read);
    m.tables = t;
}

static inline void tables_close(struct tables *t)
{
    if (t->store.mvcc == NULL) return;
    mvcc_free(t->store.mvcc);
    lease_free(t->store.leases);
    membership_unref(t->store.start.members);
    alarm_unref(t->store.start.alarms);
    fake_backend_deinit(&t->backend);
}

/* The handle of readers. */
static inline struct mvcc *store(void)
{
    return m.first.store.mvcc;
}

/* --- the watchers --- */

static inline bool is_writable(void *arg, struct watch_stream *stream)
{
    return true;
}

static inline int on_events(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    for (size_t i = 0; i < out->piece_count; i++)
        MUST(buf_put_bytes(arg, out->pieces[i].bytes));
    return 0;
}

static inline int on_overtaken(void *arg, struct watch_watcher *w, int64_t compacted)
{
    return buf_put_bytes(arg, bytes_str("compacted"));
}

static inline void on_failed(void *arg, struct watch_watcher *w, int rc)
{
    fail_msg("the watcher fails with %s", err_symbol(rc));
}

static inline void *next_shard(void *arg, size_t *at)
{
    return *at < SHARDS ? m.watching[(*at)++].shard : NULL;
}

static inline void feed(void *owner, int64_t to, struct watch_batch *batch)
{
    watch_shard_publish(owner, to, batch);
}

/* Previous values are encoded within a step, so the other shards run inside that step. */
static inline void on_large_unlock(void *arg)
{
    struct watch_shard *outer = m.stepping;
    bool encodes = false;
    for (const struct watch_large *e = m.large.at; e < m.large.at + WATCH_LARGE_MAX; e++)
        encodes |= e->key.kind == WATCH_LARGE_PREV && e->maker != NULL;
    if (outer == NULL || !encodes) return;
    m.stepping = NULL;
    for (const struct watching *w = m.watching; w < m.watching + SHARDS; w++) {
        while (w->shard != outer && watch_shard_step(w->shard) > 0)
            continue;
    }
}

/* Every deletion counts as large. */
static inline void watch_from(struct watching *w, const char *key, bool prev_kv)
{
    const struct watch_opts opts = {
        .mvcc = store(),
        .alloc = &m.heap.alloc,
        .large = &m.large,
        .deletion_bytes_max = 1,
        .prev_rows_max = 2,
        .sink = {&w->events, is_writable, on_events, on_overtaken, NULL, on_failed}};
    int64_t revision = 0;
    MUST(watch_shard_new(&opts, &w->shard));
    watch_stream_open(&w->stream, w->shard);
    w->watcher =
        (struct watch_watcher){.key = bytes_str(key), .end = bytes_str("z"), .prev_kv = prev_kv};
    MUST(watch_add(&w->watcher, &w->stream, &revision));
    buf_init(&w->events, &m.heap.alloc, TEXT_BYTES_MAX);
}

static inline void watch_all(void)
{
    static const struct rwlock LOCK = {.write = no_lock, .write_done = on_large_unlock};
    m.large.lock = &LOCK;
    for (size_t i = 0; i < SHARDS; i++)
        watch_from(&m.watching[i], i == 0 ? "k5" : "a", i > 0);
    m.publisher = (struct watch_publisher){.mvcc = store(),
                                           .alloc = &m.heap.alloc,
                                           .events_max = 4,
                                           .published = mvcc_revision(store()),
                                           .next = next_shard,
                                           .feed = feed};
}

/* Returns true if there is more. */
static inline bool step_watchers(void)
{
    bool more = false;
    for (const struct watching *w = m.watching; w < m.watching + SHARDS; w++) {
        const int64_t position = watch_shard_position(w->shard);
        m.stepping = w->shard;
        more |= watch_shard_step(w->shard) != 0 || position != watch_shard_position(w->shard);
        const bool others_ran = m.stepping == NULL;
        m.stepping = NULL;
        if (others_ran) return true;
    }
    return more;
}

/* --- steps --- */

static inline void note(struct node_to_apply n)
{
    MUST(node_apply_note(m.apply, &n));
}

static inline void end_commit(void)
{
    const struct backend *b = &m.tables->backend.face;
    struct mvcc_run *run = m.commit.u.commit.run;
    struct mvcc_portion *portion = m.commit.u.commit.portion;
    struct backend_tx *tx = NULL;
    if (!m.commits) return;
    m.commits = false;
    MUST(b->begin(b->arg, &tx, NULL));
    if (run != NULL) MUST(mvcc_run_write(run, b, tx, NULL));
    if (portion != NULL) MUST(mvcc_portion_write(portion, b, tx, NULL));
    MUST(b->commit(tx, NULL));
    node_apply_committed(m.apply, run, portion, 1);
}

static inline void end_conf_change(void)
{
    if (!m.conf_changes) return;
    m.conf_changes = false;
    struct raft_conf_state *conf = alloc_zero(&m.heap.alloc, sizeof *conf);
    note((struct node_to_apply){.kind = NODE_CONF_DONE, .conf = conf});
}

static inline void list_portion(struct mvcc_compact *job)
{
    struct mvcc_portion *portion = NULL;
    while (portion == NULL)
        assert_true(mvcc_compact_list(job, 1, &portion, NULL) >= 0);
    node_apply_portion(m.apply, portion);
}

static inline void take_note(struct node_to_raft *n)
{
    m.conf_changes |= n->kind == NODE_CONF_CHANGE;
    if (n->kind == NODE_APPLIED && n->ack)
        note((struct node_to_apply){.kind = NODE_NOTED, .index = n->index});
    node_to_raft_deinit(n);
}

static inline void take_reply(const struct node_reply *reply)
{
    struct call *c = (struct call *)reply->waiter;
    assert_false(c->answered);
    c->answered = true;
    c->error = reply->error;
    c->result = reply->result;
}

static inline void take_output(struct node_apply_output *o)
{
    if (o->kind == NODE_APPLY_FATAL) fail_msg("%s", o->u.fatal->text);
    if (o->kind == NODE_APPLY_REPLY) take_reply(&o->u.reply);
    if (o->kind == NODE_APPLY_NOTE) take_note(&o->u.note);
    if (o->kind == NODE_APPLY_COMPACT) list_portion(o->u.job);
    if (o->kind == NODE_APPLY_ALARMS) alarm_unref(o->u.alarms);
    if (o->kind == NODE_APPLY_MEMBERS || o->kind == NODE_APPLY_ASK_VERSIONS)
        membership_unref(o->u.members);
    if (o->kind == NODE_APPLY_COMMIT) m.commit = *o;
    m.commits |= o->kind == NODE_APPLY_COMMIT;
    m.defragments |= o->kind == NODE_APPLY_DEFRAGMENT;
    m.installs |= o->kind == NODE_APPLY_INSTALL;
    m.stopped |= o->kind == NODE_APPLY_STOPPED;
}

static inline int get_nothing(struct backend_read *r, enum table t, struct bytes key,
                              struct bytes *value)
{
    return E_NOTFOUND;
}

/* Runs the apply half once, and the watchers' threads briefly. Returns true if there is more. */
static inline bool step(void)
{
    struct backend *b = &m.tables->backend.face;
    const struct backend intact = *b;
    struct node_apply_output o;
    if (m.eager) end_commit();
    end_conf_change();
    if (m.loses_rows) b->get = get_nothing;
    bool more = node_apply_run(m.apply, m.now_ns, m.budget);
    *b = intact;
    for (; node_apply_take(m.apply, &o) > 0; more = true)
        take_output(&o);
    watch_publish(&m.publisher);
    return (!m.watchers_rest && step_watchers()) || more;
}

static inline void settle(void)
{
    for (int i = 0; step(); i++)
        assert_true(i < STEPS_MAX);
}

/* --- entries --- */

static inline void append(enum raft_entry_type type, struct bytes data)
{
    struct raft_entry *e = alloc_new(&m.heap.alloc, sizeof *e);
    *e = (struct raft_entry){.index = ++m.index, .term = m.term, .type = type};
    if (data.len > 0) e->data = rcbuf_copy(&m.heap.alloc, data);
    note((struct node_to_apply){
        .kind = NODE_SPAN, .index = m.index, .entries = e, .entry_count = 1});
}

/* Returns the ID for an entry that `c`, if not NULL, waits for. */
static inline uint64_t await_entry(struct call *c)
{
    const uint64_t id = m.index + 1;
    if (c == NULL) return id;
    *c = (struct call){.waiter = {.request_id = id, .term = m.term}};
    note((struct node_to_apply){.kind = NODE_REGISTER, .waiter = &c->waiter});
    return id;
}

typedef Etcdserverpb__InternalRaftRequest raft_request;
#define APPEND(call, ...) append_request(call, (raft_request){__VA_ARGS__})

static inline void append_request(struct call *c, raft_request request)
{
    Etcdserverpb__RequestHeader header = ETCDSERVERPB__REQUEST_HEADER__INIT;
    struct buf data;
    header.id = await_entry(c);
    request.base =
        (ProtobufCMessage)PROTOBUF_C_MESSAGE_INIT(&etcdserverpb__internal_raft_request__descriptor);
    request.header = &header;
    buf_init(&data, &m.heap.alloc, TEXT_BYTES_MAX);
    MUST(pb_pack(&request.base, &data));
    append(RAFT_ENTRY_NORMAL, buf_bytes(&data));
    buf_deinit(&data);
}

static inline void append_member(struct call *c, unsigned id)
{
    char json[64];
    struct buf data;
    (void)snprintf(json, sizeof json, "{\"id\":%u,\"peerURLs\":[\"http://m%u:2380\"]}", id, id);
    const struct pb_conf_change change = {
        .id = await_entry(c), .type = PB_ADD_NODE, .node_id = id, .context = bytes_str(json)};
    buf_init(&data, &m.heap.alloc, TEXT_BYTES_MAX);
    MUST(pb_conf_change_put(&change, &data));
    append(RAFT_ENTRY_CONF_CHANGE, buf_bytes(&data));
    buf_deinit(&data);
}

/* The member loses the lead, if it has it, and wins the next term. */
static inline void elect(void)
{
    note((struct node_to_apply){.kind = NODE_LOST, .term = m.term});
    note((struct node_to_apply){.kind = NODE_LEADER, .term = ++m.term});
    append(RAFT_ENTRY_NORMAL, BYTES_EMPTY);
}

/* --- start and stop --- */

/* Starts on a copy of `rows`, which may be NULL. */
static inline void start(const struct fake_backend *rows)
{
    m = (struct stepped){.budget = UNSLICED, .now_ns = 1, .eager = true};
    test_heap_init(&m.heap);
    arena_init(&m.arena, &m.heap.alloc, TEXT_BYTES_MAX);
    tables_open(&m.first, rows);
    node_ids_init(&m.ids, SELF, 1);
    const struct node_store *s = &m.first.store;
    m.index = s->start.consistent_index;
    m.term = s->start.consistent_term;
    const struct node_apply_opts opts = {
        .apply = {.member_id = SELF, .mvcc = s->mvcc, .leases = s->leases, .alloc = &m.heap.alloc},
        .tick_ns = STEPPED_TICK_NS,
        .election_ticks = 10,
        .commit_interval_ns = STEPPED_TICK_NS,
        .snapshot_count = UINT32_MAX,
        .replay_index = m.index,
        .ready = true,
        .ids = &m.ids,
        .status = &m.status};
    MUST(node_apply_new(&opts, &s->start, &m.apply, NULL));
    watch_all();
}

/* Stops cleanly, and gives the rows of the store. */
static inline void stop_member(struct fake_backend *rows)
{
    note((struct node_to_apply){.kind = NODE_STOPPING});
    settle();
    assert_true(m.stopped);
    fake_backend_init(rows);
    copy_rows(&m.tables->backend.face, &rows->face);
    for (struct watching *w = m.watching; w < m.watching + SHARDS; w++) {
        watch_remove(&w->watcher);
        watch_stream_close(&w->stream);
        watch_shard_free(w->shard);
        buf_deinit(&w->events);
    }
    watch_large_set_deinit(&m.large);
    node_apply_free(m.apply);
    tables_close(&m.first);
    tables_close(&m.second);
    arena_deinit(&m.arena);
    test_heap_check_empty(&m.heap);
}

#endif
