/* Three members of member.h in one thread, under one clock, on a network that delivers at once or
 * not at all. This file is the driver: it carries out what the nodes say, and decides nothing. */
#ifndef TEST_UNIT_NODE_CLUSTER_H
#define TEST_UNIT_NODE_CLUSTER_H

#include "node/node_lease.h"
#include "node_member.h"
#include "pb/raftpb.h"

enum { CLUSTER_SIZE = 3, ELECTION_TICKS = 10 };

struct peer {
    struct member_world w; /* first */
    bool cut;              /* nothing reaches it or leaves it */
    bool frozen;           /* it does not run */
    bool throttled;        /* the entries that it sends do not arrive */
    bool disk_stuck;
    bool apply_stuck; /* raft is not told what has been applied */
    etcd_version version;
    unsigned loads, snapshots_sent, installs, proposals_forwarded, reads_forwarded, acks_sent;
    etcd_version storage_version;
    struct fake_backend received; /* the store of a snapshot, until it is installed */
    bool has_received;
    struct mvcc *replaced;
    struct lease_table *replaced_leases;
};

static struct peer peers[CLUSTER_SIZE]; /* large */

static inline struct peer *peer_of(raft_id id)
{
    MEMBER_MUST(id >= 1 && id <= CLUSTER_SIZE);
    return &peers[id - 1];
}

static inline bool reaches(const struct peer *from, const struct peer *to)
{
    return !from->cut && !to->cut && !to->frozen;
}

static inline void clear_table(const struct backend *b, struct backend_tx *tx, enum table t)
{
    struct backend_read *read;
    struct backend_cursor *c;
    struct bytes k;
    struct bytes v;
    MEMBER_MUST(b->read_begin(b->arg, &read, NULL) == 0 && b->cursor_open(read, t, &c) == 0);
    for (int rc = b->seek(c, BYTES_EMPTY, &k, &v); rc == 0; rc = b->next(c, &k, &v))
        MEMBER_MUST(b->del(tx, t, k, NULL) == 0);
    b->cursor_close(c);
    b->read_end(read);
}

static inline void copy_store(const struct backend *from, const struct backend *to)
{
    struct backend_read *read;
    struct backend_tx *tx;
    MEMBER_MUST(from->read_begin(from->arg, &read, NULL) == 0);
    MEMBER_MUST(to->begin(to->arg, &tx, NULL) == 0);
    for (enum table t = 0; t < TABLE_COUNT; t++) {
        struct backend_cursor *c;
        struct bytes k;
        struct bytes v;
        clear_table(to, tx, t);
        MEMBER_MUST(from->cursor_open(read, t, &c) == 0);
        for (int rc = from->seek(c, BYTES_EMPTY, &k, &v); rc == 0; rc = from->next(c, &k, &v))
            MEMBER_MUST(to->put(tx, t, k, v, NULL) == 0);
        from->cursor_close(c);
    }
    MEMBER_MUST(to->commit(tx, NULL) == 0);
    from->read_end(read);
}

/* Entries are copied, since each member has a heap of its own. */
static inline void deliver(struct peer *from, struct raft_message *m)
{
    struct peer *to = peer_of(m->to);
    const struct alloc *alloc = &to->w.heap.alloc;
    struct raft_message copy = *m;
    from->proposals_forwarded += m->type == RAFT_MSG_PROP;
    from->reads_forwarded += m->type == RAFT_MSG_READ_INDEX;
    from->acks_sent += m->type == RAFT_MSG_APP_RESP;
    if (from->throttled && m->type == RAFT_MSG_APP && m->entry_count > 0) return;
    if (!reaches(from, to)) {
        node_raft_unreachable(from->w.raft, m->to);
        return;
    }
    MEMBER_MUST(raft_entries_copy(alloc, m->entries, m->entry_count, &copy.entries) == 0);
    for (size_t i = 0; i < copy.entry_count; i++) {
        struct rcbuf *data = copy.entries[i].data;
        if (data != NULL) copy.entries[i].data = rcbuf_copy(alloc, rcbuf_bytes(data));
        rcbuf_unref(data);
    }
    (void)node_raft_message(to->w.raft, &copy);
    raft_message_deinit(&copy, alloc);
}

