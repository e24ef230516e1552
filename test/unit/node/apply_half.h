/* The apply half alone. The test acts as its raft half and its driver, and compares everything that
 * comes out, as words: the outputs, the answers about leases, and the changes of the status.
 *
 * The member has the ID 1, and begins ready, at index 10 of term 2. No timer commits its store. */
#ifndef TEST_UNIT_NODE_APPLY_HALF_H
#define TEST_UNIT_NODE_APPLY_HALF_H

#include "node_member.h"

#include "health/health_int.h"
#include "health/lineage.h"
#include "log_lines.h"
#include "message.h"
#include "node/node_apply_int.h"
#include "node/node_repair.h"

#define MS       INT64_C(1000000)
#define SECOND   (1000 * MS)
#define TICK     MEMBER_TICK_NS
#define ELECTION (10 * TICK)
#define TIMEOUT  (7 * SECOND)

/* Makes the call, and lets the half work until it rests. */
#define DO(call, words) ((void)(call), work(), expect(words, __FILE__, __LINE__))
/* The call alone gives these words. */
#define ALONE(call, words) ((void)(call), expect(words, __FILE__, __LINE__))
/* Nothing happens for `ns`, and then this, to the nanosecond. */
#define AFTER(ns, words) (DO(pass((ns)-1), ""), DO(pass(1), words))

#define NOTE(...) note((struct node_to_apply){.kind = __VA_ARGS__})
#define PACK(...)                                                                                  \
    pack(NEW(Etcdserverpb__InternalRaftRequest, etcdserverpb__internal_raft_request, __VA_ARGS__))
#define CASE(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

enum { FOREIGN_ID = 77, PROPOSALS_MAX = 1024, FLAGS = 6 };

static struct member_world w; /* large; has the tables, and the work that is handed out */
static struct log_lines said, logged;
static struct alloc plain_alloc;

static struct half {
    struct node_apply_opts opts; /* these four may be changed before start() */
    const char *members;         /* from ID 1 on: a voter (v), a learner (l), removed (r), none */
    const char *version;
    raft_index last; /* of the entries that were handed over */
    raft_term term;
    bool unsynced; /* the WAL does not have the entries that follow */
    uint64_t id;   /* of the next request */
    uint32_t budget;
    struct node_waiter waiters[26]; /* named a to z */
    struct rcbuf *proposals[PROPOSALS_MAX];
    size_t proposal_count;
    struct membership *asked;
    struct node_store old; /* that an install has replaced */
    size_t refusals;       /* of memory for the queue of outputs, that are still to come */
    bool flags[FLAGS];
    char word[128];
    unsigned repeats;
} h;

/* --- what comes out --------------------------------------------------------------------------- */

__attribute__((format(printf, 1, 2))) static inline void say(const char *format, ...)
{
    char word[sizeof h.word];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(word, sizeof word, format, args);
    va_end(args);
    if (strcmp(word, h.word) != 0 && h.repeats > 0) {
        log_lines_add(&said, "%s%s", said.len > 0 ? " " : "", h.word);
        if (h.repeats > 1) log_lines_add(&said, "*%u", h.repeats);
        h.repeats = 0;
    }
    memcpy(h.word, word, sizeof word);
    h.repeats += word[0] != '\0';
}

/* A proposal that is valid only in one term ends with "@" and that term. */
static inline void say_proposal(struct bytes data, raft_term term)
{
    Etcdserverpb__InternalRaftRequest *r =
        etcdserverpb__internal_raft_request__unpack(NULL, data.len, data.data);
    char at[16] = "";
    if (term != 0) (void)snprintf(at, sizeof at, "@%d", (int)term);
    assert_true(node_ids_gave(&w.ids, r->header->id));
    if (r->lease_revoke != NULL) say("revoke%s%s", at, r->header->username);
    if (r->cluster_version_set != NULL) say("version=%s%s", r->cluster_version_set->ver, at);
    if (r->downgrade_info_set != NULL) say("downgrade=%d%s", r->downgrade_info_set->enabled, at);
    if (r->cluster_member_attr_set != NULL) say("publish%s", at);
    if (r->alarm != NULL)
        say("%s=%d%s%s", r->alarm->action == 1 ? "raise" : "clear", (int)r->alarm->memberid, at,
            node_ids_is_for_disk(&w.ids, r->header->id) ? "-for-disk" : "");
    if (r->lease_checkpoint != NULL)
        say("checkpoints=%zux%ds%s", r->lease_checkpoint->n_checkpoints,
            (int)r->lease_checkpoint->checkpoints[0]->remaining_ttl, at);
    if (r->lease_revoke == NULL) assert_string_equal(r->header->username, "");
    etcdserverpb__internal_raft_request__free_unpacked(r, NULL);
}

