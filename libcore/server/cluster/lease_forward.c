/* Lease renewals and time-to-live between a follower and the leader, on both sides
 * (test/spec/peer-protocol.md, section 7).
 *
 * Node names the leader, and the transport names its URL. The transport knows which URL works, and
 * also knows a leader whose addition this member has not applied. A question that fails goes back
 * to node, which asks again until its time is over. So does one whose leader or URL changes while
 * it waits. The leader treats a forwarded question as a client's, but never forwards it again. */
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "apply/permit.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/text.h"
#include "leasepb.pb-c.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "server/role.h"
#include "server/server_int.h"

enum {
    RENEWALS_MAX = PEER_REQUEST_CONNS_MAX, /* of one question, in flight together */
    MESSAGE_BYTES_MAX = 64,                /* of a request, or of a response without keys */
    HEX_BYTES_MAX = 17,
    /* Field numbers. */
    RESPONSE_HEADER = 1,
    RESPONSE_ID = 2,
    RESPONSE_TTL = 3,
    RESPONSE_GRANTED = 4,
    RESPONSE_KEYS = 5,
    INTERNAL_MESSAGE = 1
};

#define PROTOBUF_TYPE "application/protobuf"
/* The witness of a question and its term, in hexadecimal. Upstream ignores them. */
#define WITNESS_FIELD "X-Server-From"
#define TERM_FIELD    "X-Raft-Term"
/* The question's `auth_stamp`, likewise, and the status with which the leader refuses it. */
#define AUTH_FIELD "X-Auth-Stamp"
enum { STATUS_OUTDATED = 409 };
/* The question's `auth_user`, in hexadecimal after a colon. A longer name is left out, so that the
 * leader takes it for a user without rights, and the follower checks again. */
#define USER_FIELD "X-Auth-User"
enum { USER_BYTES_MAX = 256 };

/* --- the follower ----------------------------------------------------------------------------- */

/* The responses go here and not into the question, which may be recalled before they come. */
struct forward {
    struct call_item done; /* first */
    struct list link;      /* in `apply.forwards` until the question goes back */
    struct server *s;
    struct rpc_wait *wait; /* NULL: recalled */
    atomic_size_t open;    /* requests in flight, and one for the sender */
    struct request {
        struct forward *forward;
        bool reached; /* the leader has responded, if only with an error */
        bool outdated;
        bool answered;
        int64_t ttl_s;
    } requests[RENEWALS_MAX];
    size_t count;
    int64_t granted_s;
    struct buf keys;
    char url[PEERS_URL_BYTES_MAX];
};

static struct rpc_wait *take_wait(struct forward *f)
{
    struct rpc_wait *w = f->wait;
    list_remove(&f->link);
    f->wait = NULL;
    return w;
}

/* A leader that is frozen or cut off, or a URL that drops packets, would keep its requests until
 * they time out. */
void server__recall_leases(struct server *s)
{
    ASSERT(server__has_role(ROLE_APPLY));
    struct list *at;
    struct list *spare;
    char url[PEERS_URL_BYTES_MAX];
    if (list_empty(&s->apply.forwards)) return;
    const uint64_t lead = atomic_load(&s->status.lead);
    (void)peer_url_of(s->peers.transport, lead, url, sizeof url);
    LIST_EACH_SAFE(&s->apply.forwards, at, spare)
    {
        struct forward *f = LIST_OBJECT(at, struct forward, link);
        bool replaced = lead != 0 && (lead != f->wait->lease->leader || strcmp(url, f->url) != 0);
        if (replaced || atomic_load(&s->status.stopped))
            node_apply_ask_again(s->apply.node, take_wait(f)->lease);
    }
}

