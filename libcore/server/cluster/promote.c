/* Promoting a learner through the leader, on both sides: POST /members/promote/ID. */
#include <inttypes.h>
#include <stdio.h>

#include "base/backoff.h"
#include "base/err.h"
#include "base/text.h"
#include "os/seed.h"
#include "pb/wire.h"
#include "rpc/transport/local.h"
#include "server/cluster/peer_call.h"
#include "server/role.h"
#include "server/server_int.h"

#define PATH "/members/promote/"
enum { PAUSE_MS_MIN = 50, PAUSE_MS_MAX = 400 };

/* The refusals that are final. */
static const struct refusal {
    int rc;
    int status;
    const char *text;
} REFUSALS[] = {{E_MEMBER_NOT_FOUND, 404, "membership: ID not found"},
                {E_LEARNER_NOT_READY, 412,
                 "etcdserver: can only promote a learner member which is in sync with leader"},
                {E_MEMBER_NOT_LEARNER, 412, "membership: can only promote a learner member"}};

_Static_assert(sizeof REFUSALS / sizeof *REFUSALS + 1 == COUNT_PROMOTION_REASONS,
               "one more for all other errors");

const char *server__promotion_reason(size_t i)
{
    return i + 1 < COUNT_PROMOTION_REASONS ? REFUSALS[i].text : err_text(E_TIMEOUT);
}

void server__count_promotion(struct server *s, int rc)
{
    size_t i = 0;
    if (!atomic_load(&s->status.leader)) return;
    while (i + 1 < COUNT_PROMOTION_REASONS && REFUSALS[i].rc != rc)
        i++;
    counter_add(rc == 0 ? &s->counts.promotions : &s->counts.promotions_failed[i], 1);
}

/* --- the follower ----------------------------------------------------------------------------- */

struct forward {
    struct server *s;
    struct rpc_wait *wait;
};

/* The denials that a leader of ours names, for a request with a token. Upstream's gives a 500. */
static const int DENIALS[] = {E_INVALID_AUTH_TOKEN, E_PERMISSION_DENIED, E_USER_NOT_FOUND};
enum { DENIED_STATUS = 401 };

/* Returns the denial with which `text` begins, or 0. */
static int denial_of(struct bytes text)
{
    for (size_t i = 0; i < sizeof DENIALS / sizeof *DENIALS; i++) {
        const struct bytes own = bytes_str(err_text(DENIALS[i]));
        if (text.len >= own.len && memcmp(text.data, own.data, own.len) == 0) return DENIALS[i];
    }
    return 0;
}

/* The caller has passed this member's check without a token. */
static bool is_known_by_certificate(const struct server *s, const struct rpc_wait *w)
{
    struct auth *version = auth_live_get(s->auth.shared.live);
    const bool enabled = auth_enabled(version);
    auth_unref(version);
    return enabled && w->token.len == 0;
}

static int outcome_of(const struct peer_reply *reply)
{
    if (reply->status == 200) return 0;
    if (reply->status == DENIED_STATUS && denial_of(buf_bytes(&reply->body)) < 0)
        return denial_of(buf_bytes(&reply->body));
    if (reply->status == 404) return E_MEMBER_NOT_FOUND;
    for (size_t i = 0; i < sizeof REFUSALS / sizeof *REFUSALS; i++) {
        size_t len = strlen(REFUSALS[i].text);
        if (reply->body.len >= len && memcmp(reply->body.data, REFUSALS[i].text, len) == 0)
            return REFUSALS[i].rc;
    }
    return E_TIMEOUT;
}

/* Errors: E_NO_LEADER and E_TIMEOUT are worth another attempt. */
static int ask_leader(struct server *s, const struct rpc_wait *w)
{
    struct membership *members = s->face.member.members(s);
    const struct member *leader = membership_find(members, atomic_load(&s->status.lead));
    const struct http1_field token = {bytes_str("Authorization"), w->token};
    char path[sizeof PATH + 20];
    int rc = E_NO_LEADER;
    (void)snprintf(path, sizeof path, PATH "%" PRIu64, w->member);
    if (leader != NULL) {
        const struct peer_request req = {.method = "POST",
                                         .path = path,
                                         .fields = &token,
                                         .field_count = w->token.len > 0,
                                         .for_client = true};
        struct peer_reply reply = server__peer_call(s, leader, req);
        rc = outcome_of(&reply);
        /* Older leaders of upstream check no permission, so it was worth the attempt. */
        if (reply.status == 500 && is_known_by_certificate(s, w)) rc = E_PROMOTE_AT_LEADER;
        buf_deinit(&reply.body);
    }
    membership_unref(members);
    return rc;
}

