/* What make-mirror writes to the destination: transactions, and the first copy.
 *
 * A write whose outcome is unknown is not repeated: it could still be applied after a later one. */
#include <inttypes.h>

#include "key_call.h"
#include "key_pager.h"
#include "mirror.h"
#include "offline/key_diff.h"
#include "os/clock.h"
#include "os/heap.h"
#include "pb/wire.h"
#include "pb/writer.h"

enum {
    TXN_SUCCESS = 2, /* field numbers */
    OP_PUT = 2,
    OP_DELETE = 3,
    KEY = 1,
    VALUE = 2,
    BATCH_BYTES = 512 * 1024 /* of a transaction of the copy; servers take 1.5 MiB */
};

#define REPORT_NS UINT64_C(30000000000)

/* --- transactions ----------------------------------------------------------------------------- */

void mirror_print_count(struct mirror *m)
{
    struct cli_out *out = &m->ctl->out;
    if (m->ctl->printer.format == CLI_JSONL) {
        cli_put_count(out, "written", (int64_t)m->written, m->revision);
    } else {
        cli_printf(out, "%" PRIu64 "\n", m->written);
    }
    (void)cli_out_flush(out);
}

void mirror_report(struct mirror *m)
{
    uint64_t now_ns = os_clock.mono_ns(os_clock.arg);
    if (m->v->once || now_ns - m->reported_ns < REPORT_NS) return;
    m->reported_ns = now_ns;
    mirror_print_count(m);
}

/* Some operations of the transaction, which form a TxnRequest themselves. */
struct part {
    struct bytes txn;
    uint64_t ops;
    struct pb_field first; /* the request of the first operation */
};

/* Returns the first operations that fit into `bytes_max`; at least one. */
static struct part part_of(struct bytes txn, size_t bytes_max)
{
    struct part part = {.txn = bytes_of(txn.data, 0)};
    struct pb_reader r = pb_reader_of(txn);
    struct pb_field op;
    while (pb_next(&r, &op) > 0 && (part.ops == 0 || (size_t)(r.at - txn.data) <= bytes_max)) {
        struct pb_reader inner = pb_reader_of(op.data);
        if (part.ops++ == 0) (void)pb_next(&inner, &part.first);
        part.txn.len = (size_t)(r.at - txn.data);
    }
    return part;
}

static int send_part(struct mirror *m, const struct part *part, struct client_status *st)
{
    const bool lone_put = part->ops == 1 && part->first.number == OP_PUT;
    const struct client_request request = {.path = lone_put ? "/etcdserverpb.KV/Put"
                                                            : "/etcdserverpb.KV/Txn",
                                           .body = lone_put ? part->first.data : part->txn,
                                           .timeout_ns = m->timeout_ns};
    struct buf response;
    buf_init(&response, &os_heap, INT32_MAX);
    int rc = client_unary(m->dest, &request, &response, st);
    buf_deinit(&response);
    return rc;
}

/* The limit is the server's for a request, or that of a gRPC message at either end. */
static bool is_too_large(int rc, const struct client_status *st)
{
    return rc == E_REQUEST_TOO_LARGE ||
           (st->code == GRPC_RESOURCE_EXHAUSTED && rc != E_QUOTA && rc != E_MEMORY_LIMIT);
}

/* The destination's limit is unknown, and a transaction that it accepts must stay whole. A revision
 * can also have a key twice: upstream lets a txn put a key that it deletes with --from-key. */
int mirror_flush(struct mirror *m)
{
    struct bytes rest = buf_bytes(&m->txn);
    if (m->ops == 0) return 0;
    for (size_t bytes_max = rest.len; rest.len > 0;) {
        const struct part part = part_of(rest, bytes_max);
        struct client_status st = {GRPC_OK, ""};
        int rc = send_part(m, &part, &st);
        if (rc == 0) {
            m->written += part.ops;
            rest = bytes_of(rest.data + part.txn.len, rest.len - part.txn.len);
        } else if (part.ops > 1 && (is_too_large(rc, &st) || rc == E_DUPLICATE_KEY)) {
            bytes_max = part.txn.len / 2;
        } else {
            (void)ctl_fail(m->ctl, rc, &st, m->em);
            return rc;
        }
    }
    m->ops = 0;
    buf_reset(&m->txn);
    mirror_report(m);
    return 0;
}

