/* A machine's volumes, and the member that runs on it. Disks answer at once, or never. */
#include <stdio.h>

#include "base/assert.h"
#include "base/endian.h"
#include "etcdserverpb.pb-c.h"
#include "node/node_health.h"
#include "pb/pack.h"
#include "storage/force.h"
#include "storage/marks.h"
#include "story.h"

enum { BYTES_MAX = 1 << 16, KEY_BYTES = 8, PATIENCE_TICKS = 4 * ELECTION_TICKS };

static void no_lock(void *arg)
{
}

const struct rwlock story_lock = {no_lock, no_lock, no_lock, no_lock, NULL};

size_t machine_number(const struct machine *m)
{
    return (size_t)(m - m->story->machines);
}

struct bytes machine_url(size_t number)
{
    static const char urls[MACHINES][12] = {"http://a:1", "http://b:1", "http://c:1",
                                            "http://d:1", "http://e:1", "http://f:1"};
    return bytes_str(urls[number]);
}

static struct bytes key_of(unsigned write, char key[KEY_BYTES + 1])
{
    (void)snprintf(key, KEY_BYTES + 1, "write-%02u", write % WRITES_MAX);
    return bytes_str(key);
}

/* A founder's ID is its machine's number plus one. Returns how many there are. */
static size_t founders(const struct machine *m, struct member out[MACHINES],
                       struct bytes urls[MACHINES])
{
    size_t count = 0;
    for (size_t i = 0; i < MACHINES; i++) {
        if ((m->initial_cluster >> i & 1) == 0) continue;
        urls[i] = machine_url(i);
        out[count++] = (struct member){
            .id = i + 1, .name = bytes_str("m"), .peer_urls = &urls[i], .peer_url_count = 1};
    }
    return count;
}

/* --- stores ----------------------------------------------------------------------------------- */

typedef void (*row_fn)(void *arg, enum table t, struct bytes key, struct bytes value);

static void each_row(struct backend_memory *store, row_fn fn, void *arg)
{
    const struct backend b = backend_memory_face(store);
    struct backend_read *read = NULL;
    (void)b.read_begin(b.arg, &read, NULL);
    for (enum table t = 0; t < TABLE_COUNT; t++) {
        struct backend_cursor *c = NULL;
        struct bytes key;
        struct bytes value;
        (void)b.cursor_open(read, t, &c);
        for (int at = b.seek(c, BYTES_EMPTY, &key, &value); at == 0; at = b.next(c, &key, &value))
            fn(arg, t, key, value);
        b.cursor_close(c);
    }
    b.read_end(read);
}

struct copy {
    struct backend_memory *store;
    struct backend to;
    struct backend_tx *tx;
};

static struct copy begin_copy(struct story *s)
{
    struct copy c = {.store = backend_memory_new(&s->region.alloc)};
    c.to = backend_memory_face(c.store);
    (void)c.to.begin(c.to.arg, &c.tx, NULL);
    return c;
}

static void copy_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    const struct copy *c = arg;
    (void)c->to.put(c->tx, t, key, value, NULL);
}

static void copy_key(void *arg, enum table t, struct bytes key, struct bytes value)
{
    if (t == TABLE_KEY) copy_row(arg, t, key, value);
}

struct backend_memory *store_copy(struct story *s, struct backend_memory *from)
{
    struct copy c = begin_copy(s);
    each_row(from, copy_row, &c);
    (void)c.to.commit(c.tx, NULL);
    return c.store;
}

static void load_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    const int rc = storage_load_row(arg, t, key, value, NULL);
    ASSERT(rc == 0);
}

