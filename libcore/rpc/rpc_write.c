/* Requests that become entries: put, delete_range, txn, compaction, alarm; and txns that only read.
 *
 * The entry is an InternalRaftRequest: the request as decoded and encoded anew, so that unknown fields are gone and the
 * bytes are those that upstream would have logged, then the header with the request's id.
 *
 * Some checks before a proposal read the store. They are skipped for a caller who lacks the
 * permission, so that no response depends on data, and apply gives the denial. This member's
 * permissions may lag, so it catches up before it skips a check that protects upstream. */
#include "rpc/rpc_int.h"

#include "apply/check.h"
#include "apply/footprint.h"
#include "apply/txn.h"
#include "etcdserverpb.pb-c.h"
#include "node/node_admit.h"
#include "node/node_repair.h"
#include "node/node_version.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "rpc/admit/write_probe.h"
#include "rpc/send/fetch.h"

/* Fields of InternalRaftRequest. */
enum {
    RAFT_PUT = 4,
    RAFT_DELETE_RANGE = 5,
    RAFT_TXN = 6,
    RAFT_COMPACTION = 7,
    RAFT_LEASE_GRANT = 8,
    RAFT_LEASE_REVOKE = 9,
    RAFT_ALARM = 10,
    RAFT_HEADER = 100
};

enum {
    READ_STEPS = 1024,    /* keys of a read-only txn before other requests have their turn */
    MOVED_READ_STEPS = 64 /* the same on a worker, where each may wait for the disk */
};

static void applied(struct rpc_call *c)
{
    struct rpc_wait *w = &c->job.wait;
    if (w->rc < 0) {
        rpc__fail(c, w->rc);
        return;
    }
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

/* Gives the entry of an encoded request, its fields in ascending order.
 * Errors: those of rpc__identify(), E_PERMISSION_DENIED, E_REQUEST_TOO_LARGE, E_NOMEM. */
static int entry_new(struct rpc_call *c, uint32_t field, struct bytes request, uint64_t id,
                     struct rcbuf **out)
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
    *out = rcbuf_new(c->t->alloc, bytes);
    if (*out == NULL) return E_NOMEM;
    uint8_t *at = (*out)->data;
    if (field > RAFT_HEADER) at = header_write(at, id, who);
    at = pb_write_bytes(at, field, request);
    if (field < RAFT_HEADER) (void)header_write(at, id, who);
    return 0;
}

/* Another member may have acknowledged the disarming of the alarm before this one has applied it,
 * so the request is refused only after a linearizable read. */
static void check_alarm(struct rpc_call *c)
{
    uint64_t cost = c->alarmed.cost;
    c->alarmed.cost = 0;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else if (rpc__has_room(c, cost)) {
        if (c->alarmed.cost != 0)
            rpc__fail(c, E_QUOTA);
        else
            rpc__ask(c, RPC_ASK_PROPOSE, rcbuf_ref(c->timed.entry), c->alarmed.request_id,
                     c->alarmed.resume);
    }
}

static void propose_encoded(struct rpc_call *c, uint64_t id, enum rpc_ask ask, uint32_t field,
                            struct bytes request, void (*resume)(struct rpc_call *c))
{
    struct rcbuf *entry = NULL;
    int rc = entry_new(c, field, request, id, &entry);
    if (rc < 0) {
        rpc__fail(c, rc);
        return;
    }
    rcbuf_unref(c->timed.entry);
    c->timed.request = request_of(field);
    c->timed.entry = rcbuf_ref(entry);
    if (c->alarmed.cost == 0) {
        rpc__ask(c, ask, entry, id, resume);
        return;
    }
    rcbuf_unref(entry);
    c->alarmed.request_id = id;
    c->alarmed.resume = resume;
    rpc__ask(c, RPC_ASK_READ, NULL, c->t->member->next_request_id(c->t->member->arg), check_alarm);
}

static void propose_as(struct rpc_call *c, uint64_t id, enum rpc_ask ask, uint32_t field,
                       const ProtobufCMessage *request, void (*resume)(struct rpc_call *c))
{
    struct buf *out = &c->t->out;
    buf_reset(out);
    int rc = field == RAFT_TXN
                 ? apply_txn_pack((const Etcdserverpb__TxnRequest *)request, c->t->alloc, out)
                 : pb_pack(request, out);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        propose_encoded(c, id, ask, field, buf_bytes(out), resume);
    }
}

void rpc__propose_encoded(struct rpc_call *c, uint32_t field, struct bytes request,
                          void (*resume)(struct rpc_call *c))
{
    const struct rpc_member *m = c->t->member;
    propose_encoded(c, m->next_request_id(m->arg), RPC_ASK_PROPOSE, field, request, resume);
}

void rpc__propose(struct rpc_call *c, enum rpc_ask ask, uint32_t field,
                  const ProtobufCMessage *request, void (*resume)(struct rpc_call *c))
{
    propose_as(c, c->t->member->next_request_id(c->t->member->arg), ask, field, request, resume);
}

