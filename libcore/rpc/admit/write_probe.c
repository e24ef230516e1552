/* Probing a write for damaged rows before it is proposed (apply/probe.h).
 *
 * The I/O thread reads a few cached rows itself. For more, or for uncached ones, the request is
 * parked while a worker reads them, and is then handled again. */
#include "rpc/admit/checks.h"

#include "apply/probe.h"
#include "node/node_repair.h"
#include "pb/unpack.h"
#include "rpc/send/fetch.h"

enum { INLINE_ROWS_MAX = 256, INLINE_BYTES_MAX = 1024 * 1024 };

struct rpc_write_probe {
    struct arena arena;
    ProtobufCMessage *request;
    struct apply_probe probe;
    bool waited; /* the worker, for a page */
};

static bool may_read_here(void *arg)
{
    return !rpc__fetch_moves(arg);
}

static bool is_wanted(void *arg)
{
    struct rpc_job *job = arg;
    return !atomic_load(&job->unwanted);
}

static void work(struct rpc_job *job)
{
    const struct rpc_call *c = (struct rpc_call *)job;
    uint64_t (*page_waits)(void) = c->t->member->page_waits;
    struct rpc_write_probe *p = c->probe;
    const uint64_t before = page_waits != NULL ? page_waits() : 0;
    p->probe.gate = (struct apply_row_gate){is_wanted, job};
    p->probe.rows_left = p->probe.bytes_left = INT64_MAX;
    job->wait.rc = apply_probe(&p->probe, p->request);
    p->waited = page_waits != NULL && page_waits() != before;
}

static void worked(struct rpc_call *c)
{
    rpc__fetch_note(c->t, c->probe->waited);
    arena_reset(&c->probe->arena);
    rpc__call_unpark(c);
}

static int move_to_worker(const struct rpc_write *w, const struct apply_probe *probe)
{
    static const struct pb_unpack_opts ANY_WRITE = {.bounds = &pb_bounds_txn};
    struct rpc_call *c = w->c;
    struct rpc_write_probe *p = alloc_new(c->t->alloc, sizeof *p);
    if (p == NULL) return E_NOMEM;
    *p = (struct rpc_write_probe){.probe = *probe};
    arena_init(&p->arena, c->t->alloc, SIZE_MAX / 2);
    c->probe = p;
    int rc =
        pb_unpack_opts(w->request->descriptor, w->msg, &ANY_WRITE, &p->arena, &p->request, NULL);
    if (rc == 0) rc = rpc__call_park(c, w->msg);
    if (rc < 0) return rc;
    rpc__work(c, work, worked);
    return RPC_WAITS;
}

int rpc__check_rows(const struct rpc_write *w)
{
    struct rpc_call *c = w->c;
    const struct rpc_member *m = c->t->member;
    if (m->node == NULL || c->probe != NULL) return 0;
    const bool damaged = atomic_load(&m->node->damaged);
    if (node_repairs(m->node) && !damaged) return 0;
    struct rpc_fetch fetch = {.t = c->t};
    struct apply_probe probe = {.mvcc = m->mvcc,
                                .alloc = c->t->alloc,
                                .responses = damaged,
                                .gate = {may_read_here, &fetch},
                                .rows_left = INLINE_ROWS_MAX,
                                .bytes_left = INLINE_BYTES_MAX};
    const int rc = apply_probe(&probe, w->request);
    return rc == E_AGAIN ? move_to_worker(w, &probe) : rc;
}

void rpc__write_probe_free(struct rpc_call *c)
{
    if (c->probe == NULL) return;
    arena_deinit(&c->probe->arena);
    alloc_free(c->t->alloc, c->probe, sizeof *c->probe);
}