static struct tables *load_tables(struct story *s, struct backend_memory *store)
{
    struct tables *t = alloc_zero(&s->region.alloc, sizeof *t);
    struct storage_load load;
    struct errmsg em = {""};
    t->backend = backend_memory_face(store);
    const struct storage_load_opts o = {
        .mvcc = {.alloc = &s->region.alloc, .index_lock = &story_lock, .backend = &t->backend},
        .heartbeat_ms = TICK_NS / 1000000,
        .election_ms = (uint64_t)ELECTION_TICKS * TICK_NS / 1000000};
    (void)storage_load_begin(&load, &o, &t->state);
    each_row(store, load_row, &load);
    const int rc = storage_load_end(&load, &em);
    ASSERT(rc == 0);
    storage_load_deinit(&load);
    t->mvcc = load.mvcc;
    t->leases = load.leases;
    return t;
}

/* --- volumes ---------------------------------------------------------------------------------- */

static struct simdisk *keep_disk(struct story *s, struct simdisk *d)
{
    ASSERT(s->disk_count < sizeof s->disks / sizeof *s->disks);
    return s->disks[s->disk_count++] = d;
}

struct volume *volume_new(struct story *s)
{
    struct volume *v = alloc_zero(&s->region.alloc, sizeof *v);
    v->store = backend_memory_new(&s->region.alloc);
    v->marks = keep_disk(s, simdisk_new());
    simdisk_put_file(v->marks, "d/member/wal/0.wal", BYTES_EMPTY); /* makes the directories */
    return v;
}

struct volume *volume_copy(struct story *s, const struct volume *v)
{
    struct volume *copy = alloc_new(&s->region.alloc, sizeof *copy);
    *copy = *v;
    copy->store = store_copy(s, v->store);
    copy->marks = keep_disk(s, simdisk_copy(v->marks));
    return copy;
}

static void note_write(void *arg, enum table t, struct bytes key, struct bytes value)
{
    const uint8_t *at = value.len > 0 ? memmem(value.data, value.len, "write-", 6) : NULL;
    if (at != NULL) *(uint64_t *)arg |= UINT64_C(1) << ((at[6] - '0') * 10 + at[7] - '0');
}

uint64_t volume_writes(const struct volume *v)
{
    uint64_t writes = v->snapshot_writes;
    for (size_t i = 0; i < v->entry_count; i++)
        note_write(&writes, TABLE_KEY, BYTES_EMPTY, rcbuf_bytes(v->entries[i].data));
    return writes;
}

struct volume *volume_restore(struct machine *m, const struct volume *backup)
{
    struct volume *v = volume_new(m->story);
    struct member members[MACHINES];
    struct bytes urls[MACHINES];
    const size_t count = founders(m, members, urls);
    struct copy c = begin_copy(m->story);
    uint8_t number[8];
    each_row(backup->store, copy_key, &c);
    for (size_t i = 0; i < count; i++) {
        char id[MEMBER_ID_TEXT_BYTES];
        struct buf json;
        buf_init(&json, &m->story->region.alloc, BYTES_MAX);
        (void)member_put_json(&members[i], &json);
        copy_row(&c, TABLE_MEMBERS, bytes_of(id, member_id_text(members[i].id, id)),
                 buf_bytes(&json));
    }
    endian_store_be64(number, count);
    copy_row(&c, TABLE_META, bytes_str("consistent_index"), bytes_of(number, sizeof number));
    endian_store_be64(number, 1);
    copy_row(&c, TABLE_META, bytes_str("term"), bytes_of(number, sizeof number));
    (void)c.to.commit(c.tx, NULL);
    v->store = c.store;
    v->id = machine_number(m) + 1;
    v->cluster_id = m->token << MACHINES | m->initial_cluster;
    v->hard_state = (struct raft_hard_state){.term = 1, .commit = count};
    v->snapshot_index = count;
    v->snapshot_term = 1;
    each_row(v->store, note_write, &v->snapshot_writes);
    return v;
}

static void append(struct volume *v, const struct raft_entry *entries, size_t count)
{
    for (const struct raft_entry *e = entries; e < entries + count; e++) {
        v->entry_count = (size_t)(e->index - v->snapshot_index);
        ASSERT(v->entry_count <= LOG_ENTRIES);
        v->entries[v->entry_count - 1] = *e;
        (void)rcbuf_ref(e->data);
    }
}

