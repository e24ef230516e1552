/* Refuses a deletion that would take more memory than the member's cgroup has left.
 *
 * A committed entry must be applied, so such a deletion would have every member killed, and again
 * at each start. Usually even the deletion of all keys would fit, and nothing is counted. Otherwise
 * the I/O thread counts a few keys itself. For more, the request is parked while a worker counts
 * them, or for a lease the apply actor, and is then handled again. Before a refusal, the store
 * commits, which frees the memory of earlier deletions. */
#include "apply/deletion.h"

#include <inttypes.h>
#include <stdio.h>

#include "apply/permit.h"
#include "node/node_admit.h"
#include "rpc/admit/checks.h"

enum { INLINE_STEPS_MAX = 2, LEASE_KEYS_PER_STEP = 1024, TEXT_BYTES_MAX = 320, MIB = 1 << 20 };

struct rpc_deletion {
    struct apply_deletion ranges;
    struct node_lease_question lease; /* its list has the last key that was counted */
    struct apply_deletion_cost cost;
    bool admitted;
};

static bool anything_fits(const struct rpc_member *m)
{
    return m->admit == NULL || atomic_load(&m->admit->cgroup_bytes) == 0 ||
           node_admit_deletion_fits(m->admit, apply_deletion_bytes_max(m->mvcc));
}

static void refuse(struct rpc_call *c)
{
    const char *advice = c->method->handle == rpc__lease_revoke
                             ? "before the lease expires, delete its keys"
                             : "delete smaller ranges, or";
    const struct apply_deletion_cost cost = c->deletion->cost;
    char text[TEXT_BYTES_MAX];
    (void)snprintf(text, sizeof text,
                   "etcdserver: deleting %" PRIu64 " keys at once needs %" PRIu64
                   " MiB, more than the member's cgroup has left; %s in pieces: "
                   "etcd-ctl get PREFIX --prefix --keys-only -0 | etcd-ctl del -0",
                   cost.keys, (cost.bytes + MIB - 1) / MIB, advice);
    rpc__fail_text(c, GRPC_RESOURCE_EXHAUSTED, text);
}

static void decide(struct rpc_call *c)
{
    struct rpc_deletion *d = c->deletion;
    d->admitted = c->job.wait.rc == 0 && node_admit_deletion(c->t->member->admit, d->cost.bytes);
    if (d->admitted || c->job.wait.rc < 0) {
        rpc__call_unpark(c);
    } else {
        refuse(c);
    }
}

static void measured(struct rpc_call *c)
{
    const uint64_t bytes = c->deletion->cost.bytes;
    if (c->job.wait.rc < 0 || node_admit_deletion_fits(c->t->member->admit, bytes)) {
        decide(c);
    } else {
        rpc__ask(c, RPC_ASK_COMMIT, NULL, 0, decide);
    }
}

static int park(struct rpc_call *c, struct bytes msg)
{
    c->deletion = alloc_zero(c->t->alloc, sizeof *c->deletion);
    return c->deletion == NULL ? E_NOMEM : rpc__call_park(c, msg);
}

void rpc__deletion_free(struct rpc_call *c)
{
    struct rpc_deletion *d = c->deletion;
    if (d == NULL) return;
    if (d->admitted) node_admit_deletion_done(c->t->member->admit, d->cost.bytes);
    apply_deletion_deinit(&d->ranges);
    buf_deinit(&d->lease.list);
    alloc_free(c->t->alloc, d, sizeof *d);
}

/* --- ranges ----------------------------------------------------------------------------------- */

static void measure_ranges(struct rpc_job *job)
{
    const struct rpc_call *c = (struct rpc_call *)job;
    struct rpc_deletion *d = c->deletion;
    job->wait.rc = apply_deletion_measure(&d->ranges, c->t->member->mvcc, SIZE_MAX, &d->cost);
}

int rpc__check_deletion(const struct rpc_write *w)
{
    struct rpc_call *c = w->c;
    const struct rpc_member *m = c->t->member;
    if (w->field == RAFT_PUT || c->deletion != NULL || anything_fits(m)) return 0;
    struct apply_deletion ranges;
    struct apply_deletion_cost cost = {0};
    int rc = apply_deletion_init(&ranges, w->txn, c->t->alloc);
    if (rc == 0) rc = apply_deletion_measure(&ranges, m->mvcc, INLINE_STEPS_MAX, &cost);
    const bool large = rc == E_AGAIN || cost.bytes > NODE_SMALL_DELETION_BYTES;
    if (large) rc = park(c, w->msg);
    if (!large || rc < 0) {
        apply_deletion_deinit(&ranges);
        return rc;
    }
    c->deletion->ranges = ranges;
    rpc__work(c, measure_ranges, measured);
    return RPC_WAITS;
}

/* --- leases ----------------------------------------------------------------------------------- */

/* A caller without the permission learns nothing about the keys, and gets apply's denial. */
static int measure_lease(struct node_lease_question *q, const struct node_lease_tables *tables)
{
    const struct rpc_call *c = q->arg;
    struct apply_deletion_cost *cost = &c->deletion->cost;
    const struct apply_permit permit = {tables->auth, &c->id.who, tables->leases};
    if (cost->keys == 0 && apply_permit_lease(&permit, q->id, AUTH_WRITE) < 0) return 0;
    struct bytes key;
    bool more = cost->keys == 0 ? lease_key_first(tables->leases, q->id, &key)
                                : lease_key_after(tables->leases, q->id, buf_bytes(&q->list), &key);
    for (; more; more = lease_key_next(&key)) {
        apply_deletion_add(cost, key.len, false);
        if (cost->keys % LEASE_KEYS_PER_STEP != 0) continue;
        buf_reset(&q->list);
        return buf_put_bytes(&q->list, key) < 0 ? E_NOMEM : 1;
    }
    return 0;
}

int rpc__check_revoke(struct rpc_call *c, struct bytes msg, lease_id id)
{
    if (c->deletion != NULL || anything_fits(c->t->member)) return 0;
    int rc = rpc__identify(c);
    if (rc == 0) rc = park(c, msg);
    if (rc < 0) return rc;
    struct node_lease_question *q = &c->deletion->lease;
    *q = (struct node_lease_question){
        .ask = NODE_LEASE_INSPECT, .inspect = measure_lease, .arg = &c->job.wait, .id = id};
    buf_init(&q->list, c->t->alloc, INT32_MAX);
    rpc__ask(c, RPC_ASK_LEASE, NULL, 0, measured);
    c->job.wait.lease = q;
    return RPC_WAITS;
}
