/* Requests that become entries: put, delete_range, txn, compaction, alarm; and txns that only read.
 *
 * The entry is an InternalRaftRequest: the request as decoded and encoded anew, so that unknown fields are gone and the
 * bytes are those that upstream would have logged, then the header with the request's id.
 *
 * A put, a delete and a txn that writes first pass the list in admit/checks.c. */
#include "rpc/rpc_int.h"

#include "apply/check.h"
#include "apply/txn.h"
#include "etcdserverpb.pb-c.h"
#include "node/node_repair.h"
#include "node/node_version.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "rpc/admit/checks.h"
#include "rpc/send/fetch.h"

enum {
    READ_STEPS = 1024,    /* keys of a read-only txn before other requests have their turn */
    MOVED_READ_STEPS = 64 /* the same on a worker, where each may wait for the disk */
};

void rpc__applied(struct rpc_call *c)
{
    struct rpc_wait *w = &c->job.wait;
    if (w->rc < 0) {
        rpc__fail(c, w->rc);
        return;
    }
    c->applied = w->result->error == 0;
    if (w->result->op_count > 0) {
        c->timed.succeeded = w->result->ops[0].succeeded;
        c->timed.count = w->result->ops[0].count;
    }
    rpc__reply_result(c);
}

/* How the field of an entry is called where requests are timed. */
static enum rpc_request request_of(uint32_t field)
{
    static const enum rpc_request OF[] = {
        [RAFT_PUT] = RPC_REQUEST_PUT,
        [RAFT_DELETE_RANGE] = RPC_REQUEST_DELETE_RANGE,
        [RAFT_TXN] = RPC_REQUEST_TXN,
        [RAFT_COMPACTION] = RPC_REQUEST_COMPACTION,
        [RAFT_LEASE_GRANT] = RPC_REQUEST_LEASE_GRANT,
        [RAFT_LEASE_REVOKE] = RPC_REQUEST_LEASE_REVOKE,
        [RAFT_ALARM] = RPC_REQUEST_ALARM,
    };
    return field < sizeof OF / sizeof *OF ? OF[field] : RPC_REQUEST_NONE;
}

/* Fields of RequestHeader. */
enum { HEADER_ID = 1, HEADER_USER = 2, HEADER_AUTH_REVISION = 3 };

static size_t header_size(uint64_t id, const struct auth_caller *who)
{
    return pb_uint_size(HEADER_ID, id) +
           (who->user.len > 0 ? pb_len_size(HEADER_USER, who->user.len) : 0) +
           (who->revision > 0 ? pb_uint_size(HEADER_AUTH_REVISION, who->revision) : 0);
}

static uint8_t *header_write(uint8_t *at, uint64_t id, const struct auth_caller *who)
{
    at = pb_write_len(at, RAFT_HEADER, header_size(id, who));
    at = pb_write_uint(at, HEADER_ID, id);
    if (who->user.len > 0) at = pb_write_bytes(at, HEADER_USER, who->user);
    return who->revision > 0 ? pb_write_uint(at, HEADER_AUTH_REVISION, who->revision) : at;
}

/* As rpc__make_entry(), for an encoded request. The fields are in ascending order. */
static int make_entry(struct rpc_call *c, uint64_t id, uint32_t field, struct bytes request)
{
    int rc = rpc__identify(c);
    if (rc < 0) return rc;
    const struct auth_caller *who =
        c->method->rule == RPC_RULE_ANYONE ? &(struct auth_caller){.revision = 0} : &c->id.who;
    /* etcd 3.6 can add such a user and log it in, but 3.7 panics at an entry with its name. */
    if (!pb_utf8_valid(who->user)) return E_PERMISSION_DENIED;
    size_t bytes = pb_len_size(field, request.len) + pb_len_size(RAFT_HEADER, header_size(id, who));
    rc = apply_check_size(bytes, c->t->member->request_bytes_max);
    if (rc < 0) return rc;
    struct rcbuf *entry = rcbuf_new(c->t->alloc, bytes);
    if (entry == NULL) return E_NOMEM;
    uint8_t *at = entry->data;
    if (field > RAFT_HEADER) at = header_write(at, id, who);
    at = pb_write_bytes(at, field, request);
    if (field < RAFT_HEADER) (void)header_write(at, id, who);
    rcbuf_unref(c->timed.entry);
    c->timed.request = request_of(field);
    c->timed.entry = entry;
    return 0;
}

int rpc__make_entry(struct rpc_call *c, uint64_t id, uint32_t field,
                    const ProtobufCMessage *request)
{
    struct buf *out = &c->t->out;
    buf_reset(out);
    int rc = field == RAFT_TXN
                 ? apply_txn_pack((const Etcdserverpb__TxnRequest *)request, c->t->alloc, out)
                 : pb_pack(request, out);
    return rc < 0 ? rc : make_entry(c, id, field, buf_bytes(out));
}