static inline void send_snapshot(struct peer *from, struct raft_message *m)
{
    struct peer *to = peer_of(m->to);
    struct apply *applied = node_apply_core(from->w.apply);
    bool ok = reaches(from, to) && !to->has_received;
    while (ok && node_apply_durable(from->w.apply) < apply_index(applied)) {
        node_apply_flush(from->w.apply);
        member_apply_outputs(&from->w);
        member_commit(&from->w);
    }
    if (ok) {
        m->snapshot->meta.index = apply_index(applied);
        m->snapshot->meta.term = apply_term(applied);
        from->snapshots_sent++;
        to->has_received = node_raft_snapshot(to->w.raft, m);
    }
    if (ok && to->has_received) copy_store(&from->w.store.face, &to->received.face);
    node_raft_snapshot_sent(from->w.raft, m->to, ok);
}

static inline void load_entries(struct peer *p, const struct raft_load *load)
{
    static struct raft_entry log[MEMBER_RECS_MAX + 1];
    struct node_disk_state disk = {.snapshot_index = 0};
    struct raft_entry *entries = NULL;
    size_t count = (size_t)(load->hi - load->lo);
    (void)member_read_log(&p->w, &disk, log);
    p->loads++;
    MEMBER_MUST(raft_entries_copy(&p->w.heap.alloc, &log[load->lo], count, &entries) == 0);
    MEMBER_MUST(node_raft_loaded(p->w.raft, load, 0, entries, count) == 0);
}

static inline bool cluster_raft_hook(struct member_world *w, struct node_raft_output *o)
{
    struct peer *p = (struct peer *)w;
    if (o->kind == NODE_RAFT_LOAD) load_entries(p, &o->u.load);
    if (o->kind == NODE_RAFT_SEND) deliver(p, &o->u.message);
    if (o->kind == NODE_RAFT_SEND_SNAPSHOT) send_snapshot(p, &o->u.message);
    return o->kind == NODE_RAFT_LOAD; /* member.h frees the messages */
}

static inline void install(struct peer *p)
{
    struct member_world *w = &p->w;
    struct node_store store = {.storage_version = 0};
    struct backend_read *read;
    struct errmsg em = {""};
    MEMBER_MUST(p->has_received && p->replaced == NULL);
    copy_store(&p->received.face, &w->store.face);
    p->replaced = w->mvcc;
    p->replaced_leases = w->leases;
    membership_unref(w->members);
    alarm_unref(w->alarms);
    MEMBER_MUST(w->store.face.read_begin(w->store.face.arg, &read, &em) == 0);
    MEMBER_MUST(member_open_store(w, &store.start, read, &em) == 0);
    store.mvcc = w->mvcc;
    store.leases = w->leases;
    MEMBER_MUST(node_apply_installed(w->apply, &store) == 0);
    w->store.face.read_end(read);
    p->has_received = false;
    p->installs++;
}

static inline bool cluster_apply_hook(struct member_world *w, struct node_apply_output *o)
{
    struct peer *p = (struct peer *)w;
    etcd_version versions[CLUSTER_SIZE];
    if (o->kind == NODE_APPLY_INSTALL) install(p);
    if (o->kind == NODE_APPLY_STORAGE_VERSION) p->storage_version = o->u.version;
    if (o->kind != NODE_APPLY_ASK_VERSIONS) return false;
    for (size_t i = 0; i < membership_count(o->u.members); i++) {
        const struct peer *asked = peer_of(membership_at(o->u.members, i)->id);
        versions[i] = reaches(p, asked) ? asked->version : 0;
    }
    node_apply_versions(w->apply, o->u.members, versions);
    return false;
}

static inline void peer_step(struct peer *p)
{
    member_raft_outputs(&p->w);
    if (!p->apply_stuck) member_apply_outputs(&p->w);
    if (p->disk_stuck) return;
    member_wal_write(&p->w);
    member_wal_sync(&p->w);
    member_commit(&p->w);
    member_compact(&p->w);
    member_snapshot(&p->w);
}

static inline uint64_t cluster_progress(void)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        sum += member_progress(&peers[i].w);
    return sum;
}

/* Does everything that needs no time. */
static inline void settle(void)
{
    struct member_idle idle = {0};
    for (int round = 0; round < 40 && !member_is_idle(&idle, cluster_progress()); round++) {
        for (size_t i = 0; i < CLUSTER_SIZE; i++) {
            if (!peers[i].frozen) peer_step(&peers[i]);
        }
    }
}

