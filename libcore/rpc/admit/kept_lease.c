/* Puts that keep their key's lease (ignore_lease).
 *
 * A damaged store can have a key whose lease does not exist. Upstream's process ends when it
 * applies such a put to that key, so the keys are checked before the request is proposed. Only the
 * apply actor may read the lease table: the request is parked meanwhile and then handled again. */
#include "rpc/admit/checks.h"

enum { KEYS_PER_STEP = 16 }; /* each may need a row that is not cached */

static int check_key(struct mvcc_view *v, const struct lease_table *leases, struct bytes key)
{
    struct mvcc_row row;
    int64_t lease = LEASE_NONE;
    if (lease_of_key(leases, key) != LEASE_NONE) return 0;
    int rc = mvcc_view_get(v, key, &row);
    if (rc == E_NOTFOUND) return 0;
    if (rc == 0) rc = mvcc_view_lease(v, &row, &lease, NULL);
    if (rc < 0) return rc;
    return lease == LEASE_NONE || lease_find(leases, lease, NULL) ? 0 : E_LEASE_NOT_FOUND;
}

static int inspect(struct node_lease_question *q, const struct node_lease_tables *tables)
{
    struct pb_reader keys = pb_reader_of(buf_bytes(&q->list));
    keys.at += q->place.cursor;
    struct pb_field key;
    struct mvcc_view v;
    int rc = mvcc_view_open(tables->mvcc, 0, &v);
    if (rc < 0) return rc;
    for (int i = 0; rc == 0 && i < KEYS_PER_STEP && pb_next(&keys, &key) == 1; i++) {
        rc = check_key(&v, tables->leases, key.data);
    }
    mvcc_view_close(&v);
    q->place.cursor = (size_t)(keys.at - q->list.data);
    return rc < 0 ? rc : keys.at < keys.end;
}

int rpc__check_kept_leases(const struct rpc_write *w, struct bytes keys)
{
    struct rpc_call *c = w->c;
    if (c->kept_leases != NULL) return 0;
    struct node_lease_question *q = alloc_new(c->t->alloc, sizeof *q);
    if (q == NULL) return E_NOMEM;
    *q = (struct node_lease_question){
        .ask = NODE_LEASE_INSPECT, .inspect = inspect, .arg = &c->job.wait};
    buf_init(&q->list, c->t->alloc, keys.len);
    c->kept_leases = q;
    int rc = buf_put_bytes(&q->list, keys);
    if (rc == 0) rc = rpc__call_park(c, w->msg);
    if (rc < 0) return rc;
    rpc__ask(c, RPC_ASK_LEASE, NULL, 0, rpc__call_unpark);
    c->job.wait.lease = q;
    return RPC_WAITS;
}

void rpc__kept_leases_free(struct rpc_call *c)
{
    if (c->kept_leases == NULL) return;
    buf_deinit(&c->kept_leases->list);
    alloc_free(c->t->alloc, c->kept_leases, sizeof *c->kept_leases);
}