void rpc__propose_pb(struct rpc_call *c, enum rpc_ask ask, uint32_t field,
                     const ProtobufCMessage *request)
{
    rpc__propose(c, ask, field, request, applied);
}

static void propose_pb(struct rpc_call *c, uint32_t field, const ProtobufCMessage *request)
{
    rpc__propose_pb(c, RPC_ASK_PROPOSE, field, request);
}

/* Whatever became of the alarm. */
static void refused(struct rpc_call *c)
{
    rpc__fail(c, E_QUOTA);
}

bool rpc__has_room(struct rpc_call *c, uint64_t cost)
{
    const struct rpc_member *m = c->t->member;
    const bool within_quota = apply_quota_has_room(m->apply, cost);
    enum rpc_space space = within_quota ? RPC_SPACE_OK : RPC_SPACE_LOW;
    if (space == RPC_SPACE_OK && cost > 0 && m->space != NULL) space = m->space(m->arg, cost);
    c->alarmed.cost = space == RPC_SPACE_ALARM ? cost : 0;
    if (space != RPC_SPACE_LOW) return true;
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    alarm.memberid = m->member_id;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    const uint64_t id = m->next_request_id(m->arg);
    propose_as(c, within_quota ? node_ids_for_disk(id) : id, RPC_ASK_PROPOSE, RAFT_ALARM,
               &alarm.base, refused);
    return false;
}

/* Asks node/node_admit.h, once for each call. `denial` is that of rpc__permit_write_txn().
 * `may_keep` is false if no put has ignore_value. On false, the call has failed. */
static bool admits(struct rpc_call *c, const Etcdserverpb__TxnRequest *q, uint64_t cost,
                   bool may_keep, int denial)
{
    const struct rpc_member *m = c->t->member;
    if (denial == E_NOMEM) {
        rpc__fail(c, denial);
        return false;
    }
    if (m->admit == NULL || cost == 0 || c->admitted > 0) return true;
    int rc = 0;
    if (may_keep && denial == 0) rc = apply_cost_with_kept_values(m->mvcc, q, c->t->alloc, &cost);
    if (rc == 0) rc = node_admit_write(m->admit, denial < 0 ? NULL : q, cost);
    if (rc == 0) {
        c->admitted = cost;
        return true;
    }
    if (rc == E_MEMORY_LIMIT) atomic_fetch_add(m->sheds, 1);
    rpc__fail(c, rc == E_QUOTA && denial < 0 ? denial : rc);
    return false;
}

/* As admits(), for a request that is not a txn. Sets `*denial`. */
static bool admits_op(struct rpc_call *c, Etcdserverpb__RequestOp *op, uint64_t cost, int *denial)
{
    const Etcdserverpb__TxnRequest txn = {.n_success = 1, .success = &op};
    *denial = rpc__permit_write_txn(c, &txn);
    const bool keeps = op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
                       op->request_put->ignore_value;
    return admits(c, &txn, cost, keeps, *denial);
}

void rpc__kv_put(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__PutRequest *q = rpc__unpack(c, &etcdserverpb__put_request__descriptor, msg);
    if (q == NULL) return;
    const uint64_t cost = apply_cost_put(q->key.len, q->value.len);
    Etcdserverpb__RequestOp op = {.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT,
                                  .request_put = q};
    int denial;
    if (!admits_op(c, &op, cost, &denial) || !rpc__has_room(c, cost)) return;
    struct buf *kept = &c->t->out;
    buf_reset(kept);
    int rc = apply_check_put(q);
    if (rc == 0 && denial == 0) rc = rpc__write_probe(c, &q->base, msg);
    if (rc == RPC_WRITE_PROBE_LEFT) return;
    if (rc == 0 && denial == 0 && q->ignore_lease)
        rc = pb_put_bytes(kept, 1, bytes_of(q->key.data, q->key.len));
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if (denial < 0 && q->ignore_lease ? rpc__denial_is_current(c, msg)
                                             : rpc__kept_leases_exist(c, buf_bytes(kept), msg)) {
        propose_pb(c, RAFT_PUT, &q->base);
    }
}

void rpc__kv_delete_range(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__DeleteRangeRequest *q =
        rpc__unpack(c, &etcdserverpb__delete_range_request__descriptor, msg);
    if (q == NULL) return;
    Etcdserverpb__RequestOp op = {
        .request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE,
        .request_delete_range = q};
    int denial;
    if (!admits_op(c, &op, 0, &denial)) return;
    int rc = apply_check_delete_range(q);
    if (rc == 0 && denial == 0) rc = rpc__write_probe(c, &q->base, msg);
    if (rc == RPC_WRITE_PROBE_LEFT) return;
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        propose_pb(c, RAFT_DELETE_RANGE, &q->base);
    }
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
    if (rc < 0) {
        rpc__fail(c, rc);
        return;
    }
    x->request = (Etcdserverpb__TxnRequest *)(void *)copy;
    read_txn(c);
}