int mirror_add(struct mirror *m, struct bytes suffix, const struct bytes *value)
{
    int rc = m->ops == m->v->max_txn_ops ? mirror_flush(m) : 0;
    if (rc != 0) return rc;
    struct pb_writer w = pb_writer_take(&m->txn);
    const size_t op = pb_begin(&w, TXN_SUCCESS);
    const size_t request = pb_begin(&w, value != NULL ? OP_PUT : OP_DELETE);
    const size_t key = pb_begin(&w, KEY);
    pb_add_raw(&w, m->dest_prefix);
    pb_add_raw(&w, suffix);
    pb_end(&w, key);
    if (value != NULL) pb_add_bytes(&w, VALUE, *value);
    m->ops++;
    pb_end(&w, request);
    pb_end(&w, op);
    return pb_writer_give(&w, &m->txn);
}

/* --- the copy --------------------------------------------------------------------------------- */

struct merging {
    struct mirror *m;
    bool compare;
    uint64_t differences;
    struct key_pager dest;
};

static int no_key(void *arg, struct pb_kv *out, struct errmsg *em)
{
    return E_NOTFOUND;
}

/* Calls `each` for the keys that differ; without `compare`, for all keys of the source. */
static int merge(struct merging *g, offline_diff_fn each)
{
    struct mirror *m = g->m;
    struct cli_bar bar = {.to = &m->ctl->err};
    struct key_pager source = {.ctl = m->ctl,
                               .client = m->ctl->client,
                               .prefix = m->v->prefix,
                               .revision = m->revision,
                               .strip = true,
                               .no_timeout = !m->v->once,
                               .bar = m->v->once ? &bar : NULL};
    g->dest = (struct key_pager){.ctl = m->ctl,
                                 .client = m->dest,
                                 .prefix = m->dest_prefix,
                                 .strip = true,
                                 .no_timeout = !m->v->once};
    const struct offline_key_stream sides[2] = {{key_pager_next, &source},
                                                {g->compare ? key_pager_next : no_key, &g->dest}};
    int rc = key_pager_open(&source, m->em);
    m->revision = source.revision;
    if (rc == 0 && m->copying) rc = mirror_save(m);
    if (rc == 0 && g->compare) rc = key_pager_open(&g->dest, m->em);
    if (rc == 0) rc = offline_diff(sides, true, each, g, m->em);
    key_pager_close(&source);
    key_pager_close(&g->dest);
    return rc;
}

/* Returns whether the destination's current key, which the source lacks, must be deleted. */
static bool is_extra(const struct merging *g, const struct pb_kv *dest)
{
    return g->m->v->delete_extra && !key_is_of_own_lock(key_pager_whole_key(&g->dest), dest->lease);
}

static int repair(void *arg, const struct pb_kv *source, const struct pb_kv *dest)
{
    const struct merging *g = arg;
    struct mirror *m = g->m;
    const struct pb_kv *kv = source != NULL ? source : dest;
    if (source == NULL && !is_extra(g, dest)) return 0;
    int rc = m->txn.len + kv->key.len + kv->value.len > BATCH_BYTES ? mirror_flush(m) : 0;
    if (rc == 0) rc = mirror_add(m, kv->key, source != NULL ? &source->value : NULL);
    return rc == 0 && !g->compare ? mirror_flush(m) : rc; /* one put per key, as upstream */
}

int mirror_copy(struct mirror *m, bool compare)
{
    struct merging g = {.m = m, .compare = compare};
    m->copying = true;
    int rc = merge(&g, repair);
    if (rc == 0) rc = mirror_flush(m);
    if (rc < 0) return rc;
    m->copying = false;
    return mirror_save(m);
}

static int count_difference(void *arg, const struct pb_kv *source, const struct pb_kv *dest)
{
    struct merging *g = arg;
    g->differences += source != NULL || is_extra(g, dest);
    return 0;
}

int mirror_verify(struct mirror *m)
{
    struct merging g = {.m = m, .compare = true};
    int rc = merge(&g, count_difference);
    if (rc < 0 || g.differences == 0) return rc;
    errmsg_set(m->em,
               "the destination differs from revision %" PRId64 " of the source in %" PRIu64
               " key(s), so something else has changed it; --delete-extra makes it equal",
               m->revision, g.differences);
    return E_INVAL;
}
