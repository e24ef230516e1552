/* Leases: grant and revoke go through raft; keepalive, time to live and the list are questions to the apply half.
 *
 * A keepalive stream asks in batches: what one read of the connection brought goes to the member as one question, and what
 * comes meanwhile is the next one. Answers leave in the order of the requests, each with a header that was made
 * before its renewal. */
#include "rpc/rpc_int.h"

#include <stdlib.h>

#include "apply/check.h"
#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "node/node_lease.h"
#include "pb/pack.h"
#include "rpc/admit/checks.h"

enum {
    RENEWALS_MAX = 4096,  /* of a stream, not yet asked for: above it the stream is not read */
    SORT_HERE_MAX = 4096, /* a longer list is sorted on a worker */
    LEASE_FIELD_ID = 2,   /* of the answers */
    LEASE_FIELD_TTL = 3,
    LEASE_FIELD_LEASES = 2
};

/* --- grant and revoke ------------------------------------------------------------------------------ */

static void taken_back(struct rpc_call *c)
{
    rpc__fail(c, E_USER_EMPTY);
}

/* A member that lags may not have known that authentication is on. Having applied the grant, it
 * does. The revocation is anonymous too, so apply refuses it if a user has attached a key since. */
static void granted(struct rpc_call *c)
{
    struct rpc_wait *w = &c->job.wait;
    if (w->rc < 0 || w->result->error != 0 || c->token.data != NULL ||
        rpc__restricted(c) != E_USER_EMPTY) {
        rpc__applied(c);
        return;
    }
    Etcdserverpb__LeaseRevokeRequest q = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    q.id = w->result->ops[0].lease_id;
    apply_result_free(w->result);
    w->result = NULL;
    rpc__propose(c, RPC_ASK_PROPOSE_REVOKE, RAFT_LEASE_REVOKE, &q.base, taken_back);
}

void rpc__lease_grant(struct rpc_call *c, struct bytes msg)
{
    const struct rpc_member *m = c->t->member;
    Etcdserverpb__LeaseGrantRequest *q =
        rpc__unpack(c, &etcdserverpb__lease_grant_request__descriptor, msg);
    if (q == NULL) return;
    while (q->id == LEASE_NONE)
        q->id = (int64_t)(m->next_request_id(m->arg) & INT64_MAX);
    struct rpc_write w = {c, msg, &q->base, RAFT_LEASE_GRANT, .cost = APPLY_COST_LEASE_GRANT};
    rpc__propose_checked(&w, rpc__check_grant(&w), granted);
}

void rpc__lease_revoke(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__LeaseRevokeRequest *q =
        rpc__unpack(c, &etcdserverpb__lease_revoke_request__descriptor, msg);
    if (q == NULL) return;
    const int rc = rpc__check_revoke(c, msg, q->id);
    if (rc < 0) rpc__fail(c, rc);
    if (rc == 0) rpc__propose_pb(c, RPC_ASK_PROPOSE_REVOKE, RAFT_LEASE_REVOKE, &q->base);
}

/* --- keepalive -------------------------------------------------------------------------------------- */

struct keepalive {
    struct list link; /* first; in t->keepalives while there is something to ask for, else in
                       * t->keepalives_idle */
    struct rpc_call *c;
    struct buf pending; /* struct node_renewal each: not asked for yet */
    struct buf batch;   /* likewise: lent to the member while `asked` */
    struct node_lease_question q;
    struct rpc_header header; /* of the batch's answers */
    size_t unchecked;         /* renewals after q.count whose permission is not checked yet */
    size_t sent;              /* of the q.done answers */
    bool asked;
    bool caught_up; /* the member has, since the batch was made */
    bool held;      /* the client is not read from */
    bool closed;    /* it will send no more */
    bool last;      /* the member stops: this batch ends the call */
};

static void send_answers(struct rpc_call *c);

void rpc__keepalive_drop(struct rpc_call *c)
{
    struct keepalive *k = c->state;
    if (k == NULL) return;
    list_remove(&k->link);
    buf_deinit(&k->pending);
    buf_deinit(&k->batch);
    grpc_pool_put(c->t->pool, k, sizeof *k);
}

void rpc__keepalive_half_close(struct rpc_call *c)
{
    struct keepalive *k = c->state;
    if (k != NULL) k->closed = true;
    if (k == NULL || (!k->asked && k->q.count == 0 && k->pending.len == 0)) rpc__fail(c, 0);
}