/* Proposes the call's entry if `rc` is 0, and fails the call if it is an error. */
static void propose_entry(struct rpc_call *c, int rc, enum rpc_ask ask, uint64_t id,
                          void (*resume)(struct rpc_call *c))
{
    if (rc < 0) rpc__fail(c, rc);
    if (rc == 0) rpc__ask(c, ask, rcbuf_ref(c->timed.entry), id, resume);
}

void rpc__propose_encoded(struct rpc_call *c, uint32_t field, struct bytes request,
                          void (*resume)(struct rpc_call *c))
{
    const uint64_t id = c->t->member->next_request_id(c->t->member->arg);
    propose_entry(c, make_entry(c, id, field, request), RPC_ASK_PROPOSE, id, resume);
}

void rpc__propose(struct rpc_call *c, enum rpc_ask ask, uint32_t field,
                  const ProtobufCMessage *request, void (*resume)(struct rpc_call *c))
{
    const uint64_t id = c->t->member->next_request_id(c->t->member->arg);
    propose_entry(c, rpc__make_entry(c, id, field, request), ask, id, resume);
}

void rpc__propose_pb(struct rpc_call *c, enum rpc_ask ask, uint32_t field,
                     const ProtobufCMessage *request)
{
    rpc__propose(c, ask, field, request, rpc__applied);
}

static void propose_pb(struct rpc_call *c, uint32_t field, const ProtobufCMessage *request)
{
    rpc__propose_pb(c, RPC_ASK_PROPOSE, field, request);
}

void rpc__propose_checked(const struct rpc_write *w, int rc, void (*resume)(struct rpc_call *c))
{
    propose_entry(w->c, rc, RPC_ASK_PROPOSE, w->id, resume);
}

/* The checks see a put or a delete as a txn of one operation. */
static void write_one(struct rpc_write *w, Etcdserverpb__RequestOp *op)
{
    const Etcdserverpb__TxnRequest txn = {.n_success = 1, .success = &op};
    w->txn = &txn;
    rpc__propose_checked(w, rpc__check_write(w), rpc__applied);
    w->txn = NULL;
}

void rpc__kv_put(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__PutRequest *q = rpc__unpack(c, &etcdserverpb__put_request__descriptor, msg);
    if (q == NULL) return;
    Etcdserverpb__RequestOp op = {.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT,
                                  .request_put = q};
    struct rpc_write w = {c,
                          msg,
                          &q->base,
                          RAFT_PUT,
                          .invalid = apply_check_put(q),
                          .cost = apply_cost_put(q->key.len, q->value.len),
                          .may_keep = q->ignore_value || q->ignore_lease};
    write_one(&w, &op);
}

void rpc__kv_delete_range(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__DeleteRangeRequest *q =
        rpc__unpack(c, &etcdserverpb__delete_range_request__descriptor, msg);
    if (q == NULL) return;
    Etcdserverpb__RequestOp op = {
        .request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE,
        .request_delete_range = q};
    struct rpc_write w = {c, msg, &q->base, RAFT_DELETE_RANGE,
                          .invalid = apply_check_delete_range(q)};
    write_one(&w, &op);
}

void rpc__kv_compact(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__CompactionRequest *q =
        rpc__unpack(c, &etcdserverpb__compaction_request__descriptor, msg);
    if (q == NULL) return;
    const struct node_status *node = c->t->member->node;
    if (node != NULL && atomic_load(&node->compaction_stuck)) {
        rpc__fail(c, E_CORRUPT);
    } else {
        propose_pb(c, RAFT_COMPACTION, &q->base);
    }
}

void rpc__alarm(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__AlarmRequest *q = rpc__unpack(c, &etcdserverpb__alarm_request__descriptor, msg);
    if (q == NULL) return;
    int rc = q->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET ? 0 : rpc__permit_root(c);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if ((unsigned)q->action > ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE) {
        /* An upstream member would end its process when it applies the entry. */
        rpc__fail_text(c, GRPC_INVALID_ARGUMENT, "etcdserver: unknown alarm action");
    } else {
        propose_pb(c, RAFT_ALARM, &q->base);
    }
}

/* --- txn ------------------------------------------------------------------------------------------- */

/* A read-only txn at work: its request stays, since the reader borrows it. */
struct txn {
    struct arena arena;
    Etcdserverpb__TxnRequest *request;
    struct apply_read *read;
    struct rpc_fetch fetch;
    bool moved;  /* its rows are not cached, so workers take its steps */
    bool waited; /* in the last of those */
    int step_rc;
};

void rpc__txn_drop(struct rpc_call *c)
{
    struct txn *x = c->state;
    if (x == NULL) return;
    apply_read_free(x->read);
    arena_deinit(&x->arena);
    grpc_pool_put(c->t->pool, x, sizeof *x);
}

const ProtobufCMessage *rpc__txn_request(const struct rpc_call *c)
{
    const struct txn *x = c->state;
    return x == NULL || x->request == NULL ? NULL : &x->request->base;
}