static inline void take_note(struct node_to_raft *n)
{
    static const char *const NAMES[] = {"ack",     "switch",   "",      "repeat", "confirm",
                                        "damaged", "repaired", "floor", "barrier"};
    if (n->kind == NODE_PROPOSE) {
        say_proposal(rcbuf_bytes(n->data), n->term);
        assert_true(h.proposal_count < PROPOSALS_MAX);
        h.proposals[h.proposal_count++] = rcbuf_ref(n->data);
    } else if (n->kind != NODE_APPLIED || n->ack) {
        say("%s%s%.0d%s%s", NAMES[n->kind], n->index != 0 ? "=" : "", (int)n->index,
            n->unusable ? "-unusable" : "", n->abandoned ? "-abandoned" : "");
    }
    node_to_raft_deinit(n);
}

/* A reply that has a result ends with "+". */
static inline bool on_output(struct member_world *world, struct node_apply_output *o)
{
    static const char *const NAMES[] = {"",
                                        "",
                                        "",
                                        "compact",
                                        "",
                                        "members",
                                        "alarms",
                                        "peer",
                                        "install",
                                        "defragment",
                                        "cancel",
                                        "ask-versions",
                                        "ask-learner",
                                        "",
                                        "ready",
                                        "stopped",
                                        "removed",
                                        "fatal"};
    const struct node_reply *r = &o->u.reply;
    if (NAMES[o->kind][0] != '\0') say("%s", NAMES[o->kind]);
    if (o->kind == NODE_APPLY_NOTE) take_note(&o->u.note);
    if (o->kind == NODE_APPLY_COMMIT)
        say("commit=%.0d%s", o->u.commit.run == NULL ? 0 : (int)mvcc_run_index(o->u.commit.run),
            o->u.commit.portion == NULL ? "" : "portion");
    if (o->kind == NODE_APPLY_SNAPSHOT) say("snapshot=%d", (int)o->u.snapshot.index);
    if (o->kind == NODE_APPLY_STORAGE_VERSION) say("storage=%u", etcd_version_minor(o->u.version));
    if (o->kind == NODE_APPLY_ASK_VERSIONS) h.asked = membership_ref(o->u.members);
    if (o->kind != NODE_APPLY_REPLY) return o->kind == NODE_APPLY_NOTE;
    say("%c:%s%s", 'a' + (int)(r->waiter - h.waiters), r->error == 0 ? "ok" : err_symbol(r->error),
        r->result != NULL ? "+" : "");
    assert_true(r->waiter->held == NULL && r->waiter->entry == NULL);
    apply_result_free(r->result);
    return true;
}

static inline void say_answer(struct node_lease_question *q)
{
    if (q->error != 0) {
        say("%s", err_symbol(q->error));
    } else if (q->leader != 0) {
        say("ask=%d", (int)q->leader);
    } else if (q->ask == NODE_LEASE_RENEW) {
        say("renewed=%zux%ds", q->done, (int)q->renewals[q->done - 1].ttl_s);
    } else {
        say("left=%d/%ds,%zuB", (int)q->left_s, (int)q->granted_s, q->list.len);
    }
    buf_deinit(&q->list);
}

static inline void take(void)
{
    for (struct node_apply_output o; node_apply_take(w.apply, &o) > 0;)
        member_apply_output(&w, &o);
    for (struct node_lease_question *q; (q = node_apply_answered(w.apply)) != NULL;)
        say_answer(q);
}

static inline void forget(void)
{
    take();
    h.repeats = 0;
    log_lines_init(&said);
}