/* --- the start -------------------------------------------------------------------------------- */

/* The directory of a volume's markers. */
struct marks_dir {
    struct datadir dir;
    struct wal_opts opts;
};

static struct storage storage_of(struct machine *m, struct marks_dir *d)
{
    d->opts =
        (struct wal_opts){.disk = simdisk_face(m->volume->marks), .alloc = &m->story->region.alloc};
    (void)datadir_init(&d->dir, "d", NULL);
    return (struct storage){&d->dir, &d->opts};
}

static void exit_with(struct machine *m, const char *advice)
{
    m->p->exits = true;
    (void)snprintf(m->advice, sizeof m->advice, "%s", advice);
}

static void force(struct machine *m, const struct node_disk_state *disk, struct raft_restored *r)
{
    struct marks_dir d;
    const struct storage storage = storage_of(m, &d);
    struct raft_entry *entries = NULL;
    struct errmsg em = {""};
    const int removed =
        node_force_new_cluster(&m->story->region.alloc, m->volume->id, disk, r, &entries, &em);
    if (removed <= 0) return;
    const struct membership *members = m->p->tables->state.members;
    const struct storage_identity self = {m->volume->cluster_id, m->volume->id, BYTES_EMPTY};
    if (!m->forces && storage_check_force(&storage, self, members, disk, &em) < 0) {
        exit_with(m, health_cause_text(HEALTH_FORCED_BEFORE)->code);
        return;
    }
    if (!m->forces && removed > 1) story_fail(m->story, "split: a forgotten flag removes members");
    append(m->volume, entries, r->entry_count);
    m->volume->hard_state = r->hard_state;
}

/* Returns true if the member had no state yet. */
static bool new_raft(struct machine *m)
{
    struct story *s = m->story;
    struct process *p = m->p;
    const struct volume *v = m->volume;
    struct raft_conf_state conf;
    struct raft_restored restored = {.entry_count = 0};
    struct member members[MACHINES];
    struct bytes urls[MACHINES];
    struct raft_entry *first = NULL;
    struct errmsg em = {""};
    (void)node_conf_of_members(p->tables->state.members, &conf);
    const struct node_disk_state disk = {.hard_state = v->hard_state,
                                         .snapshot_index = v->snapshot_index,
                                         .snapshot_term = v->snapshot_term,
                                         .entries = v->entries,
                                         .entry_count = v->entry_count,
                                         .consistent_index = p->tables->state.consistent_index,
                                         .consistent_term = p->tables->state.consistent_term,
                                         .conf = &conf};
    const bool fresh = node_never_started(&disk);
    const size_t count = fresh && !m->existing ? founders(m, members, urls) : 0;
    int rc = count > 0 ? node_first_entries(&s->region.alloc, members, count, &first) : 0;
    if (!fresh) rc = node_restore(&disk, &restored, &em);
    restored.loadable = !fresh;
    restored.floor = v->snapshot_index;
    if (!fresh && p->forced) force(m, &disk, &restored);
    const struct node_raft_opts o = {.id = v->id,
                                     .election_ticks = ELECTION_TICKS,
                                     .tick_ns = TICK_NS,
                                     .pre_vote = s->pre_vote,
                                     .floor_wanted = v->snapshot_index,
                                     .seed = prng_next(&s->prng),
                                     .ids = &p->ids,
                                     .status = &p->status,
                                     .alloc = &s->region.alloc,
                                     .log = &m->log};
    if (rc == 0) rc = node_raft_new(&o, &restored, first, count, &p->raft, &em);
    ASSERT(rc == 0);
    return fresh;
}

static int with_marks(struct machine *m, const struct storage_loaded *store,
                      const struct health_marks *save)
{
    struct marks_dir d;
    const struct storage storage = storage_of(m, &d);
    struct errmsg em = {""};
    if (save != NULL) return storage_save_marks(&storage, *save, &em);
    const int rc = storage_open_marks(&storage, store, m->p->raft, &em);
    return rc < 0 ? rc : storage_note_start(&storage, store->forced, &em);
}