static void count_read(struct rpc_thread *t, uint32_t ranges)
{
    counter_add_own(&t->times->ranges, ranges);
    counter_add_own(&t->times->txns, ranges > 1);
}

static bool may_read_here(void *arg)
{
    struct txn *x = arg;
    x->moved = rpc__fetch_moves(&x->fetch);
    return !x->moved;
}

static void work_read(struct rpc_job *job)
{
    const struct rpc_call *c = (struct rpc_call *)job;
    struct txn *x = c->state;
    uint32_t budget = MOVED_READ_STEPS;
    const uint64_t before = c->t->member->page_waits();
    apply_read_set_gate(x->read, (struct apply_row_gate){NULL, NULL});
    x->step_rc = apply_read_step(x->read, &budget, NULL);
    x->waited = c->t->member->page_waits() != before;
}

static void step_read(struct rpc_call *c)
{
    struct txn *x = c->state;
    uint32_t budget = READ_STEPS;
    if (x->moved) rpc__fetch_note(c->t, x->waited);
    int rc = x->moved ? x->step_rc : apply_read_step(x->read, &budget, NULL);
    /* It keeps all the rows that it will show. */
    if (rc > 0 && !c->unshed && rpc__sheds(c->t, RPC_SHED_GROWTH)) rc = E_MEMORY_LIMIT;
    if (rc > 0 && x->moved) {
        rpc__work(c, work_read, step_read);
        return;
    }
    if (rc > 0) {
        rpc__yield(c, step_read);
        return;
    }
    count_read(c->t, apply_read_ranges(x->read));
    if (rc < 0) {
        rpc__fail(c, rc);
        return;
    }
    struct apply_result *r = apply_read_take(x->read);
    c->job.wait.result = r;
    c->timed.succeeded = r->ops[0].succeeded;
    for (size_t i = 0; i < r->op_count; i++)
        c->timed.rows += r->ops[i].row_count;
    rpc__reply_result(c);
}

/* The state is pinned, so the permissions are at least as new as what is read. */
static void permit_read(struct rpc_call *c)
{
    struct txn *x = c->state;
    int rc = rpc__permit_read_txn(c, x->request);
    apply_read_set_gate(x->read, (struct apply_row_gate){may_read_here, x});
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        step_read(c);
    }
}

static void begin_read(struct rpc_call *c)
{
    struct txn *x = c->state;
    int rc = c->job.wait.rc;
    if (rc == 0) rpc__timed_look(c);
    if (rc == 0) rc = apply_read_new(c->t->alloc, c->t->member->mvcc, x->request, &x->read);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        permit_read(c);
    }
}

static void read_txn(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    struct txn *x = c->state;
    if (apply_txn_is_serializable(x->request)) {
        begin_read(c);
    } else if (node_read_txn(m->node, c->t->alloc, m->mvcc, x->request, &x->read) == 0) {
        rpc__timed_look(c);
        permit_read(c);
    } else {
        rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), begin_read);
    }
}

static void keep_request(struct rpc_call *c, struct bytes msg)
{
    struct txn *x = grpc_pool_get(c->t->pool, sizeof *x);
    if (x == NULL) {
        rpc__fail(c, E_NOMEM);
        return;
    }
    *x = (struct txn){.fetch.t = c->t};
    arena_init(&x->arena, c->t->alloc, SIZE_MAX / 2);
    c->state = x;
    ProtobufCMessage *copy = NULL;
    int rc = pb_unpack(&etcdserverpb__txn_request__descriptor, msg, &x->arena, &copy, NULL);
    x->request = (Etcdserverpb__TxnRequest *)(void *)copy;
    if (rc == 0) rc = apply_txn_settle(x->request, c->t->alloc);
    if (rc < 0) {
        rpc__fail(c, rc);
        return;
    }
    read_txn(c);
}

static void write_txn(struct rpc_call *c, struct bytes msg, Etcdserverpb__TxnRequest *q)
{
    struct rpc_write w = {c, msg, &q->base, RAFT_TXN, .txn = q, .may_keep = true};
    w.invalid = apply_cost_txn(q, c->t->alloc, &w.cost);
    if (w.invalid == 0) w.invalid = apply_check_txn(q, c->t->member->txn_ops_max, c->t->alloc);
    if (w.invalid == 0) w.invalid = apply_txn_settle(q, c->t->alloc);
    rpc__propose_checked(&w, rpc__check_write(&w), rpc__applied);
}

void rpc__kv_txn(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__TxnRequest *q = rpc__unpack(c, &etcdserverpb__txn_request__descriptor, msg);
    if (q == NULL) return;
    if (!apply_txn_is_readonly(q)) {
        write_txn(c, msg, q);
        return;
    }
    int rc = apply_check_txn(q, c->t->member->txn_ops_max, c->t->alloc);
    if (rc == 0 && !c->unshed && rpc__sheds(c->t, RPC_SHED_GROWTH)) rc = E_MEMORY_LIMIT;
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        c->timed.request = RPC_REQUEST_READONLY_TXN;
        keep_request(c, msg);
    }
}
