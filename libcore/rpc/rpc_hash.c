/* Maintenance.Hash and HashKV. Each step is a job of its own, so that other jobs have their turn on
 * the workers. */
#include "rpc/rpc_int.h"

#include "mvcc/compact.h"
#include "mvcc/replace.h"

enum {
    ROWS_PER_STEP = 8192, /* a few milliseconds */
    /* So many keep a read transaction while they wait for a worker. Others run in one job. */
    YIELDING_MAX = 32
};

/* It belongs to a worker while a job is out, else to the I/O thread. */
struct hash {
    bool of_keys; /* HashKV */
    int64_t revision;
    bool yields, open;
    int rc; /* of the last step */
    uint64_t start_ns;
    struct mvcc_hash keys;
    struct mvcc_hold hold;
    struct mvcc_hash_all all;
};

static int hash_open(struct hash *h, const struct rpc_member *m)
{
    h->start_ns = m->clock->mono_ns(m->clock->arg);
    int rc = h->of_keys ? mvcc_hash_open(m->mvcc, h->revision, &h->keys)
                        : mvcc_hold_open(m->mvcc, &h->hold);
    h->open = rc == 0;
    if (rc < 0 || h->of_keys) return rc;
    h->all.backend = h->hold.backend;
    return h->all.backend->read_begin(h->all.backend->arg, &h->all.read, NULL);
}

static void hash_close(struct hash *h)
{
    if (!h->open) return;
    h->open = false;
    if (h->of_keys) mvcc_hash_close(&h->keys);
    mvcc_hash_all_close(&h->all);
    if (h->all.read != NULL) h->all.backend->read_end(h->all.read);
    mvcc_hold_close(&h->hold);
}

static int hash_steps(struct hash *h, const struct rpc_job *job)
{
    for (;;) {
        int rc = h->of_keys ? mvcc_hash_step(&h->keys, ROWS_PER_STEP, NULL)
                            : mvcc_hash_all_step(&h->all, ROWS_PER_STEP);
        if (rc <= 0) return rc;
        if (atomic_load(&job->unwanted)) return E_INTR;
        if (h->yields) return rc;
    }
}

static void work(struct rpc_job *job)
{
    const struct rpc_call *c = (struct rpc_call *)job;
    const struct rpc_member *m = c->t->member;
    struct hash *h = c->state;
    h->rc = h->open ? 0 : hash_open(h, m);
    if (h->rc == 0) h->rc = hash_steps(h, job);
    ASSERT(h->all.read == NULL || h->hold.pin != NULL); /* else its store could be closed */
    if (h->rc > 0) return;
    hash_close(h);
    histogram_add(h->of_keys ? &m->times->hash_rev : &m->times->hash, &HISTOGRAM_10MS_15,
                  m->clock->mono_ns(m->clock->arg) - h->start_ns);
}

/* --- on the I/O thread ------------------------------------------------------------------------ */

static void answer_hash_kv(struct rpc_call *c)
{
    const struct hash *h = c->state;
    Etcdserverpb__ResponseHeader header;
    Etcdserverpb__HashKVResponse out;
    etcdserverpb__hash_kvresponse__init(&out);
    rpc__header_fill(c->t, h->keys.answer.current_rev, &header);
    out.header = &header;
    out.hash = h->keys.answer.hash;
    out.compact_revision = h->keys.answer.compact_rev;
    out.hash_revision = h->keys.answer.hash_rev;
    rpc__reply_pb(c, &out.base);
}

static void answer_hash(struct rpc_call *c)
{
    const struct hash *h = c->state;
    Etcdserverpb__ResponseHeader header;
    Etcdserverpb__HashResponse out;
    etcdserverpb__hash_response__init(&out);
    rpc__header_fill(c->t, mvcc_revision(c->t->member->mvcc), &header);
    out.header = &header;
    out.hash = h->all.crc;
    rpc__reply_pb(c, &out.base);
}

static void go_on(struct rpc_call *c)
{
    const struct hash *h = c->state;
    const int rc = c->job.wait.rc < 0 ? c->job.wait.rc : h->rc;
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if (rc > 0) {
        rpc__work(c, work, go_on);
    } else if (h->of_keys) {
        answer_hash_kv(c);
    } else {
        answer_hash(c);
    }
}

/* On false the call has ended. */
static bool hash_new(struct rpc_call *c, bool of_keys, int64_t revision)
{
    struct hash *h = grpc_pool_get(c->t->pool, sizeof *h);
    if (h == NULL) {
        rpc__fail(c, E_NOMEM);
        return false;
    }
    *h = (struct hash){.of_keys = of_keys, .revision = revision, .rc = 1};
    h->yields = atomic_fetch_add(&c->t->member->times->hashes_open, 1) < YIELDING_MAX;
    c->state = h;
    c->job.background = true;
    return true;
}

void rpc__hash_drop(struct rpc_call *c)
{
    if (c->state == NULL) return;
    hash_close(c->state);
    atomic_fetch_sub(&c->t->member->times->hashes_open, 1);
    grpc_pool_put(c->t->pool, c->state, sizeof(struct hash));
}

void rpc__hash_kv(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__HashKVRequest *q = rpc__unpack(c, &etcdserverpb__hash_kvrequest__descriptor, msg);
    if (q != NULL && hash_new(c, true, q->revision)) rpc__work(c, work, go_on);
}

/* The hash covers what is in the store's tables, so the runs go there first. */
void rpc__hash(struct rpc_call *c, struct bytes msg)
{
    if (rpc__unpack(c, &etcdserverpb__hash_request__descriptor, msg) == NULL) return;
    if (hash_new(c, false, 0)) rpc__ask(c, RPC_ASK_COMMIT, NULL, 0, go_on);
}