static struct keepalive *keepalive_new(struct rpc_call *c)
{
    struct keepalive *k = grpc_pool_get(c->t->pool, sizeof *k);
    if (k == NULL) return NULL;
    memset(k, 0, sizeof *k);
    list_init(&k->link);
    k->c = c;
    buf_init(&k->pending, c->t->alloc, RENEWALS_MAX * sizeof(struct node_renewal));
    buf_init(&k->batch, c->t->alloc, RENEWALS_MAX * sizeof(struct node_renewal));
    c->state = k;
    list_push_back(&c->t->keepalives_idle, &k->link);
    return k;
}

/* Returns false unless the leader knows of a change that the caller's check did not. */
static bool catches_up(struct rpc_call *c, void (*resume)(struct rpc_call *c))
{
    const struct rpc_member *m = c->t->member;
    if (c->job.wait.rc != E_AUTH_OLD_REVISION) return false;
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), resume);
    return true;
}

static void ask(struct keepalive *k);

static void renew_again(struct rpc_call *c)
{
    struct keepalive *k = c->state;
    k->asked = false;
    k->caught_up = true;
    k->q.count += k->unchecked;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else {
        ask(k);
    }
}

static void answered(struct rpc_call *c)
{
    struct keepalive *k = c->state;
    if (catches_up(c, renew_again)) return;
    k->asked = false;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else {
        k->q.count += k->unchecked;
        k->sent = 0;
        send_answers(c);
    }
}

static void ask_as(struct keepalive *k, enum node_lease_ask ask, void (*resume)(struct rpc_call *c))
{
    struct rpc_call *c = k->c;
    ASSERT(!k->asked && k->q.count > 0);
    k->asked = true;
    k->q.ask = ask;
    k->q.arg = &c->job.wait;
    rpc__ask(c, RPC_ASK_LEASE, NULL, 0, resume);
    c->job.wait.lease = &k->q;
}

static void permitted(struct rpc_call *c)
{
    struct keepalive *k = c->state;
    k->asked = false;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    k->unchecked = k->q.count - k->q.done;
    k->q.count = k->q.done;
    ask_as(k, NODE_LEASE_RENEW, answered);
}

static void refused(struct rpc_call *c)
{
    rpc__fail(c, c->id.error < 0 ? c->id.error : E_USER_EMPTY);
}

/* A user other than root needs the write right on every key of each lease. */
static void ask(struct keepalive *k)
{
    int restricted = rpc__restricted(k->c);
    k->q.auth_stamp = k->caught_up ? 0 : rpc__auth_stamp(k->c->t);
    k->q.auth_user = restricted > 0 ? &k->c->id.who.user : NULL;
    k->unchecked = 0;
    k->q.inspect = rpc__inspect_renewals;
    if (restricted < 0) {
        k->asked = true;
        rpc__yield(k->c, refused); /* the callers still use `k` */
    } else if (restricted) {
        ask_as(k, NODE_LEASE_INSPECT, permitted);
    } else {
        ask_as(k, NODE_LEASE_RENEW, answered);
    }
}

/* What has come since makes the next batch. */
static void ask_pending(struct keepalive *k)
{
    const struct rpc_thread *t = k->c->t;
    ASSERT(k->q.count == 0 && k->pending.len > 0);
    struct buf used = k->batch;
    k->batch = k->pending;
    k->pending = used;
    buf_reset(&k->pending);
    k->caught_up = false;
    k->header = rpc__header(t, mvcc_revision(t->member->mvcc));
    k->q.renewals = (struct node_renewal *)(void *)k->batch.data;
    k->q.count = k->batch.len / sizeof(struct node_renewal);
    ask(k);
}

void rpc__keepalives_ask(struct rpc_thread *t)
{
    struct list *link;
    while ((link = list_pop_front(&t->keepalives)) != NULL) {
        list_push_back(&t->keepalives_idle, link);
        ask_pending((struct keepalive *)(void *)link);
    }
}

/* A stopping member does not wait for streams that would stay for ever: clients go on elsewhere, or come back. */
void rpc__keepalives_drain(struct rpc_thread *t)
{
    struct list *next = NULL;
    rpc__keepalives_ask(t);
    for (struct list *at = t->keepalives_idle.next; at != &t->keepalives_idle; at = next) {
        struct keepalive *k = (struct keepalive *)(void *)at;
        next = at->next;
        k->last = true;
        if (k->q.count == 0) rpc__fail(k->c, E_STOPPED);
    }
}

