/* The reads that show a range to be unchanged; see quiet.h. */
#include "follow/quiet.h"

#include "base/assert.h"
#include "base/err.h"
#include "pb/pack.h"

static Etcdserverpb__RangeRequest *add_read(struct follow_quiet *q, int64_t revision)
{
    const size_t i = q->txn.n_success++;
    ASSERT(i < FOLLOW_QUIET_READS_MAX);
    q->reads[i] =
        (Etcdserverpb__RangeRequest){PB_BASE(etcdserverpb__range_request), .key = pb_binary(q->key),
                                     .range_end = pb_binary(q->end), .revision = revision};
    etcdserverpb__request_op__init(&q->ops[i]);
    q->ops[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    q->ops[i].request_range = &q->reads[i];
    q->list[i] = &q->ops[i];
    return &q->reads[i];
}

static void ask_for_newest(struct follow_quiet *q)
{
    Etcdserverpb__RangeRequest *read = add_read(q, q->last);
    read->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    read->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    read->limit = 1;
    read->keys_only = true;
    q->width = 1;
    q->width_max = FOLLOW_QUIET_READS_MAX;
}

const Etcdserverpb__TxnRequest *follow_quiet_request(struct follow_quiet *q, int64_t position)
{
    ASSERT(position > 0);
    ASSERT(position < q->last);
    if (position < q->awaited) return NULL;
    if (position != q->position) q->next = q->position = position;
    q->txn = (Etcdserverpb__TxnRequest){PB_BASE(etcdserverpb__txn_request), .success = q->list};
    if (!q->knows_newest) {
        ask_for_newest(q);
        return &q->txn;
    }
    for (int64_t i = 0; i < (int64_t)q->width && i <= q->last - q->next; i++)
        add_read(q, q->next + i)->count_only = true;
    return &q->txn;
}

static void take_read(struct follow_quiet *q, const Etcdserverpb__RangeResponse *r)
{
    if (!q->knows_newest) {
        q->knows_newest = true;
        if (r->n_kvs > 0) q->awaited = r->kvs[0]->mod_revision;
        return;
    }
    if (q->next == q->position) q->count = r->count;
    if (r->count != q->count) q->awaited = q->next;
    q->next++;
}

int follow_quiet_response(struct follow_quiet *q, const Etcdserverpb__TxnResponse *r, bool was_slow)
{
    if (r->n_responses != q->txn.n_success) return E_PROTO;
    for (size_t i = 0; i < r->n_responses && q->awaited <= q->position; i++) {
        if (r->responses[i]->response_case != ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE)
            return E_PROTO;
        take_read(q, r->responses[i]->response_range);
    }
    if (!was_slow && 2 * q->width <= q->width_max) q->width *= 2;
    return q->awaited <= q->position && q->next > q->last;
}

bool follow_quiet_narrow(struct follow_quiet *q)
{
    if (q->txn.n_success <= 1) return false;
    q->width = q->width_max = q->txn.n_success / 2;
    return true;
}