/* Renewals count as done up to the first one that failed; the stream asks again for the rest. */
static void answer(struct server *s, const struct forward *f, struct rpc_wait *w)
{
    struct node_lease_question *q = w->lease;
    if (f->requests[0].outdated) {
        server__answer(s, w, E_AUTH_OLD_REVISION, NULL);
    } else if (!f->requests[0].answered) {
        if (!f->requests[0].reached) peer_url_failed(s->peers.transport, q->leader, f->url);
        node_apply_ask_again(s->apply.node, q);
    } else if (q->ask == NODE_LEASE_RENEW) {
        for (; q->done < f->count && f->requests[q->done].answered; q->done++)
            q->renewals[q->done].ttl_s = f->requests[q->done].ttl_s;
        server__answer(s, w, 0, NULL);
    } else {
        q->left_s = f->requests[0].ttl_s;
        q->granted_s = f->granted_s;
        server__answer(s, w, buf_put_bytes(&q->list, buf_bytes(&f->keys)), NULL);
    }
}

static void on_forwarded(struct server *s, struct call_item *call)
{
    struct forward *f = (struct forward *)(void *)call;
    if (f->wait != NULL) answer(s, f, take_wait(f));
    buf_deinit(&f->keys);
    alloc_free(s->alloc, f, sizeof *f);
}

static void request_ended(struct forward *f)
{
    if (atomic_fetch_sub(&f->open, 1) == 1) server__apply_call(f->s, &f->done, on_forwarded);
}

/* A proxy in front of a peer URL responds with 502 to 504 if it cannot reach the member. */
static bool is_from_leader(const struct peer_response *resp)
{
    return resp->rc == 0 && resp->status != PEER_STATUS_MISDIRECTED && resp->status <= 500;
}

static void on_renewed(void *arg, const struct peer_response *resp)
{
    struct request *r = arg;
    Etcdserverpb__LeaseKeepAliveResponse m = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    r->reached = is_from_leader(resp);
    r->outdated = r->reached && resp->status == STATUS_OUTDATED;
    r->answered =
        resp->rc == 0 &&
        (resp->status == 404 || (resp->status == 200 && pb_unpack_flat(resp->body, &m.base) == 0));
    r->ttl_s = m.ttl;
    request_ended(r->forward);
}

static int read_time_to_live(struct forward *to, struct bytes body)
{
    Leasepb__LeaseInternalResponse outer = LEASEPB__LEASE_INTERNAL_RESPONSE__INIT;
    struct pb_field f;
    int rc = pb_unpack_flat(body, &outer.base);
    struct pb_reader r = pb_reader_of(pb_last(body, INTERNAL_MESSAGE));
    while (rc == 0 && (rc = pb_next(&r, &f)) > 0) {
        bool number = f.wire == PB_WIRE_VARINT;
        if (number && f.number == RESPONSE_TTL) to->requests[0].ttl_s = (int64_t)f.value;
        if (number && f.number == RESPONSE_GRANTED) to->granted_s = (int64_t)f.value;
        bool key = f.wire == PB_WIRE_LEN && f.number == RESPONSE_KEYS;
        rc = key ? pb_put_bytes(&to->keys, RESPONSE_KEYS, f.data) : 0;
    }
    return rc;
}

static void on_time_to_live(void *arg, const struct peer_response *resp)
{
    struct request *r = arg;
    bool unknown = resp->rc == 0 && resp->status == 404;
    if (unknown) r->ttl_s = -1;
    r->reached = is_from_leader(resp);
    r->outdated = r->reached && resp->status == STATUS_OUTDATED;
    r->answered = unknown || (resp->rc == 0 && resp->status == 200 &&
                              read_time_to_live(r->forward, resp->body) == 0);
    request_ended(r->forward);
}