static int new_apply(struct machine *m)
{
    static const struct bytes client_url = {(const uint8_t *)"http://c:2", 10};
    struct process *p = m->p;
    struct errmsg em = {""};
    const struct apply_start start = storage_apply_start(&p->tables->state);
    const struct node_apply_opts o = {.apply = {.member_id = m->volume->id,
                                                .mvcc = p->tables->mvcc,
                                                .leases = p->tables->leases,
                                                .alloc = &m->story->region.alloc},
                                      .tick_ns = TICK_NS,
                                      .election_ticks = ELECTION_TICKS,
                                      .commit_interval_ns = TICK_NS,
                                      .snapshot_count = LOG_ENTRIES,
                                      .catchup_entries = LOG_ENTRIES,
                                      .snapshot_index = m->volume->snapshot_index,
                                      .replay_index = m->volume->snapshot_index,
                                      .name = bytes_str("m"),
                                      .client_urls = &client_url,
                                      .client_url_count = 1,
                                      .ids = &p->ids,
                                      .status = &p->status};
    return node_apply_new(&o, &start, &p->apply, &em);
}

void machine_start(struct machine *m)
{
    struct story *s = m->story;
    struct membership *joined = NULL;
    m->used = m->supervised = true;
    if (m->p != NULL) return;
    const bool new_wal = m->volume->id == 0;
    if (new_wal && !network_ask_cluster(m, m->volume, &joined)) return;
    struct process *p = m->p = alloc_zero(&s->region.alloc, sizeof *p);
    const int64_t wall_ms = 1 + s->tick * (TICK_NS / 1000000);
    /* One that has exited before its first entry knows no peer now, and logs nothing newer. */
    if (joined != NULL || !m->existing || m->volume->hard_state.commit != 0) m->advice[0] = '\0';
    p->number = ++s->starts;
    p->joined = joined;
    p->forced = m->forces || m->keeps_force;
    p->tables = load_tables(s, m->volume->store);
    node_ids_init(&p->ids, m->volume->id, (uint64_t)wall_ms);
    const struct storage_loaded store = {.state = &p->tables->state,
                                         .mvcc = p->tables->mvcc,
                                         .backend = &p->tables->backend,
                                         .fresh = new_raft(m),
                                         .new_wal = new_wal,
                                         .forced = p->forced,
                                         .listens = true,
                                         .awaits_founders = !s->with_majority,
                                         .wall_ms = wall_ms,
                                         .joined = joined};
    m->forces = false;
    if (p->exits) {
        machine_kill(m);
        return;
    }
    int rc = with_marks(m, &store, NULL);
    if (rc == 0) rc = new_apply(m);
    ASSERT(rc == 0);
}

/* Open transactions of the dead process would keep old states of the store. */
void machine_kill(struct machine *m)
{
    if (m->p != NULL) m->volume->store = store_copy(m->story, m->volume->store);
    m->p = NULL;
    m->stalled = false;
}

/* --- outputs ---------------------------------------------------------------------------------- */

struct request {
    struct node_waiter waiter; /* first */
    bool done;
    int error;
};

static void reply(const struct node_reply *r)
{
    struct request *request = (struct request *)r->waiter;
    request->done = true;
    request->error = r->error;
}

static void read_back(struct machine *m, const struct raft_load *load)
{
    const struct volume *v = m->volume;
    struct raft_entry *entries = NULL;
    const bool has = load->lo > v->snapshot_index;
    const size_t count = has ? (size_t)(load->hi - load->lo) : 0;
    if (has) {
        (void)raft_entries_copy(&m->story->region.alloc,
                                &v->entries[load->lo - v->snapshot_index - 1], count, &entries);
    }
    (void)node_raft_loaded(m->p->raft, load, has ? 0 : E_NOTFOUND, entries, count);
}