static bool is_mixed_with_36(const struct rpc_member *m)
{
    struct membership *members = m->members(m->arg);
    bool mixed = membership_count(members) > 1 &&
                 etcd_version_parse(membership_version(members)) < ETCD_VERSION(3, 7);
    membership_unref(members);
    return mixed;
}

/* Returns the revision that the txn's top-level operation `i` reads, if it names one, or else 0. */
static int64_t revision_of_op(const Etcdserverpb__TxnRequest *q, size_t i)
{
    const Etcdserverpb__RequestOp *op = i < q->n_success ? q->success[i]
                                                         : q->failure[i - q->n_success];
    const bool reads = op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    return reads ? op->request_range->revision : 0;
}

/* Members of 3.6 skip a txn's top-level ranges unless their own client waits for it. They would
 * apply a txn that the others refuse for such a range, so it must not be proposed. */
static int check_ranges_for_36(struct rpc_call *c, const Etcdserverpb__TxnRequest *q)
{
    const struct rpc_member *m = c->t->member;
    for (size_t i = 0; i < q->n_success + q->n_failure; i++) {
        const int64_t revision = revision_of_op(q, i);
        int rc = revision > mvcc_revision(m->mvcc) ? E_FUTURE_REV : 0;
        if (revision != 0 && revision < mvcc_compacted(m->mvcc)) rc = E_COMPACTED;
        if (rc < 0) return is_mixed_with_36(m) ? rc : 0;
    }
    return 0;
}

/* Leaves the keys whose leases the txn keeps in the thread's `out`.
 * Returns as rpc__write_probe(). */
static int check_writing_txn(struct rpc_call *c, const Etcdserverpb__TxnRequest *q, int denial,
                             struct bytes msg)
{
    buf_reset(&c->t->out);
    int rc = denial < 0 ? 0 : check_ranges_for_36(c, q);
    if (rc == 0 && denial == 0) rc = rpc__write_probe(c, &q->base, msg);
    return rc != 0 ? rc : apply_txn_kept_leases(q, c->t->alloc, &c->t->out);
}

/* Continues check_writing_txn(). On false the call has ended, or its handler will run again. */
static bool may_propose_txn(struct rpc_call *c, int denial, struct bytes msg)
{
    const struct bytes kept = buf_bytes(&c->t->out);
    if (denial == 0) return rpc__kept_leases_exist(c, kept, msg);
    if (!is_mixed_with_36(c->t->member)) return kept.len == 0 || rpc__denial_is_current(c, msg);
    /* Members of 3.6 check no permission for the ranges that they skip, and may apply the rest. */
    if (rpc__denial_is_current(c, msg)) rpc__fail(c, denial);
    return false;
}

static bool sheds_txn(const struct rpc_call *c, const Etcdserverpb__TxnRequest *q, bool reads,
                      uint64_t cost)
{
    if (c->unshed) return false;
    if (reads) return rpc__sheds(c->t, RPC_SHED_GROWTH);
    return cost > 0 && !node_announces_compaction(q, cost) && rpc__sheds_put(c->t);
}

/* Sets `*cost` if the txn writes, even if it is invalid. Errors: those of apply_check_txn(). */
static int check_txn(const struct rpc_call *c, const Etcdserverpb__TxnRequest *q, bool reads,
                     uint64_t *cost)
{
    const int rc = reads ? 0 : apply_cost_txn(q, c->t->alloc, cost);
    return rc < 0 ? rc : apply_check_txn(q, c->t->member->txn_ops_max, c->t->alloc);
}

/* No key of an invalid or denied txn is looked up. As upstream, a full store is reported before an
 * invalid txn is. On false, the call has failed or waits. */
static bool admits_txn(struct rpc_call *c, const Etcdserverpb__TxnRequest *q, uint64_t cost,
                       bool is_valid, int denial)
{
    if ((is_valid || denial < 0) && !admits(c, q, cost, true, denial)) return false;
    return rpc__has_room(c, cost);
}

void rpc__kv_txn(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__TxnRequest *q = rpc__unpack(c, &etcdserverpb__txn_request__descriptor, msg);
    if (q == NULL) return;
    if (rpc__request_belongs_elsewhere(c, &q->base)) {
        rpc__fail(c, E_STEPPED_ASIDE);
        return;
    }
    bool reads = apply_txn_is_readonly(q);
    uint64_t cost = 0;
    const int denial = reads ? 0 : rpc__permit_write_txn(c, q);
    int rc = check_txn(c, q, reads, &cost);
    if (!admits_txn(c, q, cost, rc == 0, denial)) return;
    if (rc == 0 && sheds_txn(c, q, reads, cost)) rc = E_MEMORY_LIMIT;
    if (rc == 0 && !reads) rc = check_writing_txn(c, q, denial, msg);
    if (rc == RPC_WRITE_PROBE_LEFT) return;
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if (reads) {
        c->timed.request = RPC_REQUEST_READONLY_TXN;
        keep_request(c, msg);
    } else if (may_propose_txn(c, denial, msg)) {
        propose_pb(c, RAFT_TXN, &q->base);
    }
}