/* The leader's URLs share what is left of the question's time. */
static uint64_t attempt_ms(struct server *s, const struct node_lease_question *q)
{
    const struct member *leader =
        membership_find(apply_members(node_apply_core(s->apply.node)), q->leader);
    size_t url_count = leader != NULL && leader->peer_url_count > 0 ? leader->peer_url_count : 1;
    int64_t spent_ms = ((int64_t)s->clock.mono_ns(s->clock.arg) - q->place.start_ns) / 1000000;
    int64_t ms = ((int64_t)server__timeout_ms(s) - spent_ms) / (int64_t)url_count;
    int64_t least_ms = (int64_t)s->config->election_timeout;
    return (uint64_t)(ms > least_ms ? ms : least_ms);
}

static struct bytes user_field(const struct node_lease_question *q,
                               char out[2 * USER_BYTES_MAX + 2])
{
    if (q->auth_stamp == 0 || q->auth_user == NULL) return BYTES_EMPTY;
    const size_t len = q->auth_user->len <= USER_BYTES_MAX ? q->auth_user->len : 0;
    out[0] = ':';
    (void)sodium_bin2hex(out + 1, 2 * USER_BYTES_MAX + 1, q->auth_user->data, len);
    return bytes_str(out);
}

static void send_request(struct forward *f, uint64_t timeout_ms, size_t i)
{
    const struct node_lease_question *q = f->wait->lease;
    char witness[HEX_BYTES_MAX];
    char term[HEX_BYTES_MAX];
    char stamp[HEX_BYTES_MAX];
    char user_text[2 * USER_BYTES_MAX + 2];
    const struct bytes user = user_field(q, user_text);
    (void)snprintf(stamp, sizeof stamp, "%" PRIx64, q->auth_stamp);
    (void)snprintf(witness, sizeof witness, "%" PRIx64, q->witness);
    (void)snprintf(term, sizeof term, "%" PRIx64, q->witness_term);
    const struct http1_field fields[] = {{bytes_str("Content-Type"), bytes_str(PROTOBUF_TYPE)},
                                         {bytes_str(WITNESS_FIELD), bytes_str(witness)},
                                         {bytes_str(TERM_FIELD), bytes_str(term)},
                                         {bytes_str(AUTH_FIELD), bytes_str(stamp)},
                                         {bytes_str(USER_FIELD), user}};
    bool renews = q->ask == NODE_LEASE_RENEW;
    /* Without `keys`, this is also a LeaseKeepAliveRequest. */
    Etcdserverpb__LeaseTimeToLiveRequest m = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    m.id = renews ? q->renewals[i].id : q->id;
    m.keys = !renews && q->keys;
    const Leasepb__LeaseInternalRequest outer = {PB_BASE(leasepb__lease_internal_request),
                                                 .leasetimetoliverequest = &m};
    uint8_t room[MESSAGE_BYTES_MAX];
    const struct bytes body = pb_pack_into(renews ? &m.base : &outer.base, room, sizeof room);
    const struct peer_request req = {.url = f->url,
                                     .method = "POST",
                                     .path = renews ? "/leases" : "/leases/internal",
                                     .fields = fields,
                                     .field_count = sizeof fields / sizeof *fields -
                                                    (user.len == 0),
                                     .body = body,
                                     .timeout_ms = timeout_ms,
                                     .for_client = true,
                                     .to = q->leader};
    f->requests[i].forward = f;
    atomic_fetch_add(&f->open, 1);
    if (peer_request(f->s->peers.transport, &req, renews ? on_renewed : on_time_to_live,
                     &f->requests[i]) < 0)
        request_ended(f);
}

void server__forward_lease(struct server *s, struct rpc_wait *w)
{
    ASSERT(server__has_role(ROLE_APPLY));
    const struct node_lease_question *q = w->lease;
    struct forward *f = server__need(s, sizeof *f);
    ASSERT(q->ask != NODE_LEASE_LIST);
    f->s = s;
    f->wait = w;
    buf_init(&f->keys, s->alloc, PEER_RESPONSE_BODY_BYTES_MAX);
    list_push_back(&s->apply.forwards, &f->link);
    atomic_init(&f->open, 1);
    if (peer_url_of(s->peers.transport, q->leader, f->url, sizeof f->url)) {
        f->count = q->ask != NODE_LEASE_RENEW ? 1 : q->count;
        if (f->count > RENEWALS_MAX) f->count = RENEWALS_MAX;
        for (size_t i = 0; i < f->count; i++)
            send_request(f, attempt_ms(s, q), i);
    }
    request_ended(f);
}

