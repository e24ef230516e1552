/* Defragment: the store thread copies the store into a new file without holes. Nothing goes through raft. */
#include "rpc/rpc_int.h"

#include "etcdserverpb.pb-c.h"

static void defragmented(struct rpc_call *c)
{
    const struct rpc_wait *w = &c->job.wait;
    if ((w->rc == E_IO || w->rc == E_TOOBIG) && w->why->text[0] != '\0') {
        rpc__fail_text(c, err_grpc_code(w->rc), w->why->text);
    } else if (w->rc == E_BUSY) {
        rpc__fail_text(
            c, err_grpc_code(w->rc),
            "resource is in use; repeat the defragmentation when running backups have ended");
    } else if (w->rc < 0) {
        rpc__fail(c, w->rc);
    } else {
        rpc__reply(c, BYTES_EMPTY);
    }
}

void rpc__defragment(struct rpc_call *c, struct bytes msg)
{
    if (rpc__unpack(c, &etcdserverpb__defragment_request__descriptor, msg) == NULL) return;
    c->state = c->job.wait.why = grpc_pool_get(c->t->pool, sizeof(struct errmsg));
    if (c->state == NULL) {
        rpc__fail(c, E_NOMEM);
        return;
    }
    c->job.wait.why->text[0] = '\0';
    rpc__ask(c, RPC_ASK_DEFRAGMENT, NULL, 0, defragmented);
}

void rpc__defragment_drop(struct rpc_call *c)
{
    if (c->state != NULL) grpc_pool_put(c->t->pool, c->state, sizeof(struct errmsg));
}
