/* Waiting for a key to reach a state; see key_await.h. */
#include "key_await.h"

#include "../key_call.h"
#include "follower.h"

/* `kv` is NULL for an absent key. */
static int take_state(struct key_goal *goal, const Mvccpb__KeyValue *kv)
{
    goal->was_read = true;
    if (kv == NULL) return goal->absent ? FOLLOW_DONE : CLI_OK;
    if (goal->observe != NULL) goal->observe(goal->arg, kv);
    const struct bytes value = bytes_of(kv->value.data, kv->value.len);
    const bool reached = !goal->absent && (goal->value == NULL || bytes_eq(*goal->value, value));
    return reached ? FOLLOW_DONE : CLI_OK;
}

static int listed(void *arg, const Etcdserverpb__RangeResponse *r, struct errmsg *em)
{
    return take_state(arg, r->n_kvs > 0 ? r->kvs[0] : NULL);
}

static int changed(void *arg, const Etcdserverpb__ResponseHeader *header,
                   const Mvccpb__Event *event, struct errmsg *em)
{
    return take_state(arg, event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE ? NULL : event->kv);
}

int key_await(const struct ctl *ctl, struct key_goal *goal, struct errmsg *em)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = key_data(goal->key);
    /* Upstream omits the lease with keys_only. */
    request.keys_only = goal->value == NULL && goal->observe == NULL;
    const struct follow_reader reader = {&request, listed, changed, goal, goal->warnings};
    return follow_keys(ctl, &reader, em);
}