/* --- the leader ------------------------------------------------------------------------------- */

struct served {
    struct rpc_wait wait; /* first */
    struct server *s;
    struct peer_exchange *x;
    struct node_lease_question question;
    struct node_renewal renewal;
    size_t user_len;
    uint8_t user[USER_BYTES_MAX];
};

static int put_response(const struct node_lease_question *q, struct buf *out)
{
    uint8_t head[MESSAGE_BYTES_MAX];
    bool renews = q->ask == NODE_LEASE_RENEW;
    /* Upstream's followers fill the header in, so it must be there. */
    uint8_t *at = pb_write_len(head, RESPONSE_HEADER, 0);
    at = pb_write_uint(at, RESPONSE_ID, (uint64_t)q->id);
    at = pb_write_uint(at, RESPONSE_TTL, (uint64_t)(renews ? q->renewals[0].ttl_s : q->left_s));
    if (!renews) at = pb_write_uint(at, RESPONSE_GRANTED, (uint64_t)q->granted_s);
    size_t len = (size_t)(at - head);
    int rc = renews ? 0 : pb_put_len(out, INTERNAL_MESSAGE, len + q->list.len);
    if (rc == 0) rc = buf_put(out, head, len);
    return rc < 0 ? rc : buf_put_bytes(out, buf_bytes(&q->list));
}

static void on_served(struct task *t)
{
    struct served *r = (struct served *)(void *)t;
    struct node_lease_question *q = &r->question;
    bool renews = q->ask == NODE_LEASE_RENEW;
    struct buf body;
    buf_init(&body, r->s->alloc, PEER_RESPONSE_BODY_BYTES_MAX);
    if (r->wait.rc == E_AUTH_OLD_REVISION) {
        peer_exchange_fail(r->x, STATUS_OUTDATED, err_text(r->wait.rc), NULL);
    } else if (r->wait.rc == E_TIMEOUT_WAIT_APPLIED_INDEX) {
        peer_exchange_fail(r->x, 408,
                           "waiting for node to catch up its applied index has timed out", NULL);
    } else if (r->wait.rc < 0) {
        peer_exchange_fail(r->x, renews ? 400 : 500, err_text(r->wait.rc), NULL);
    } else if (renews ? r->renewal.ttl_s == 0 : q->granted_s == 0) {
        peer_exchange_fail(r->x, 404, "lease not found", NULL);
    } else {
        int rc = put_response(q, &body);
        server__respond(r->s, r->x, rc, PROTOBUF_TYPE, buf_bytes(&body));
    }
    buf_deinit(&body);
    buf_deinit(&q->list);
    alloc_free(r->s->alloc, r, sizeof *r);
}

static uint64_t hex_field(const struct http1_request *req, const char *name)
{
    struct bytes text = http1_request_get(req, name);
    uint64_t value = 0;
    return text.len > 0 && text_parse_uint(text, 16, &value, NULL) == 0 ? value : 0;
}

/* The follower has checked the caller, but may not know yet that its access has ended. */
static bool is_outdated(struct server *s, uint64_t stamp)
{
    if (stamp == 0 || stamp >= auth_live_stamp(s->auth.shared.live)) return false;
    struct auth *version = auth_live_get(s->auth.shared.live);
    const bool narrowed = auth_narrowed_since(version, stamp);
    auth_unref(version);
    return narrowed;
}