static void raft_output(struct machine *m, struct node_raft_output *o)
{
    struct process *p = m->p;
    switch (o->kind) {
    case NODE_RAFT_PERSIST:
        ASSERT(p->persist_count < LOG_ENTRIES);
        p->persists[p->persist_count++] = o->u.persist;
        break;
    case NODE_RAFT_SEND:
    case NODE_RAFT_SEND_SNAPSHOT: network_send(m, &o->u.message); break;
    case NODE_RAFT_TRANSFER: break;
    case NODE_RAFT_LOAD: read_back(m, &o->u.load); break;
    case NODE_RAFT_NOTE:
        if (o->u.note.kind == NODE_LEADER) judge_election(m);
        (void)node_apply_note(p->apply, &o->u.note);
        break;
    case NODE_RAFT_REPLY: reply(&o->u.reply); break;
    case NODE_RAFT_FATAL:
        if (!atomic_load(&p->status.lost_log)) story_fail(m->story, "exit: %s", o->u.fatal->text);
        exit_with(m, "replace");
        break;
    }
}

static void commit(struct machine *m, const struct node_apply_output *o)
{
    const struct backend *b = &m->p->tables->backend;
    struct backend_tx *tx = NULL;
    struct errmsg em = {""};
    int rc = b->begin(b->arg, &tx, &em);
    if (rc == 0 && o->u.commit.run != NULL) rc = mvcc_run_write(o->u.commit.run, b, tx, &em);
    if (rc == 0) rc = b->commit(tx, &em);
    ASSERT(rc == 0);
    node_apply_committed(m->p->apply, o->u.commit.run, NULL, 4096);
}

static void install(struct machine *m)
{
    struct process *p = m->p;
    const struct tables *t = p->tables = load_tables(m->story, p->received);
    const struct node_store store = {
        .mvcc = t->mvcc, .leases = t->leases, .start = storage_apply_start(&t->state)};
    p->received = NULL;
    (void)node_apply_installed(p->apply, &store);
}

static void apply_output(struct machine *m, struct node_apply_output *o)
{
    struct process *p = m->p;
    etcd_version versions[RAFT_MEMBERS_MAX];
    if (o->kind == NODE_APPLY_REPLY) reply(&o->u.reply);
    if (o->kind == NODE_APPLY_NOTE) (void)node_raft_note(p->raft, &o->u.note);
    if (o->kind == NODE_APPLY_COMMIT) commit(m, o);
    if (o->kind == NODE_APPLY_INSTALL) install(m);
    if (o->kind == NODE_APPLY_SNAPSHOT)
        node_apply_snapshot_done(p->apply, o->u.snapshot.index, true);
    if (o->kind == NODE_APPLY_READY) p->ready = true;
    if (o->kind == NODE_APPLY_REMOVED) exit_with(m, "replace");
    if (o->kind == NODE_APPLY_FATAL) exit_with(m, "replace");
    if (o->kind != NODE_APPLY_ASK_VERSIONS) return;
    for (size_t i = 0; i < membership_count(o->u.members); i++)
        versions[i] = ETCD_VERSION(3, 7);
    node_apply_versions(p->apply, o->u.members, versions);
}

static bool persist(struct machine *m)
{
    struct process *p = m->p;
    struct volume *v = m->volume;
    if (m->stalled || p->persist_count == 0) return false;
    for (const struct node_persist *w = p->persists; w < p->persists + p->persist_count; w++) {
        if (w->snapshot != NULL) {
            v->snapshot_index = w->snapshot->meta.index;
            v->snapshot_term = w->snapshot->meta.term;
            v->snapshot_writes = p->received_writes;
            v->store = p->received;
            v->entry_count = 0;
        }
        append(v, w->entries, w->entry_count);
        if (!raft_hard_state_empty(w->hard_state)) v->hard_state = w->hard_state;
    }
    const uint64_t seq = p->persists[p->persist_count - 1].seq;
    p->persist_count = 0;
    (void)node_raft_persisted(p->raft, seq);
    return true;
}

