/* Deletes expired nodes, oldest first, each in a txn of its own so that it has its own index.
 *
 * A row of the TTL index holds the header of the node as it was written. The txn deletes the node
 * only if it still has that header, so any number of members may try at once. All go by the
 * leader's clock, so a member whose own is wrong deletes nothing early. */
#include "v2/v2_int.h"

enum { TICK_MS = 250, BATCH_NODES = 128 };

/* Followers leave expired nodes to the leader for this long. It may be upstream's etcd, or run
 * without the v2 API. */
#define FOLLOWER_DELAY_NS (V2_NS_PER_S / 2)

struct removal {
    struct v2_sweeper *s;
    struct v2_call call;
};

struct v2_sweeper {
    struct v2 *v;
    struct loop_timer *timer;
    struct v2_call scan;
    struct removal removals[BATCH_NODES];
    size_t pending; /* removals in flight */
    bool more;      /* the next batch follows at once */
    bool unmarked;  /* the store is full: the next batch must not write V2_DELETED_KEY */
};

static void scan(struct v2_sweeper *s);

static void on_removed(void *arg)
{
    struct removal *r = arg;
    struct v2_sweeper *s = r->s;
    const void *response = NULL;
    int rc = v2__call_read(s->v, &r->call, &response);
    if (rc == E_AGAIN) return;
    if (rc == 0 && ((const Etcdserverpb__TxnResponse *)response)->succeeded) {
        v2__count(s->v->opts.shared, V2_EXPIRE, true);
    }
    if (rc == E_QUOTA) s->unmarked = true;
    if (rc < 0) s->more = false;
    v2__call_close(&r->call);
    if (--s->pending == 0 && s->more) scan(s);
}

static int put_removal(const struct v2_sweeper *s, const Mvccpb__KeyValue *row,
                       struct rpc_origin *origin)
{
    struct v2_txn t = v2_txn_begin(&s->v->message);
    struct v2_key key;
    struct v2_record r;
    const struct bytes path = v2_ttl_key_path(v2__bytes(row->key));
    if (path.len > 0 && v2_record_read(v2__bytes(row->value), &r)) {
        v2_if_value_starts(&t, v2_key(&key, V2_KEY_NODE, path),
                           bytes_of(row->value.data, V2_HEADER_BYTES - 1));
        origin->key = path;
        v2_do_delete_node(&t, path,
                          &(struct v2_record){.dir = r.dir,
                                              .written_ns = v2__wall_ns(s->v),
                                              .action = s->unmarked ? V2_NO_ACTION : V2_EXPIRE});
    }
    v2_do_delete(&t, v2__bytes(row->key), BYTES_EMPTY);
    t.branch = V2_ELSE;
    v2_do_delete(&t, v2__bytes(row->key), BYTES_EMPTY);
    return t.rc;
}

static void remove_all(struct v2_sweeper *s, const Etcdserverpb__RangeResponse *due)
{
    s->more = due->more;
    for (size_t i = 0; i < due->n_kvs; i++) {
        struct removal *r = &s->removals[i];
        struct rpc_local_opts opts = {
            .common_name = AUTH_ROOT, .unshed = true, .on_ready = on_removed, .arg = r};
        opts.origin = (struct rpc_origin){.method = "v2 expire", .deletes = true};
        int rc = put_removal(s, due->kvs[i], &opts.origin);
        if (rc == 0) rc = v2__call_start(s->v, &r->call, V2_RPC_TXN, &opts);
        if (rc < 0) break;
        s->pending++;
    }
    s->unmarked = false;
}

static void on_scanned(void *arg)
{
    struct v2_sweeper *s = arg;
    const void *response = NULL;
    int rc = v2__call_read(s->v, &s->scan, &response);
    if (rc == E_AGAIN) return;
    if (rc == 0) remove_all(s, response);
    v2__call_close(&s->scan);
}

/* After any failure, the next tick tries again. */
static void scan(struct v2_sweeper *s)
{
    struct v2 *v = s->v;
    struct v2_key end;
    const struct rpc_status status = v2__status(v);
    int64_t now_ns = 0;
    if (status.leader == 0 || status.is_learner || !v2__leader_wall_ns(v, &now_ns)) return;
    int64_t delay_ns = status.leader == v->opts.member->member_id ? 0 : FOLLOWER_DELAY_NS;
    const struct v2_range due = {.key = bytes_str(V2_TTL_PREFIX),
                                 .end = v2_ttl_key(&end, now_ns - delay_ns, BYTES_EMPTY),
                                 .limit = BATCH_NODES};
    struct rpc_local_opts opts = {
        .common_name = AUTH_ROOT, .unshed = true, .on_ready = on_scanned, .arg = s};
    if (v2_range_request(&v->message, &due) == 0) {
        (void)v2__call_start(v, &s->scan, V2_RPC_RANGE, &opts);
    }
}

static void on_tick(void *arg)
{
    struct v2_sweeper *s = arg;
    v2__stats_tick(s->v->opts.shared, v2__status(s->v).leader);
    if (s->pending == 0 && s->scan.local == NULL) scan(s);
}

int v2__sweeper_start(struct v2 *v)
{
    struct v2_sweeper *s = alloc_zero(v->alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    int rc = loop_timer_open(v->opts.loop, on_tick, s, &s->timer);
    if (rc < 0) {
        alloc_free(v->alloc, s, sizeof *s);
        return rc;
    }
    s->v = v;
    v2__call_init(v, &s->scan);
    for (size_t i = 0; i < BATCH_NODES; i++) {
        s->removals[i].s = s;
        v2__call_init(v, &s->removals[i].call);
    }
    loop_timer_start(s->timer, TICK_MS, TICK_MS);
    v->sweeper = s;
    return 0;
}

void v2__sweeper_stop(struct v2 *v)
{
    struct v2_sweeper *s = v->sweeper;
    if (s == NULL) return;
    v->sweeper = NULL;
    loop_timer_close(s->timer);
    v2__call_close(&s->scan);
    for (size_t i = 0; i < BATCH_NODES; i++)
        v2__call_close(&s->removals[i].call);
    alloc_free(v->alloc, s, sizeof *s);
}
