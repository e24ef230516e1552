/* Blocking requests to other members (server/cluster/peer_call.h). */
#include "server/cluster/peer_call.h"

#include <inttypes.h>

#include "base/err.h"
#include "server/role.h"
#include "server/server_int.h"

enum { REPLY_BYTES_MAX = 16 * 1024 * 1024 }; /* a list of members is the largest */

/* A peer that is starting too listens, but does not respond yet. */
enum { RELEASE_CHECK_MS = 5000 };

struct pending {
    struct peer_reply *reply;
    struct latch done;
};

static void on_response(void *arg, const struct peer_response *resp)
{
    struct pending *p = arg;
    struct peer_reply *r = p->reply;
    int rc = resp->rc < 0 ? resp->rc : buf_put_bytes(&r->body, resp->body);
    if (rc < 0) {
        errmsg_set(&r->em, "%s", resp->rc < 0 ? resp->error : err_text(rc));
    } else if (resp->status == PEER_STATUS_MISDIRECTED) {
        errmsg_set(&r->em, "another member responds there; check the address of that host");
    } else {
        r->status = resp->status;
        (void)member_id_parse(peer_response_get(resp, "X-Etcd-Cluster-ID"), &r->cluster_id);
    }
    latch_open(&p->done);
}

static void call_url(struct server *s, const struct peer_request *req, struct peer_reply *reply)
{
    struct pending p = {.reply = reply};
    int rc = 0;
    latch_init(&p.done);
    if (s->peers.transport == NULL) {
        (void)peer_request_blocking(s->alloc, s->net.tls.peer_dial, req, on_response, &p);
    } else {
        rc = peer_request(s->peers.transport, req, on_response, &p);
    }
    if (rc == 0) latch_wait(&p.done);
    if (rc < 0) errmsg_set(&reply->em, "%s", err_text(rc));
    if (reply->status == 0) errmsg_prefix(&reply->em, "%s", req->url);
    latch_deinit(&p.done);
}

struct peer_reply server__peer_call_urls(struct server *s, const struct member *to,
                                         struct peer_request req)
{
    struct peer_reply reply = {.em = {"the member has no peer URL"}};
    char url[PEERS_URL_BYTES_MAX];
    buf_init(&reply.body, s->alloc, REPLY_BYTES_MAX);
    if (req.timeout_ms == 0) req.timeout_ms = server__timeout_ms(s);
    req.url = url;
    req.source = s->peers.source;
    for (size_t i = 0; i < to->peer_url_count && reply.status == 0; i++) {
        server__url_text(to->peer_urls[i], url);
        call_url(s, &req, &reply);
    }
    return reply;
}

struct peer_reply server__peer_call(struct server *s, const struct member *to,
                                    struct peer_request req)
{
    req.to = to->id;
    return server__peer_call_urls(s, to, req);
}

struct json_token server__json_field(struct bytes json, const char *name)
{
    struct json_reader r;
    struct json_token token = {.kind = JSON_NULL};
    bool found = false;
    json_init(&r, json);
    while (token.kind != JSON_END && json_next(&r, &token) == 0) {
        if (found) return token;
        found = token.kind == JSON_KEY && json_key_is(&token, name);
    }
    return (struct json_token){.kind = JSON_END};
}

int server__parse_members(struct bytes json, struct arena *arena,
                          struct member out[RAFT_MEMBERS_MAX], size_t *count)
{
    struct json_reader r;
    struct json_token token;
    json_init(&r, json);
    *count = 0;
    if (json_next(&r, &token) < 0 || token.kind != JSON_ARRAY) return E_PROTO;
    while (json_next(&r, &token) == 0 && token.kind == JSON_OBJECT) {
        size_t start = json_offset(&r) - 1;
        struct member_context context;
        if (json_skip(&r, &token) < 0 || *count == RAFT_MEMBERS_MAX) return E_PROTO;
        struct bytes object = bytes_of(json.data + start, json_offset(&r) - start);
        if (member_decode(object, arena, &context, NULL) < 0) return E_PROTO;
        out[(*count)++] = context.member;
    }
    return token.kind == JSON_ARRAY_END && *count > 0 ? 0 : E_PROTO;
}

/* --- versions --------------------------------------------------------------------------------- */

etcd_version server__peer_version(struct server *s, const struct member *m, const char *field)
{
    struct peer_reply reply =
        server__peer_call(s, m, (struct peer_request){.method = "GET", .path = "/version"});
    struct json_token value = server__json_field(buf_bytes(&reply.body), field);
    bool valid = reply.status == 200 && value.kind == JSON_STRING;
    etcd_version version = valid ? etcd_version_parse(value.text) : 0;
    if (reply.status == 0 && atomic_load(&s->phase) < SERVER_DRAINING) {
        LOG(s->log, LOG_WARN, "failed to get version", LOGF_HEX("remote-member-id", m->id),
            LOGF_STR("error", reply.em.text));
    }
    buf_deinit(&reply.body);
    return version;
}

int server__check_peer_release(struct server *s, const struct member *m, uint64_t cluster_id,
                               struct errmsg *em)
{
    /* The response to /version does not name the cluster. */
    const struct peer_request req = {
        .method = "GET", .path = "/members", .timeout_ms = RELEASE_CHECK_MS};
    struct peer_reply reply = server__peer_call(s, m, req);
    buf_deinit(&reply.body);
    if (reply.status != 200 || reply.cluster_id != cluster_id) return 0;
    const etcd_version version = server__peer_version(s, m, "etcdserver");
    if (version == 0 || version >= ETCD_VERSION_PEER_MIN) return 0;
    errmsg_set(em,
               "member %" PRIx64
               " runs etcd %u.%u, which is too old to run beside this server; stop "
               "all members before you replace their servers, or move the cluster through a "
               "snapshot",
               m->id, etcd_version_major(version), etcd_version_minor(version));
    return E_UNSUPPORTED;
}

struct version_poll {
    struct call_item done; /* first */
    struct server *s;
    struct membership *members;
    etcd_version versions[2 * RAFT_MEMBERS_MAX];
};

static void on_polled(struct server *s, struct call_item *call)
{
    struct version_poll *p = (struct version_poll *)(void *)call;
    node_apply_versions(s->apply.node, p->members, p->versions);
    membership_unref(p->members);
    alloc_free(s->alloc, p, sizeof *p);
}

static void poll_versions(void *arg)
{
    struct version_poll *p = arg;
    for (size_t i = 0; i < membership_count(p->members); i++) {
        const struct member *m = membership_at(p->members, i);
        if (m->id != p->s->member_id) p->versions[i] = server__peer_version(p->s, m, "etcdserver");
    }
    server__apply_call(p->s, &p->done, on_polled);
}

void server__ask_versions(struct server *s, struct membership *members)
{
    ASSERT(server__has_role(ROLE_APPLY));
    struct version_poll *p = server__need(s, sizeof *p);
    p->s = s;
    p->members = members;
    if (job_threads_start(&s->job_threads, "versions", poll_versions, p) < 0)
        server__apply_call(s, &p->done, on_polled);
}
