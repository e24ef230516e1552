/* Renewals of one lease; see client/lease.h. */
#include "client/client_int.h"
#include "client/lease.h"

#define NS_PER_S        UINT64_C(1000000000)
#define PATIENCE_NS_MAX (2 * NS_PER_S)      /* before a second renewal is sent */
#define TTL_S_MAX       INT64_C(9000000000) /* the server's limit; its nanoseconds fit 63 bits */

static uint64_t min_ns(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void abandon(struct client_renewal *r)
{
    client_stream_close(r->stream);
    *r = (struct client_renewal){0};
}

void client_keeper_deinit(struct client_keeper *k)
{
    abandon(&k->first);
    abandon(&k->second);
}

static int send_renewal(struct client_keeper *k, struct client_renewal *r, struct client_status *st)
{
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    const uint64_t now_ns = client__now(k->client);
    if (now_ns >= k->expiry_ns) return client_status_set(st, E_DEADLINE_EXCEEDED);
    const struct client_request call = {.path = "/etcdserverpb.Lease/LeaseKeepAlive",
                                        .timeout_ns = k->expiry_ns - now_ns,
                                        .require_leader = !k->once,
                                        .wait_only = true};
    int rc = r->stream == NULL ? client_stream_open(k->client, &call, false, &r->stream, st) : 0;
    request.id = k->id;
    r->sent_ns = client__now(k->client);
    return rc < 0 ? rc : client__stream_send(r->stream, &request.base);
}

static bool has_result(const struct client_renewal *r)
{
    return r->stream != NULL && (r->stream->ended || !list_empty(&r->stream->messages));
}

/* Reads the result of `r`, whose stream becomes the only one if it has a response. */
static int take_result(struct client_keeper *k, struct client_renewal *r, struct client_status *st)
{
    ProtobufCMessage *message = NULL;
    int rc = client_stream_receive(r->stream, &etcdserverpb__lease_keep_alive_response__descriptor,
                                   0, &message, st);
    if (rc < 0) {
        abandon(r);
        return rc;
    }
    const struct client_renewal winner = *r;
    r->stream = NULL;
    client_keeper_deinit(k);
    k->first.stream = winner.stream;
    k->response = (const void *)message;
    if (k->response->ttl <= 0) return client_status_set(st, E_LEASE_NOT_FOUND);
    uint64_t ttl_ns = min_ns((uint64_t)k->response->ttl, TTL_S_MAX) * NS_PER_S;
    k->due_ns = winner.sent_ns + ttl_ns / 3;
    k->expiry_ns = winner.sent_ns + ttl_ns;
    return 0;
}

/* Has the next renewal go elsewhere than `r`, which is late. */
static void avoid_member(const struct client_renewal *r)
{
    if (r->stream != NULL && r->stream->link != NULL) client_link_note_silence(r->stream->link);
}

/* Sends a renewal, and returns the next result of any. Errors: E_AGAIN none in `patience_ns`. */
static int try_once(struct client_keeper *k, uint64_t patience_ns, struct client_status *st)
{
    struct client_renewal *r = k->first.sent_ns == 0 ? &k->first : &k->second;
    if (r->sent_ns != 0 && has_result(r)) return take_result(k, r, st);
    if (r->sent_ns != 0 || has_result(r)) abandon(r);
    int rc = send_renewal(k, r, st);
    if (rc < 0) abandon(r);
    uint64_t until_ns = min_ns(r->sent_ns + patience_ns, k->expiry_ns);
    while (!has_result(&k->first) && !has_result(&k->second)) {
        if (rc == 0) rc = client__interrupted(k->client, st);
        if (rc < 0) return rc;
        if (client__wait(k->client, until_ns)) continue;
        avoid_member(&k->first);
        avoid_member(&k->second);
        return E_AGAIN;
    }
    return rc == E_INTR ? rc : take_result(k, has_result(&k->first) ? &k->first : &k->second, st);
}

int client_keeper_renew(struct client_keeper *k, struct client_status *st)
{
    struct client *c = k->client;
    struct client_retry retry = {.repeat = k->once ? CLIENT_REPEAT_READ : CLIENT_REPEAT_ALWAYS,
                                 .until_ns = k->expiry_ns};
    int rc = client__pause(c, k->due_ns, st);
    uint64_t left_ns = k->expiry_ns - min_ns(client__now(c), k->expiry_ns);
    uint64_t patience_ns = min_ns(left_ns / 6 + 1, PATIENCE_NS_MAX);
    k->due_ns = 0;
    while (rc == 0) {
        *st = (struct client_status){GRPC_OK, ""};
        rc = try_once(k, patience_ns, st);
        if (rc == 0) break;
        if (rc == E_AGAIN) patience_ns += patience_ns / 2;
        rc = rc == E_AGAIN ? 0 : client_retry(c, &retry, rc, st);
    }
    /* The response to an abandoned renewal could be older than what the caller knows. */
    if (rc < 0) client_keeper_deinit(k);
    return rc;
}
