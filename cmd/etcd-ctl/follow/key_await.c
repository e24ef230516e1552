/* Reads the key, and then watches it from the revision after that read. */
#include "key_await.h"

#include "client/watch.h"
#include "../key_call.h"
#include "os/heap.h"
#include "os/thread.h"

#define PROGRESS_INTERVAL_NS (5 * UINT64_C(1000000000))
#define REREAD_PAUSE_NS      (100 * UINT64_C(1000000))

struct awaiting {
    const struct ctl *ctl;
    struct key_goal *goal;
    struct client_watcher watcher;
    bool reached;
};

/* `kv` is NULL for an absent key. */
static bool is_goal(const struct key_goal *goal, const Mvccpb__KeyValue *kv)
{
    if (kv == NULL || goal->absent) return kv == NULL && goal->absent;
    return goal->value == NULL || bytes_eq(*goal->value, bytes_of(kv->value.data, kv->value.len));
}

static void take_state(struct awaiting *a, const Mvccpb__KeyValue *kv)
{
    if (!a->reached && kv != NULL && a->goal->observe != NULL) a->goal->observe(a->goal->arg, kv);
    a->reached |= is_goal(a->goal, kv);
}

static int read_key(struct awaiting *a, struct errmsg *em)
{
    struct ctl_rpc rpc = ctl_rpc_range;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    struct arena arena;
    rpc.needs_leader = rpc.persists = true;
    request.key = key_data(a->goal->key);
    /* Upstream omits the lease with keys_only. */
    request.keys_only = a->goal->value == NULL && a->goal->observe == NULL;
    arena_init(&arena, &os_heap, KEY_RESPONSE_BYTES_MAX);
    int status = ctl_call(a->ctl, a->ctl->client, &rpc, &request.base, &arena, &response, em, NULL);
    if (status == CLI_OK) {
        const Etcdserverpb__RangeResponse *r = (const void *)response;
        const int64_t next = r->header != NULL ? r->header->revision + 1 : 0;
        a->goal->was_read = true;
        take_state(a, r->n_kvs > 0 ? r->kvs[0] : NULL);
        if (a->watcher.next == 0 || a->watcher.next > next) a->watcher.next = next;
    }
    arena_deinit(&arena);
    return status;
}

/* Returns whether the watch should continue. */
static bool take_response(struct awaiting *a, const Etcdserverpb__WatchResponse *r)
{
    for (size_t i = 0; i < r->n_events; i++) {
        const Mvccpb__Event *e = r->events[i];
        take_state(a, e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE ? NULL : e->kv);
    }
    /* The member lags, or the cluster was restored; a linearizable read finds out which. */
    const int64_t revision = r->header->revision;
    const bool behind = r->created && revision > 0 && revision < a->watcher.next - 1;
    return !a->reached && !behind;
}

/* Returns CLI_OK if the goal is reached, or if the key must be read again. */
static int follow(struct awaiting *a, struct errmsg *em)
{
    struct client_watch watch;
    struct client_status st;
    int rc = 0;
    client_watch_init(&watch, a->ctl->client);
    watch.progress_interval_ns = PROGRESS_INTERVAL_NS;
    client_watch_add(&watch, &a->watcher);
    do {
        rc = client_watch_next(&watch, 0, &st);
        if (rc == 0 && watch.response->canceled) rc = client_status_error(&st);
    } while (rc == 0 && take_response(a, watch.response));
    client_watch_deinit(&watch);
    if (rc != E_COMPACTED) return rc < 0 ? ctl_fail(a->ctl, rc, &st, em) : CLI_OK;
    a->watcher.next = 0;
    if (a->goal->warnings == NULL) return CLI_OK;
    cli_put(a->goal->warnings, "Warning: revisions were compacted before they could be watched; "
                               "continuing with the key's present state\n");
    (void)cli_out_flush(a->goal->warnings);
    return CLI_OK;
}

int key_await(const struct ctl *ctl, struct key_goal *goal, struct errmsg *em)
{
    struct awaiting a = {.ctl = ctl, .goal = goal, .watcher.key = goal->key};
    for (;;) {
        int status = read_key(&a, em);
        if (status == CLI_OK && !a.reached) status = follow(&a, em);
        if (status != CLI_OK || a.reached) return status;
        thread_pause(REREAD_PAUSE_NS);
    }
}