static inline void expect(const char *words, const char *file, int line)
{
    static const char *const NAMES[FLAGS] = {"damage",  "stuck", "awaited",
                                             "trickle", "disk",  "disks"};
    const struct node_status *s = &w.status;
    const bool flags[FLAGS] = {s->damaged,  s->compaction_stuck,  s->compaction_awaited,
                               s->trickles, s->health.disk_alarm, s->others_disk_alarms};
    take();
    for (size_t i = 0; i < FLAGS; i++) {
        if (flags[i] != h.flags[i]) say("%c%s", flags[i] ? '+' : '-', NAMES[i]);
        h.flags[i] = flags[i];
    }
    say("%s", "");
    _assert_string_equal(said.text, words, file, line);
    log_lines_init(&said);
}

/* --- work and time ---------------------------------------------------------------------------- */

static inline void *resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    if (h.refusals == 0 || old != w.apply->out)
        return plain_alloc.resize(arg, old, old_bytes, new_bytes);
    h.refusals--;
    return NULL;
}

/* Makes a call while the queue of outputs is full, and fails to grow so many times. */
static inline void crowded_for(size_t refusals, void (*call)(void))
{
    take();
    assert_int_equal(node__apply_reserve(w.apply, 1), 0);
    struct node__window *queue = &w.apply->out_at;
    const size_t filled = queue->end = queue->cap;
    h.refusals = refusals;
    call();
    h.refusals = 0;
    queue->head = filled - 1;
    node__drop_first(queue);
}

static inline void crowded(void (*call)(void))
{
    crowded_for(SIZE_MAX, call);
}

static inline bool run(void)
{
    return node_apply_run(w.apply, w.now_ns, h.budget);
}

static inline void run_all(void)
{
    for (int runs = 0; run(); runs++)
        assert_true(runs < 10000);
}

static inline void tick(void)
{
    node_apply_tick(w.apply, w.now_ns);
}

/* Work that finds no memory for its output must follow with the next run, so each first fails in
 * that way. Only a leader's work may wait for a later tick. */
static inline void work(void)
{
    if (w.apply->lead_term == 0) crowded(run_all);
    run_all();
    take();
}

static inline void pass(int64_t ns)
{
    for (; ns > 0; ns -= TICK) {
        w.now_ns += ns < TICK ? ns : TICK;
        if (w.apply->lead_term == 0) crowded(tick);
        tick();
        work();
    }
}

/* --- the raft half's part --------------------------------------------------------------------- */

static inline void fail_note(void)
{
    assert_int_equal(node_apply_note(w.apply, &(struct node_to_apply){.kind = NODE_STOPPING}),
                     E_NOMEM);
}

static inline void note(struct node_to_apply n)
{
    crowded(fail_note);
    assert_int_equal(node_apply_note(w.apply, &n), 0);
    node_to_apply_deinit(&n, &w.heap.alloc);
}

/* Commits `count` entries with the same `data`, which it takes, as one span. */
static inline void hand(size_t count, enum raft_entry_type type, struct rcbuf *data)
{
    struct raft_entry *entries = alloc_new(&w.heap.alloc, count * sizeof *entries);
    for (size_t i = 0; i < count; i++)
        entries[i] = (struct raft_entry){h.term, ++h.last, type, rcbuf_ref(data)};
    rcbuf_unref(data);
    w.status.commit = h.last;
    NOTE(NODE_SPAN, h.unsynced ? 0 : h.last, .entries = entries, .entry_count = count);
}

static inline void empty(size_t count)
{
    hand(count, RAFT_ENTRY_NORMAL, NULL);
}

static inline void submit(struct rcbuf *data)
{
    hand(1, RAFT_ENTRY_NORMAL, data);
}

/* Commits the oldest proposals. */
static inline void accept_proposals(size_t count)
{
    assert_true(count <= h.proposal_count);
    for (size_t i = 0; i < count; i++)
        submit(h.proposals[i]);
    h.proposal_count -= count;
    memmove(h.proposals, h.proposals + count, h.proposal_count * sizeof(struct rcbuf *));
}

static inline void lose_proposals(void)
{
    while (h.proposal_count > 0)
        rcbuf_unref(h.proposals[--h.proposal_count]);
}

static inline struct node_waiter *waiter(char name)
{
    struct node_waiter *waiter = &h.waiters[name - 'a'];
    *waiter = (struct node_waiter){.request_id = node_ids_next(&w.ids), .term = h.term};
    return waiter;
}