static int send_answer(struct keepalive *k, const struct node_renewal *r)
{
    struct buf *out = &k->c->t->out;
    buf_reset(out);
    int rc = rpc__header_put(&k->header, out);
    if (rc == 0 && r->id != 0) rc = pb_put_uint(out, LEASE_FIELD_ID, (uint64_t)r->id);
    if (rc == 0 && r->ttl_s != 0) rc = pb_put_uint(out, LEASE_FIELD_TTL, (uint64_t)r->ttl_s);
    if (rc == 0) rc = rpc__send(k->c, buf_bytes(out));
    if (rc == 0) rpc__count_sent(k->c, out->len);
    return rc;
}

/* All answers of the batch have left. */
static void next_batch(struct rpc_call *c)
{
    struct keepalive *k = c->state;
    bool held = k->held;
    k->q.count = 0;
    k->held = false;
    if (k->last) {
        rpc__fail(c, E_STOPPED);
        return;
    }
    if (k->pending.len > 0) {
        ask_pending(k); /* at once: there must be room for what release gives */
    } else if (k->closed) {
        rpc__fail(c, 0);
        return;
    }
    /* This may give messages, or end the call: nothing of it may be touched afterwards. */
    if (held) rpc__release(c);
}

static void send_answers(struct rpc_call *c)
{
    struct keepalive *k = c->state;
    int rc = 0;
    rpc__output(c);
    while (k->sent < k->q.done && rc == 0) {
        rc = send_answer(k, &k->q.renewals[k->sent]);
        if (rc == 0) k->sent++;
    }
    if (rc == E_AGAIN) {
        c->on_writable = send_answers;
    } else if (rc < 0) {
        rpc__fail(c, rc);
    } else if (k->q.done < k->q.count) {
        k->q.renewals += k->q.done;
        k->q.count -= k->q.done;
        ask(k);
    } else {
        next_batch(c);
    }
}

void rpc__lease_keep_alive(struct rpc_call *c, struct bytes msg)
{
    struct keepalive *k = c->state;
    const Etcdserverpb__LeaseKeepAliveRequest *q =
        rpc__unpack(c, &etcdserverpb__lease_keep_alive_request__descriptor, msg);
    if (q == NULL) return;
    if (k == NULL) k = keepalive_new(c);
    const struct node_renewal r = {.id = q->id};
    int rc = k == NULL ? E_NOMEM : buf_put(&k->pending, &r, sizeof r);
    if (rc < 0) {
        rpc__fail(c, rc);
        return;
    }
    if (k->q.count == 0 && k->pending.len == sizeof r) {
        list_remove(&k->link);
        list_push_back(&c->t->keepalives, &k->link);
    }
    if (k->pending.len == RENEWALS_MAX * sizeof r && !k->held) {
        k->held = true;
        rpc__hold(c);
    }
}

/* --- time to live, and the list ---------------------------------------------------------------------- */

void rpc__lease_question_drop(struct rpc_call *c)
{
    struct node_lease_question *q = c->state;
    if (q == NULL) return;
    buf_deinit(&q->list);
    grpc_pool_put(c->t->pool, q, sizeof *q);
}

static void ask_question(struct rpc_call *c, const struct node_lease_question *what,
                         void (*resume)(struct rpc_call *c))
{
    struct node_lease_question *q = grpc_pool_get(c->t->pool, sizeof *q);
    if (q == NULL) {
        rpc__fail(c, E_NOMEM);
        return;
    }
    *q = *what;
    q->arg = &c->job.wait;
    buf_init(&q->list, c->t->alloc, INT32_MAX);
    c->state = q;
    rpc__ask(c, RPC_ASK_LEASE, NULL, 0, resume);
    c->job.wait.lease = q;
}

static int put_left(struct rpc_call *c, struct buf *out)
{
    const struct node_lease_question *q = c->state;
    struct rpc_header h = rpc__header(c->t, mvcc_revision(c->t->member->mvcc));
    /* -1 means that the lease is gone. An overdue one still has its keys, and the next leader would
     * extend it. */
    const int64_t left_s = q->left_s < 0 && q->granted_s != 0 ? 0 : q->left_s;
    const Etcdserverpb__LeaseTimeToLiveResponse m = {
        PB_BASE(etcdserverpb__lease_time_to_live_response), .id = q->id, .ttl = left_s,
        .grantedttl = q->granted_s};
    buf_reset(out);
    int rc = rpc__header_put(&h, out);
    if (rc == 0) rc = pb_pack(&m.base, out);
    return rc < 0 ? rc : buf_put_bytes(out, buf_bytes(&q->list));
}

static void answer_left(struct rpc_call *c);

static void ask_left_again(struct rpc_call *c)
{
    struct node_lease_question *q = c->state;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    q->auth_stamp = 0;
    rpc__ask(c, RPC_ASK_LEASE, NULL, 0, answer_left);
    c->job.wait.lease = q;
}