bool machine_work(struct machine *m)
{
    struct process *p = m->p;
    struct node_raft_output r;
    struct node_apply_output a;
    struct health_marks marks;
    bool any = false;
    for (; !p->exits && node_raft_take(p->raft, &r) > 0; any = true)
        raft_output(m, &r);
    any |= node_apply_run(p->apply, (m->story->tick + 1) * TICK_NS, 64);
    for (; !p->exits && node_apply_take(p->apply, &a) > 0; any = true)
        apply_output(m, &a);
    if (node_raft_next_marks(p->raft, &marks))
        node_raft_marks_saved(p->raft, with_marks(m, NULL, &marks) == 0);
    any |= persist(m);
    if (p->exits) machine_kill(m);
    return any;
}

/* --- clients ---------------------------------------------------------------------------------- */

const struct membership *machine_members(const struct machine *m)
{
    const struct membership *applied = apply_members(node_apply_core(m->p->apply));
    const bool joining = m->p->joined != NULL && membership_find(applied, m->volume->id) == NULL;
    return joining ? m->p->joined : applied;
}

bool machine_serves(const struct machine *m)
{
    return m->p != NULL && m->p->ready && atomic_load(&m->p->status.lead) != 0 &&
           !health_condition(&m->p->status.health).refuses;
}

uint64_t machine_writes(const struct machine *m)
{
    struct mvcc_view view;
    struct mvcc_row row;
    char key[KEY_BYTES + 1];
    uint64_t writes = 0;
    (void)mvcc_view_open(m->p->tables->mvcc, 0, &view);
    for (unsigned i = 0; i < m->story->write_count; i++)
        writes |= (uint64_t)(mvcc_view_get(&view, key_of(i, key), &row) == 0) << i;
    mvcc_view_close(&view);
    return writes;
}

static bool propose(struct machine *m, enum node_request_kind kind, uint64_t id,
                    const struct buf *entry)
{
    const struct alloc *alloc = &m->story->region.alloc;
    const struct process *p = m->p;
    struct request *r = alloc_zero(alloc, sizeof *r);
    r->waiter.request_id = id;
    const struct node_request request = {
        .kind = kind, .data = rcbuf_copy(alloc, buf_bytes(entry)), .waiter = &r->waiter};
    if (node_raft_propose(p->raft, &request) < 0) return false;
    story_run(m->story, 0);
    for (int i = 0; i < PATIENCE_TICKS && !r->done && m->p == p; i++)
        story_run(m->story, 1);
    return r->done && r->error == 0;
}

bool machine_put(struct machine *m, unsigned write)
{
    char key[KEY_BYTES + 1];
    struct buf entry;
    Etcdserverpb__RequestHeader header = ETCDSERVERPB__REQUEST_HEADER__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    header.id = node_ids_next(&m->p->ids);
    put.key = (ProtobufCBinaryData){key_of(write, key).len, (uint8_t *)key};
    request.header = &header;
    request.put = &put;
    buf_init(&entry, &m->story->region.alloc, BYTES_MAX);
    (void)pb_pack(&request.base, &entry);
    return propose(m, NODE_REQUEST_NORMAL, header.id, &entry);
}

bool machine_change(struct machine *m, enum pb_conf_change_type type, raft_id id, size_t number)
{
    const struct bytes url = machine_url(number);
    const struct member_context context = {
        .member = {.id = id, .peer_urls = &url, .peer_url_count = 1}};
    struct buf json;
    struct buf entry;
    buf_init(&json, &m->story->region.alloc, BYTES_MAX);
    buf_init(&entry, &m->story->region.alloc, BYTES_MAX);
    if (type != PB_REMOVE_NODE) (void)member_put_context(&context, &json);
    const struct pb_conf_change cc = {
        .id = node_ids_next(&m->p->ids), .type = type, .node_id = id, .context = buf_bytes(&json)};
    (void)pb_conf_change_put(&cc, &entry);
    return propose(m, NODE_REQUEST_CONF_CHANGE, cc.id, &entry);
}