/* Registers a waiter for the next request. */
static inline struct node_waiter *await(char name)
{
    NOTE(NODE_REGISTER, .waiter = waiter(name));
    h.id = h.waiters[name - 'a'].request_id;
    return &h.waiters[name - 'a'];
}

static inline struct node_waiter *read_at(char name, raft_index index)
{
    struct node_waiter *reader = waiter(name);
    reader->read = true;
    NOTE(NODE_READ_OK, index, .waiter = reader);
    return reader;
}

static inline uint64_t next_id(void)
{
    const uint64_t id = h.id;
    h.id = FOREIGN_ID;
    return id;
}

static inline struct rcbuf *pack(Etcdserverpb__InternalRaftRequest *r)
{
    r->header = NEW(Etcdserverpb__RequestHeader, etcdserverpb__request_header, next_id());
    struct rcbuf *data = rcbuf_new(&w.heap.alloc, protobuf_c_message_get_packed_size(&r->base));
    (void)protobuf_c_message_pack(&r->base, data->data);
    r->header = NULL;
    return data;
}

/* Returns a put whose entry has `bytes`, if that is more than a few dozen. */
static inline struct rcbuf *put_of_size(size_t bytes, const char *key, lease_id lease)
{
    static uint8_t zeros[4 << 20];
    Etcdserverpb__PutRequest put = {
        PB_BASE(etcdserverpb__put_request), pb_binary(bytes_str(key)), {bytes, zeros}, lease};
    struct rcbuf *data = PACK(.put = &put);
    if (bytes == 0) return data;
    put.value.len -= data->len - bytes;
    rcbuf_unref(data);
    data = PACK(.put = &put);
    assert_int_equal(data->len, bytes);
    return data;
}

static inline void put(size_t bytes)
{
    submit(put_of_size(bytes, "k", LEASE_NONE));
}

static inline void compact(int64_t revision)
{
    submit(PACK(.compaction = NEW(Etcdserverpb__CompactionRequest, etcdserverpb__compaction_request,
                                  revision, true)));
}

static inline void set_alarm(uint64_t member, enum alarm_type type, bool for_disk)
{
    const uint64_t id = for_disk ? node_ids_for_disk(node_ids_next(&w.ids)) : next_id();
    submit(node_alarm_entry(&w.heap.alloc, (struct pb_alarm){member, type}, id));
}

static inline void set_version(const char *version)
{
    submit(PACK(.cluster_version_set = NEW(Membershippb__ClusterVersionSetRequest,
                                           membershippb__cluster_version_set_request,
                                           (char *)(uintptr_t)version)));
}

static inline void change(enum pb_conf_change_type type, uint64_t member)
{
    char json[96];
    (void)snprintf(json, sizeof json, "{\"id\":%d,\"peerURLs\":[\"http://m:%d\"],\"isLearner\":%s}",
                   (int)member, (int)member, type == PB_ADD_LEARNER_NODE ? "true" : "false");
    const struct pb_conf_change cc = {next_id(), type, member, bytes_str(json)};
    struct rcbuf *data = rcbuf_new(&w.heap.alloc, pb_conf_change_size(&cc));
    (void)pb_conf_change_write(&cc, data->data);
    hand(1, RAFT_ENTRY_CONF_CHANGE, data);
}

static inline void switched(void)
{
    NOTE(NODE_CONF_DONE, .conf = alloc_zero(&w.heap.alloc, sizeof(struct raft_conf_state)));
}

/* Wins the next term, and commits its first entry. */
static inline void lead(void)
{
    w.status.term = ++h.term;
    NOTE(NODE_LEADER, .term = h.term);
    NOTE(NODE_LEAD, .id = 1);
    empty(1);
}

/* --- the driver's part ------------------------------------------------------------------------ */

static inline void flush(void)
{
    node_apply_flush(w.apply);
}

static inline void committed(void)
{
    assert_true(w.commit_waits);
    member_commit(&w);
}

static inline void snapshot_done(bool ok)
{
    w.snapshot_waits = false;
    node_apply_snapshot_done(w.apply, w.snapshot_index, ok);
}