static inline void ticks(int count)
{
    for (; count > 0; count--) {
        for (size_t i = 0; i < CLUSTER_SIZE; i++) {
            struct member_world *w = &peers[i].w;
            w->now_ns += MEMBER_TICK_NS;
            if (peers[i].frozen) continue;
            MEMBER_MUST(node_raft_tick(w->raft, w->now_ns) == 0);
            node_apply_tick(w->apply, w->now_ns);
        }
        settle();
    }
}

/* Returns the leader among the connected members, or NULL. */
static inline struct peer *leader(void)
{
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        struct peer *p = &peers[i];
        if (!p->cut && !p->frozen && atomic_load(&p->w.status.leader)) return p;
    }
    return NULL;
}

/* Returns the n-th (0 or 1) member other than `p`. */
static inline struct peer *other(const struct peer *p, size_t n)
{
    return &peers[((size_t)(p - peers) + 1 + n) % CLUSTER_SIZE];
}

static inline struct peer *elect(void)
{
    for (int i = 0; i < 10 * ELECTION_TICKS && leader() == NULL; i++)
        ticks(1);
    MEMBER_MUST(leader() != NULL);
    return leader();
}

static inline bool cluster_majority_has(uint64_t value)
{
    size_t count = 0;
    size_t voters = CLUSTER_SIZE;
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        count += synced_has(&peers[i].w, value);
        if (peers[i].w.raft != NULL && atomic_load(&peers[i].w.status.leader))
            voters = raft_conf(node_raft_core(peers[i].w.raft))->voter_count;
    }
    return count > voters / 2;
}

/* Options may be set between this and cluster_start(). */
static inline void cluster_init(void)
{
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        struct peer *p = &peers[i];
        memset(p, 0, sizeof *p);
        member_world_init(&p->w, i);
        fake_backend_init(&p->received);
        node_ids_init(&p->w.ids, i + 1, 1);
        p->w.id = i + 1;
        p->w.first_count = CLUSTER_SIZE;
        p->w.raft_hook = cluster_raft_hook;
        p->w.apply_hook = cluster_apply_hook;
        p->w.majority_has = cluster_majority_has;
        p->version = ETCD_VERSION(3, 7);
    }
}

static inline struct peer *cluster_start(void)
{
    struct errmsg em = {""};
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        MEMBER_MUST(member_up(&peers[i].w, &em) == 0);
    struct peer *first = elect();
    ticks(1);
    return first;
}

static inline void cluster_end(void)
{
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].cut = true;
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        struct peer *p = &peers[i];
        assert_int_equal(p->w.violations, 0);
        member_stop(&p->w);
        mvcc_free(p->replaced);
        lease_free(p->replaced_leases);
        fake_backend_deinit(&p->received);
        member_world_deinit(&p->w);
    }
}

/* Proposes a request whose result is not compared with a key's value. */
static inline struct member_client *propose(struct peer *p, Etcdserverpb__InternalRaftRequest *req)
{
    struct member_client *c = client_free(&p->w);
    c->maintenance = true;
    return member_propose(&p->w, c, member_pack(&p->w, req, c->waiter.request_id));
}

static inline void propose_removal(struct peer *at, const struct peer *removed)
{
    struct member_client *c = client_free(&at->w);
    const struct pb_conf_change cc = {
        .id = c->waiter.request_id, .type = PB_REMOVE_NODE, .node_id = removed->w.id};
    struct rcbuf *data = rcbuf_new(&at->w.heap.alloc, pb_conf_change_size(&cc));
    const struct node_request req = {NODE_REQUEST_CONF_CHANGE, data, &c->waiter, 0};
    c->maintenance = true; /* there is no value to compare */
    (void)pb_conf_change_write(&cc, data->data);
    assert_int_equal(node_raft_propose(at->w.raft, &req), 0);
    rcbuf_unref(data);
}

static inline void put_many(struct peer *p, int count)
{
    for (int i = 0; i < count; i++) {
        struct member_client *c = member_put(&p->w, 0);
        settle();
        assert_int_equal(c->state, CLIENT_DONE);
        assert_int_equal(c->error, 0);
    }
}

#endif