static void answer_left(struct rpc_call *c)
{
    if (catches_up(c, ask_left_again)) return;
    int rc = c->job.wait.rc;
    const struct node_lease_question *q = c->state;
    if (rc == 0) rc = rpc__permit_lease_keys(c, buf_bytes(&q->list));
    if (rc == 0) rc = put_left(c, &c->t->out);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        rpc__reply(c, buf_bytes(&c->t->out));
    }
}

/* Upstream's leader answers without checking that it still leads. After a linearizable read, this
 * member knows one that has led since the call began. A member that has stepped aside could not
 * finish that read. */
static bool must_find_leader(const struct rpc_call *c)
{
    const struct node_status *node = c->t->member->node;
    return node != NULL && c->id.admitted_in < RPC_FROZEN && !atomic_load(&node->leader) &&
           atomic_load(&node->health.other_members) > 0 && !atomic_load(&node->health.quick_voters);
}

void rpc__lease_time_to_live(struct rpc_call *c, struct bytes msg)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *q =
        rpc__unpack(c, &etcdserverpb__lease_time_to_live_request__descriptor, msg);
    if (q == NULL) return;
    if (q->keys && rpc__lease_keys_belong_elsewhere(c)) {
        rpc__fail(c, E_STEPPED_ASIDE);
        return;
    }
    const int rc = must_find_leader(c) ? rpc__catch_up(c, msg) : 0;
    if (rc < 0) rpc__fail(c, rc);
    if (rc != 0) return;
    const struct node_lease_question what = {
        .ask = NODE_LEASE_LEFT, .id = q->id, .keys = q->keys, .auth_stamp = rpc__auth_stamp(c->t)};
    ask_question(c, &what, answer_left);
}

/* The soonest to run out first; a member that does not lead knows no times, and there is no order then. */
static int compare_items(const void *a, const void *b)
{
    const struct node_lease_item *x = a;
    const struct node_lease_item *y = b;
    if (x->expiry_ns != y->expiry_ns) return x->expiry_ns < y->expiry_ns ? -1 : 1;
    return (x->id > y->id) - (x->id < y->id);
}

static size_t item_count(const struct node_lease_question *q)
{
    return q->list.len / sizeof(struct node_lease_item);
}

static void sort_items(struct rpc_job *job)
{
    const struct rpc_call *c = (struct rpc_call *)job;
    struct node_lease_question *q = c->state;
    if (item_count(q) > 1) {
        qsort(q->list.data, item_count(q), sizeof(struct node_lease_item), compare_items);
    }
}

static int put_items(struct rpc_call *c, struct buf *out)
{
    const struct node_lease_question *q = c->state;
    const struct node_lease_item *items =
        (const struct node_lease_item *)(const void *)q->list.data;
    struct rpc_header h = rpc__header(c->t, mvcc_revision(c->t->member->mvcc));
    buf_reset(out);
    int rc = rpc__header_put(&h, out);
    for (size_t i = 0; i < item_count(q) && rc == 0; i++) {
        uint64_t id = (uint64_t)items[i].id;
        rc = pb_put_len(out, LEASE_FIELD_LEASES, pb_uint_size(1, id));
        if (rc == 0) rc = pb_put_uint(out, 1, id);
    }
    return rc;
}

static void answer_items(struct rpc_call *c)
{
    int rc = put_items(c, &c->t->out);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        rpc__reply(c, buf_bytes(&c->t->out));
    }
}

static void listed(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else if (item_count(c->state) <= SORT_HERE_MAX) {
        sort_items(&c->job);
        answer_items(c);
    } else {
        rpc__wait(c, answer_items);
        c->job.work = sort_items;
        m->work(m->arg, &c->job);
    }
}

static void list_permitted(struct rpc_call *c)
{
    struct node_lease_question *q = c->state;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    q->ask = NODE_LEASE_LIST;
    rpc__ask(c, RPC_ASK_LEASE, NULL, 0, listed);
}

/* A user other than root needs the read right on the keys of all leases. */
static void list_current(struct rpc_call *c)
{
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    bool restricted = rpc__restricted(c) != 0;
    const struct node_lease_question what = {.ask = restricted ? NODE_LEASE_INSPECT
                                                               : NODE_LEASE_LIST,
                                             .inspect = rpc__inspect_all_leases};
    ask_question(c, &what, restricted ? list_permitted : listed);
}

void rpc__lease_leases(struct rpc_call *c, struct bytes msg)
{
    const struct rpc_member *m = c->t->member;
    if (rpc__unpack(c, &etcdserverpb__lease_leases_request__descriptor, msg) == NULL) return;
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), list_current);
}
