/* Snapshots between hosts, by the steps of storage/transfer.h. The body of a snapshot is the number
 * of a frozen copy of the sender's store, and travels in the message's context. */
#include "sim.h"

/* --- sending ---------------------------------------------------------------------------------- */

static void step_not_sent(struct host *h, struct job *job)
{
    node_raft_snapshot_sent(h->p->raft, job->u.number, false);
}

static void send_store(struct host *h, struct job *job)
{
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    struct raft_message *m = &job->u.message;
    const struct tables *t = h->p->tables;
    struct backend_read *read = NULL;
    int rc = t->backend.read_begin(t->backend.arg, &read, NULL);
    if (rc == 0) rc = storage_describe(&t->backend, read, &h->region.alloc, m->snapshot, NULL);
    t->backend.read_end(read);
    if (rc == 0) {
        uint64_t body = store_new(h->sim, t->store);
        memcpy(m->context, &body, sizeof body);
        host_send(h, m);
    } else {
        host_post(h, LANE_RAFT, step_not_sent)->u.number = m->to;
    }
    raft_message_deinit(m, &h->region.alloc);
}

struct sender {
    struct host_wait wait; /* first */
    struct raft_message message;
};

static void committed(struct host *h, const struct node_reply *reply)
{
    struct sender *x = (struct sender *)reply->waiter;
    if (reply->error == 0)
        host_post(h, LANE_WORKER, send_store)->u.message = x->message;
    else
        host_post(h, LANE_RAFT, step_not_sent)->u.number = x->message.to;
    host_wait_free(h, x, sizeof *x);
}

static void step_flush(struct host *h, struct job *job)
{
    struct sender *x = host_wait_new(h, sizeof *x, committed);
    x->message = job->u.message;
    node_apply_await_commit(h->p->apply, &x->wait.waiter);
}

void host_send_snapshot(struct host *h, const struct raft_message *m)
{
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    host_post(h, LANE_APPLY, step_flush)->u.message = *m;
}

/* --- receiving -------------------------------------------------------------------------------- */

static int next_piece(void *arg, uint64_t offset, struct bytes *piece)
{
    const struct raft_message *m = arg;
    *piece = bytes_of(m->context, offset == 0 ? sizeof(uint64_t) : 0);
    return 0;
}

static int convert(void *arg, const char *from, const char *to, struct errmsg *em)
{
    struct backend_memory *body = NULL;
    int rc = store_find(arg, from, &body);
    return rc < 0 ? rc : store_create(arg, to, body);
}

static void discard(struct host *h, struct job *job)
{
    storage_incoming_discard(&h->p->incoming);
}

static void step_offer(struct host *h, struct job *job)
{
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    bool accepted = node_raft_snapshot(h->p->raft, &job->u.message);
    world_note(&h->sim->world, "offered", h->id, job->u.message.snapshot->meta.index, accepted);
    if (!accepted) (void)host_post(h, LANE_WORKER, discard);
    host_crash_soon(h, 30, 12);
}

static void receive(struct host *h, struct job *job)
{
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    struct process *p = h->p;
    struct storage_incoming *in = &p->incoming;
    struct raft_message *m = &job->u.message;
    struct errmsg em = {""};
    if (!storage_incoming_begin(in, &p->storage)) {
        h->sim->counts[COUNT_OVERLAPPING_SNAPSHOTS]++;
        return;
    }
    int rc = h->store_full ? E_NOSPACE : storage_incoming_save(in, next_piece, m, &em);
    if (rc == 0) rc = convert(h, in->body, in->store, &em);
    if (rc == 0) rc = store_load(h, in->store, &p->received, &em);
    if (rc == 0) rc = storage_incoming_keep(in, &p->received->state, m, &em);
    if (rc == E_CORRUPT) host_fail(h, "use a snapshot", rc, &em);
    if (rc < 0)
        storage_incoming_discard(in);
    else
        host_post(h, LANE_RAFT, step_offer)->u.message = *m;
}

/* A defragmentation, or a watcher that is ahead, seldom meets an install by chance. */
void host_receive_snapshot(struct host *h, const struct raft_message *m)
{
    faults_aim(h, FAULT_DEFRAGMENT, 50);
    if (!h->sim->healing) watchers_move_to(h);
    host_post(h, LANE_WORKER, receive)->u.message = *m;
}

/* --- installing ------------------------------------------------------------------------------- */

static void step_installed(struct host *h, struct job *job)
{
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    struct process *p = h->p;
    struct tables *t = p->received;
    const struct node_store store = {t->mvcc, t->leases, storage_apply_start(&t->state),
                                     storage_version(&t->state)};
    const struct node_peers peers = host_peers(h);
    (void)node_apply_installed(p->apply, &store);
    node_peers_reload(&peers, t->state.members);
    t->older = p->tables;
    p->tables = t;
    storage_incoming_end(&p->incoming);
    world_note(&h->sim->world, "installed", h->id, t->state.consistent_index, 0);
    h->sim->counts[COUNT_INSTALLS]++;
    audit_all(h);
}

static void place(struct host *h, struct job *job)
{
    lasting_step(h->sim, LASTING_IN_TRANSFER);
    struct process *p = h->p;
    if (p->defragmenting) world_fail(&h->sim->world, "defragmentation: a snapshot is installed");
    int rc = store_place(h, p->incoming.store);
    if (rc < 0) {
        host_fail(h, "install a snapshot", rc, NULL);
        return;
    }
    storage_incoming_placed(&p->incoming, p->received->state.consistent_index);
    (void)host_post(h, LANE_APPLY, step_installed);
}

void host_install(struct host *h)
{
    writer_read_at(h); /* which may outlast the old store */
    (void)host_post(h, LANE_STORE, place);
}

static int stored_index(void *arg, raft_index *out, struct errmsg *em)
{
    struct host *h = arg;
    struct tables *t = NULL;
    int rc = store_load(h, h->dir.db, &t, em);
    if (rc == 0) *out = t->state.consistent_index;
    return rc;
}

static int convert_at_start(void *arg, const char *from, const char *to, struct errmsg *em)
{
    struct host *h = arg;
    h->sim->counts[COUNT_FINISHED_INSTALLS]++;
    return convert(h, from, to, em);
}

int host_finish_install(struct host *h, struct errmsg *em)
{
    const struct storage_format format = {stored_index, convert_at_start, h};
    return storage_finish_install(&h->p->storage, &format, em);
}
