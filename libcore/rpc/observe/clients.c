/* See clients.h. */
#include "rpc/observe/clients.h"

#include <stdlib.h>

#include "rpc/rpc_int.h"

enum {
    NS_PER_S = 1000000000,
    SECONDS_MAX = 3600,
    INTERVAL_NS_MIN = NS_PER_S / 10, /* a request within it gets the previous report again */
    SAMPLES_PER_STEP = 512,          /* after as many in a second, the sampling rate is halved */
    STEPS_MAX = 16,
    REQUEST_WEIGHT_BYTES = 4096, /* a request loads a member about as much as this many bytes */
    ALWAYS_SAMPLED_BYTES = 64 * 1024
};

void rpc_clients_init(struct rpc_clients *all)
{
    mutex_init(&all->mutex);
}

void rpc_clients_deinit(struct rpc_clients *all)
{
    mutex_deinit(&all->mutex);
}

static uint64_t load_of(const struct rpc_client *row)
{
    return row->requests * REQUEST_WEIGHT_BYTES + row->bytes;
}

/* --- counting --------------------------------------------------------------------------------- */

/* Returns how many responses this one stands for; 0 if it is not sampled. */
static uint64_t sample(struct rpc_sampler *s, int64_t now_ns, uint64_t bytes)
{
    if (bytes >= ALWAYS_SAMPLED_BYTES) return 1;
    if (s->second != now_ns / NS_PER_S) {
        s->second = now_ns / NS_PER_S;
        s->taken = 0;
    }
    uint32_t step = s->taken / SAMPLES_PER_STEP;
    uint32_t weight = UINT32_C(1) << (step < STEPS_MAX ? step : STEPS_MAX);
    s->random = s->random * 1664525 + 1013904223;
    if (((s->random >> STEPS_MAX) & (weight - 1)) != 0) return 0;
    s->taken++;
    return weight;
}

/* Returns false for a call that the server makes by itself. */
static bool identify(const struct rpc_call *c, struct rpc_client_id *id)
{
    char address[RPC_REMOTE_BYTES_MAX] = "";
    struct bytes user = rpc__user(c);
    rpc__address(c, address);
    char *port = strrchr(address, ':');
    if (port != NULL) *port = '\0';
    memset(id, 0, sizeof *id);
    memcpy(id->host, address, strnlen(address, sizeof id->host - 1));
    if (user.len >= sizeof id->user) user.len = sizeof id->user - 1;
    if (user.len > 0) memcpy(id->user, user.data, user.len);
    return address[0] != '\0';
}

static struct rpc_client *row_for(struct rpc_clients *all, const struct rpc_client_id *id)
{
    struct rpc_client *least = all->rows;
    for (struct rpc_client *row = all->rows; row < all->rows + all->count; row++) {
        if (memcmp(&row->id, id, sizeof *id) == 0) return row;
        if (row->rank < least->rank) least = row;
    }
    bool full = all->count == RPC_CLIENTS_MAX;
    struct rpc_client *row = full ? least : &all->rows[all->count++];
    *row = (struct rpc_client){.id = *id, .rank = full ? least->rank : 0};
    return row;
}

void rpc__clients_count(struct rpc_call *c, uint64_t bytes)
{
    struct rpc_clients *all = c->t->member->clients;
    uint64_t received = c->account.received_bytes;
    /* A stream's response counts as a request if it is the first since a message came. */
    bool requested = c->method->kind == GRPC_UNARY || received > 0;
    int64_t now_ns = rpc__now(c->t);
    uint64_t weight = sample(&c->t->sampler, now_ns, bytes + received);
    struct rpc_client part = {.requests = requested ? weight : 0,
                              .bytes = (bytes + received) * weight};
    if (weight == 0 || c->call == NULL || !identify(c, &part.id)) return;
    mutex_lock(&all->mutex);
    struct rpc_client *row = row_for(all, &part.id);
    row->requests += part.requests;
    row->bytes += part.bytes;
    row->rank += load_of(&part);
    if (now_ns > all->until_ns) atomic_store(&all->counting, false);
    mutex_unlock(&all->mutex);
}

/* --- reporting -------------------------------------------------------------------------------- */

static int busiest_first(const void *a, const void *b)
{
    return (load_of(a) < load_of(b)) - (load_of(a) > load_of(b));
}

static void end_interval(struct rpc_clients *all, int64_t now_ns)
{
    if (now_ns > all->until_ns) all->count = 0; /* nobody has asked for too long */
    qsort(all->rows, all->count, sizeof *all->rows, busiest_first);
    all->shown_count = all->count < RPC_CLIENTS_SHOWN_MAX ? all->count : RPC_CLIENTS_SHOWN_MAX;
    memcpy(all->shown, all->rows, all->shown_count * sizeof *all->shown);
    all->shown_ns = now_ns - all->since_ns;
    all->since_ns = now_ns;
    all->count = 0;
}

struct report {
    struct rpc_client rows[RPC_CLIENTS_SHOWN_MAX];
    Etcdserverpb__ClientLoad loads[RPC_CLIENTS_SHOWN_MAX];
    Etcdserverpb__ClientLoad *list[RPC_CLIENTS_SHOWN_MAX];
};

int rpc__clients_report(struct rpc_call *c, uint32_t seconds, struct arena *arena,
                        Etcdserverpb__StatusResponse *out)
{
    struct rpc_clients *all = c->t->member->clients;
    if (all == NULL || rpc__permit_root(c) < 0) return 0;
    struct report *r = arena_new(arena, sizeof *r);
    if (r == NULL) return E_NOMEM;
    int64_t now_ns = rpc__clock(c->t);
    int64_t until_ns = now_ns + (int64_t)(seconds < SECONDS_MAX ? seconds : SECONDS_MAX) * NS_PER_S;
    mutex_lock(&all->mutex);
    if (now_ns - all->since_ns >= INTERVAL_NS_MIN) end_interval(all, now_ns);
    if (until_ns > all->until_ns) all->until_ns = until_ns;
    atomic_store(&all->counting, true);
    memcpy(r->rows, all->shown, sizeof r->rows);
    out->n_busiestclients = all->shown_count;
    uint64_t interval_ns = (uint64_t)all->shown_ns;
    mutex_unlock(&all->mutex);
    for (size_t i = 0; i < out->n_busiestclients; i++) {
        struct rpc_client *row = &r->rows[i];
        Etcdserverpb__ClientLoad *load = r->list[i] = &r->loads[i];
        etcdserverpb__client_load__init(load);
        load->user = (ProtobufCBinaryData){strlen(row->id.user), (uint8_t *)row->id.user};
        load->host = row->id.host;
        load->requests = row->requests;
        load->bytes = row->bytes;
        load->nanoseconds = interval_ns;
    }
    out->busiestclients = r->list;
    return 0;
}