static void forward_promotion(void *arg)
{
    struct forward *f = arg;
    struct server *s = f->s;
    uint64_t end_ns = s->clock.mono_ns(s->clock.arg) + server__timeout_ms(s) * 1000000;
    struct backoff pauses;
    backoff_init(&pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    int rc = ask_leader(s, f->wait);
    while ((rc == E_NO_LEADER || rc == E_TIMEOUT) && s->clock.mono_ns(s->clock.arg) < end_ns) {
        thread_pause(backoff_next_ms(&pauses) * 1000000);
        rc = atomic_load(&s->phase) >= SERVER_STOPPING ? E_STOPPED : ask_leader(s, f->wait);
    }
    server__answer(s, f->wait, rc, NULL);
    alloc_free(s->alloc, f, sizeof *f);
}

void server__forward_promotion(struct server *s, struct rpc_wait *w)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct forward *f = server__need(s, sizeof *f);
    *f = (struct forward){s, w};
    int rc = job_threads_start(&s->job_threads, "promote", forward_promotion, f);
    if (rc == 0) return;
    server__answer(s, w, rc == E_BUSY ? E_TOO_MANY_REQUESTS : rc, NULL);
    alloc_free(s->alloc, f, sizeof *f);
}

/* --- the leader: an in-process MemberPromote, so that it passes a client's checks ------------- */

struct served {
    struct task start; /* first; on the first io thread */
    struct server *s;
    struct peer_exchange *x;
    uint64_t id;
    struct bytes token; /* of the request, which lives until the response */
    struct rpc_local *call;
};

static void respond_internal_error(struct peer_exchange *x)
{
    const struct http1_field type = {bytes_str("Content-Type"), bytes_str("application/json")};
    const struct http1_response response = {
        .status = 500,
        .fields = &type,
        .field_count = 1,
        .body = bytes_str("{\"message\":\"Internal Server Error\"}")};
    peer_exchange_respond(x, &response);
}

static void finish(struct served *r, struct rpc_local_status status)
{
    const struct refusal *refusal = NULL;
    for (size_t i = 0; i < sizeof REFUSALS / sizeof *REFUSALS; i++) {
        if (bytes_eq(status.text, bytes_str(err_text(REFUSALS[i].rc)))) refusal = &REFUSALS[i];
    }
    if (status.code == GRPC_OK) {
        server__respond_members(r->s, r->x);
    } else if (refusal != NULL) {
        server__respond_error(r->s, r->x, refusal->status, refusal->text);
    } else if (r->token.len > 0 && denial_of(status.text) < 0) {
        server__respond_error(r->s, r->x, DENIED_STATUS, err_text(denial_of(status.text)));
    } else {
        respond_internal_error(r->x);
    }
    rpc_local_close(r->call);
    alloc_free(r->s->alloc, r, sizeof *r);
}

static void on_ready(void *arg)
{
    struct served *r = arg;
    struct rpc_piece piece;
    int rc = 1;
    while (rc > 0)
        rc = rpc_local_read(r->call, &piece);
    if (rc == 0) finish(r, rpc_local_status(r->call));
}

static void on_start(struct task *t)
{
    struct served *r = (struct served *)(void *)t;
    struct rpc_thread *rpc = conn_set_rpc(r->s->net.io[0].conns);
    const struct rpc_local_opts opts = {
        .method = rpc_method_find("etcdserverpb.Cluster", "MemberPromote"),
        .metadata = {.token = r->token},
        .on_ready = on_ready,
        .arg = r};
    uint8_t request[1 + PB_VARINT_BYTES_MAX];
    if (!atomic_load(&r->s->status.leader) || rpc_local_open(rpc, &opts, &r->call) < 0) {
        finish(r, (struct rpc_local_status){.code = GRPC_UNAVAILABLE});
        return;
    }
    rpc_local_send(r->call,
                   bytes_of(request, (size_t)(pb_write_uint(request, 1, r->id) - request)));
    rpc_thread_submit(rpc);
    on_ready(r);
}

void server__serve_promotion(struct server *s, struct peer_exchange *x,
                             const struct http1_request *req)
{
    ASSERT(server__has_role(ROLE_PEER));
    struct bytes text = bytes_of(req->path.data + strlen(PATH), req->path.len - strlen(PATH));
    uint64_t id = 0;
    if (text_parse_uint(text, 10, &id, NULL) < 0) {
        struct errmsg em = {""};
        errmsg_set(&em, "member %.*s not found in cluster", (int)text.len, (const char *)text.data);
        server__respond_error(s, x, 404, em.text);
        return;
    }
    struct served *r = server__need(s, sizeof *r);
    *r = (struct served){.start = {.run = on_start},
                         .s = s,
                         .x = x,
                         .id = id,
                         .token = http1_request_get(req, "Authorization")};
    loop_post(s->net.io[0].loop, &r->start);
}