/* Nor may the follower know of a key that has been attached to the lease. Apply actor. */
static int inspect_renewer(struct node_lease_question *q, const struct node_lease_tables *tables)
{
    const struct served *r = q->arg;
    const struct auth_caller who = {bytes_of(r->user, r->user_len), auth_revision(tables->auth)};
    const struct apply_permit p = {tables->auth, &who, tables->leases};
    return apply_permit_lease(&p, q->id, AUTH_WRITE) < 0 ? E_AUTH_OLD_REVISION : 0;
}

static void on_inspected(struct task *t)
{
    struct served *r = (struct served *)(void *)t;
    if (r->wait.rc < 0) {
        on_served(t);
        return;
    }
    r->wait =
        (struct rpc_wait){.task = {.run = on_served}, .ask = RPC_ASK_LEASE, .lease = &r->question};
    r->question.ask = NODE_LEASE_RENEW;
    r->s->face.member.submit(r->s, &r->wait);
}

/* A malformed field stands for a user without rights. */
static void inspect_first(struct served *r, struct bytes field)
{
    if (sodium_hex2bin(r->user, sizeof r->user, (const char *)field.data + 1, field.len - 1, NULL,
                       &r->user_len, NULL) != 0)
        r->user_len = 0;
    r->wait.task.run = on_inspected;
    r->question.ask = NODE_LEASE_INSPECT;
    r->question.inspect = inspect_renewer;
}

static void serve(struct server *s, struct peer_exchange *x, const struct http1_request *req,
                  enum node_lease_ask ask, struct bytes request)
{
    /* A LeaseKeepAliveRequest has the same ID, and nothing else. */
    Etcdserverpb__LeaseTimeToLiveRequest m = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    if (pb_unpack_flat(request, &m.base) < 0) {
        peer_exchange_fail(x, 400, "error unmarshalling request", NULL);
        return;
    }
    if (is_outdated(s, hex_field(req, AUTH_FIELD))) {
        peer_exchange_fail(x, STATUS_OUTDATED, err_text(E_AUTH_OLD_REVISION), NULL);
        return;
    }
    struct served *r = server__need(s, sizeof *r);
    r->wait =
        (struct rpc_wait){.task = {.run = on_served}, .ask = RPC_ASK_LEASE, .lease = &r->question};
    r->s = s;
    r->x = x;
    r->renewal.id = m.id;
    r->question = (struct node_lease_question){.arg = &r->wait,
                                               .ask = ask,
                                               .from_peer = true,
                                               .witness = hex_field(req, WITNESS_FIELD),
                                               .witness_term = hex_field(req, TERM_FIELD),
                                               .renewals = &r->renewal,
                                               .count = 1,
                                               .id = r->renewal.id,
                                               .keys = m.keys};
    buf_init(&r->question.list, s->alloc, PEER_RESPONSE_BODY_BYTES_MAX - MESSAGE_BYTES_MAX);
    const struct bytes user = http1_request_get(req, USER_FIELD);
    if (ask == NODE_LEASE_RENEW && user.len > 0) inspect_first(r, user);
    s->face.member.submit(s, &r->wait);
}

void server__serve_renewal(struct server *s, struct peer_exchange *x,
                           const struct http1_request *req)
{
    ASSERT(server__has_role(ROLE_PEER));
    FAILPOINT("beforeServeHTTPLeaseRenew");
    serve(s, x, req, NODE_LEASE_RENEW, req->body);
}

void server__serve_time_to_live(struct server *s, struct peer_exchange *x,
                                const struct http1_request *req)
{
    ASSERT(server__has_role(ROLE_PEER));
    Leasepb__LeaseInternalRequest outer = LEASEPB__LEASE_INTERNAL_REQUEST__INIT;
    FAILPOINT("beforeLookupWhenForwardLeaseTimeToLive");
    if (pb_unpack_flat(req->body, &outer.base) < 0) {
        peer_exchange_fail(x, 400, "error unmarshalling request", NULL);
        return;
    }
    serve(s, x, req, NODE_LEASE_LEFT, pb_last(req->body, INTERNAL_MESSAGE));
}