/* Loads the tables of the store, and gives them the members of `h`. */
static inline struct apply_start open_store(raft_index index)
{
    struct apply_start start;
    struct backend_read *read;
    struct member members[RAFT_MEMBERS_MAX + 1];
    uint64_t removed[8];
    struct membership_content c = {members, .removed = removed, .version = bytes_str(h.version)};
    for (size_t i = 0; h.members[i] != '\0'; i++) {
        if (h.members[i] == 'r') removed[c.removed_count++] = i + 1;
        if (h.members[i] != 'v' && h.members[i] != 'l') continue;
        members[c.member_count++] = (struct member){.id = i + 1, .is_learner = h.members[i] == 'l'};
    }
    assert_int_equal(w.store.face.read_begin(w.store.face.arg, &read, NULL), 0);
    assert_int_equal(member_open_store(&w, &start, read, &(struct errmsg){""}), 0);
    w.store.face.read_end(read);
    membership_unref(w.members);
    assert_int_equal(membership_new(&w.heap.alloc, &c, &w.members), 0);
    return (struct apply_start){index, h.term, BYTES_EMPTY, w.members, w.alarms, NULL};
}

static inline void install(void)
{
    assert_int_equal(
        node_apply_installed(
            w.apply, &(struct node_store){w.mvcc,
                                          w.leases,
                                          {h.last, h.term, BYTES_EMPTY, w.members, w.alarms, NULL},
                                          ETCD_VERSION_OWN}),
        h.refusals > 0 ? E_NOMEM : 0);
}

/* Completes an INSTALL with a store at `h.last`, which has what was committed. */
static inline void installed(void)
{
    assert_null(h.old.mvcc);
    h.old = (struct node_store){.mvcc = w.mvcc, .leases = w.leases};
    membership_unref(w.members);
    alarm_unref(w.alarms);
    (void)open_store(h.last);
    crowded(install);
    install();
    assert_true(w.status.applied == h.last && node_apply_durable(w.apply) == h.last);
}

static inline void start(void)
{
    const struct apply_start store = open_store(h.last);
    h.opts.apply.mvcc = w.mvcc;
    h.opts.apply.leases = w.leases;
    h.opts.run_bytes_max = w.run_bytes_max;
    assert_int_equal(node_apply_new(&h.opts, &store, &w.apply, &(struct errmsg){""}), 0);
    assert_int_equal(node_ids_next(&w.ids) >> IDS_LOW_BITS, h.opts.apply.member_id);
    assert_int_equal(health_holding(&w.status.health.lineage.holding).revision, !h.opts.damaged);
    h.last = h.opts.replay_index;
    crowded(tick);
}

static inline int set_up(void **state)
{
    member_world_init(&w, 1);
    log_lines_init(&said);
    log_lines_init(&logged);
    plain_alloc = w.heap.alloc;
    w.heap.alloc.resize = resize;
    w.now_ns = 100 * SECOND;
    w.apply_hook = on_output;
    w.plant_store_ahead = true; /* there is no log to compare with */
    h = (struct half){.members = "vvv",
                      .version = UPSTREAM_CLUSTER_VERSION,
                      .last = 10,
                      .term = 2,
                      .id = FOREIGN_ID,
                      .budget = 1000};
    h.opts = (struct node_apply_opts){
        .apply = {.member_id = 1, .learners_max = 1, .alloc = &w.heap.alloc, .log = &logged.face},
        .tick_ns = TICK,
        .election_ticks = 10,
        .commit_interval_ns = 1000 * SECOND,
        .snapshot_count = 10000,
        .catchup_entries = 5000,
        .snapshot_index = 10,
        .replay_index = 10,
        .storage_version = ETCD_VERSION_OWN,
        .ready = true,
        .ids = &w.ids,
        .status = &w.status};
    return 0;
}

/* Ends the process at once. No memory may be left. */
static inline int tear_down(void **state)
{
    lose_proposals();
    mvcc_portion_free(w.portion);
    member_down(&w);
    membership_unref(h.asked);
    mvcc_free(h.old.mvcc);
    lease_free(h.old.leases);
    member_world_deinit(&w);
    return 0;
}

static inline void restart(void)
{
    (void)tear_down(NULL);
    (void)set_up(NULL);
}

#endif
