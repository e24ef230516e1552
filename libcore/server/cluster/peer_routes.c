/* The routes of the peer port outside /raft (test/spec/peer-protocol.md, sections 1 and 7). */
#include "base/err.h"
#include "base/json_write.h"
#include "base/text.h"
#include "server/cluster/peer_call.h"
#include "server/health/corrupt.h"
#include "server/role.h"
#include "server/server_int.h"

enum { BODY_BYTES_MAX = 16 * 1024 * 1024 };

#define JSON_TYPE "application/json"

/* --- responses -------------------------------------------------------------------------------- */

struct http1_field server__cluster_field(const struct server *s, char text[MEMBER_ID_TEXT_BYTES])
{
    return (struct http1_field){bytes_str("X-Etcd-Cluster-ID"),
                                bytes_of(text, member_id_text(s->cluster_id, text))};
}

void server__respond_error(struct server *s, struct peer_exchange *x, int status, const char *text)
{
    char id[MEMBER_ID_TEXT_BYTES];
    const struct http1_field field = server__cluster_field(s, id);
    peer_exchange_fail(x, status, text, &field);
}

static void respond(struct server *s, struct peer_exchange *x, int rc, const char *type,
                    struct bytes body, bool has_log)
{
    char id[MEMBER_ID_TEXT_BYTES];
    const struct http1_field fields[] = {{bytes_str("Content-Type"), bytes_str(type)},
                                         server__cluster_field(s, id),
                                         {bytes_str(PEERS_HAS_LOG_HEADER), bytes_str("true")}};
    if (rc < 0) {
        server__respond_error(s, x, 500, err_text(rc));
        return;
    }
    peer_exchange_respond(
        x, &(struct http1_response){
               .status = 200, .fields = fields, .field_count = has_log ? 3 : 2, .body = body});
}

void server__respond(struct server *s, struct peer_exchange *x, int rc, const char *type,
                     struct bytes body)
{
    respond(s, x, rc, type, body, false);
}

/* --- /version and /members -------------------------------------------------------------------- */

static void serve_version(struct server *s, struct peer_exchange *x,
                          const struct http1_request *req)
{
    const struct http1_field type = {bytes_str("Content-Type"), bytes_str(JSON_TYPE)};
    char text[RPC_VERSION_JSON_BYTES];
    const struct http1_response response = {.status = 200,
                                            .fields = &type,
                                            .field_count = 1,
                                            .body = rpc_version_json(&s->face.member, text)};
    peer_exchange_respond(x, &response);
}

static void respond_members(struct server *s, struct peer_exchange *x, bool has_log)
{
    struct membership *applied = s->face.member.members(s);
    /* A member that joins knows the present members before it has applied their additions. */
    bool joining = s->peers.joined != NULL && membership_find(applied, s->member_id) == NULL;
    const struct membership *members = joining ? s->peers.joined : applied;
    struct buf body;
    buf_init(&body, s->alloc, BODY_BYTES_MAX);
    struct json_writer w = json_writer_of(&body, JSON_ESCAPE_HTML);
    json_begin_array(&w, NULL);
    for (size_t i = 0; i < membership_count(members); i++) {
        json_put_raw(&w, NULL, BYTES_EMPTY);
        if (w.rc == 0) w.rc = member_put_json(membership_at(members, i), &body);
    }
    json_end_array(&w);
    json_end_line(&w);
    membership_unref(applied);
    respond(s, x, w.rc, JSON_TYPE, buf_bytes(&body), has_log);
    buf_deinit(&body);
}

void server__respond_members(struct server *s, struct peer_exchange *x)
{
    respond_members(s, x, false);
}

/* Only our own members name the addressee. */
static void serve_members(struct server *s, struct peer_exchange *x,
                          const struct http1_request *req)
{
    if (health_lists_members(&s->status.health)) {
        const bool from_ours = http1_request_get(req, PEER_TO_HEADER).len > 0;
        respond_members(s, x, from_ours && !atomic_load(&s->status.health.lineage.blank));
    } else {
        server__respond_error(s, x, 503, "this member has lost its data");
    }
}

/* --- /downgrade/enabled ----------------------------------------------------------------------- */

struct downgrade_query {
    struct rpc_wait wait; /* first */
    struct server *s;
    struct peer_exchange *x;
};

static void on_downgrade_read(struct task *t)
{
    struct downgrade_query *q = (struct downgrade_query *)(void *)t;
    struct server *s = q->s;
    if (q->wait.rc < 0) {
        struct errmsg em = {""};
        errmsg_set(&em, "failed linearized read: %s", err_text(q->wait.rc));
        server__respond_error(s, q->x, 500, em.text);
    } else {
        struct membership *members = s->face.member.members(s);
        bool enabled = membership_downgrade(members).enabled;
        membership_unref(members);
        server__respond(s, q->x, 0, "text/plain", bytes_str(enabled ? "true" : "false"));
    }
    alloc_free(s->alloc, q, sizeof *q);
}

static void serve_downgrade(struct server *s, struct peer_exchange *x,
                            const struct http1_request *req)
{
    struct downgrade_query *q = server__need(s, sizeof *q);
    *q = (struct downgrade_query){
        .wait = {.task = {.run = on_downgrade_read}, .ask = RPC_ASK_READ}, .s = s, .x = x};
    q->wait.waiter.request_id = node_ids_next(&s->ids);
    s->face.member.submit(s, &q->wait);
}

/* --- /members/hashkv -------------------------------------------------------------------------- */

struct hash_query {
    struct server *s;
    struct peer_exchange *x;
    int64_t revision;
};

static void put_unless_zero(struct json_writer *w, const char *name, int64_t value)
{
    if (value != 0) json_put_int(w, name, value);
}

static void respond_hash(struct server *s, struct peer_exchange *x,
                         const struct mvcc_hash_answer *answer)
{
    struct buf body;
    buf_init(&body, s->alloc, BODY_BYTES_MAX);
    struct json_writer w = json_writer_of(&body, JSON_ESCAPE_HTML);
    json_begin_object(&w, NULL);
    json_begin_object(&w, "header");
    put_unless_zero(&w, "revision", answer->current_rev);
    json_end_object(&w);
    put_unless_zero(&w, "hash", answer->hash);
    put_unless_zero(&w, "compact_revision", answer->compact_rev);
    put_unless_zero(&w, "hash_revision", answer->hash_rev);
    json_end_object(&w);
    server__respond(s, x, w.rc, JSON_TYPE, buf_bytes(&body));
    buf_deinit(&body);
}

/* After a compaction at revision 0, an upstream leader compares the hash of that compaction, and
 * would raise CORRUPT at the current one. */
static bool recall_compaction_at_zero(struct server *s, struct mvcc_hash_answer *out)
{
    struct mvcc_hash_answer kept[MVCC_HASHES_KEPT];
    const size_t count = mvcc_hash_remembered(s->mvcc, kept);
    if (count == 0 || kept[count - 1].hash_rev != 0) return false;
    *out = kept[count - 1];
    out->current_rev = mvcc_revision(s->mvcc);
    return true;
}

static void compute_hash(void *arg)
{
    struct hash_query *q = arg;
    struct mvcc_hash_answer answer;
    const bool recalled = q->revision == 0 && recall_compaction_at_zero(q->s, &answer);
    int rc = recalled ? 0 : server__hash_kv(q->s, q->revision, &answer);
    const char *text = rc == E_COMPACTED    ? "mvcc: required revision has been compacted"
                       : rc == E_FUTURE_REV ? "mvcc: required revision is a future revision"
                                            : err_text(rc);
    if (rc < 0) peer_exchange_fail(q->x, 400, text, NULL);
    if (rc == 0) respond_hash(q->s, q->x, &answer);
    alloc_free(q->s->alloc, q, sizeof *q);
}

static int parse_hash_request(struct bytes body, int64_t *revision)
{
    struct json_reader r;
    struct json_token token;
    json_init(&r, body);
    if (json_next(&r, &token) < 0 || token.kind != JSON_OBJECT || json_skip(&r, &token) < 0)
        return E_INVAL;
    token = server__json_field(body, "revision");
    *revision = 0;
    if (token.kind == JSON_END) return 0;
    return token.kind == JSON_NUMBER ? text_parse_int(token.text, 10, revision, NULL) : E_INVAL;
}

static void serve_hash(struct server *s, struct peer_exchange *x, const struct http1_request *req)
{
    char own[MEMBER_ID_TEXT_BYTES];
    struct bytes cluster = http1_request_get(req, "X-Etcd-Cluster-ID");
    int64_t revision = 0;
    if (cluster.len > 0 && !bytes_eq(cluster, server__cluster_field(s, own).value)) {
        peer_exchange_fail(x, 412, "cluster ID mismatch", NULL);
        return;
    }
    if (!server__is_sound(s)) {
        peer_exchange_fail(x, 400, err_text(E_CORRUPT), NULL);
        return;
    }
    if (parse_hash_request(req->body, &revision) < 0) {
        peer_exchange_fail(x, 400, "error unmarshalling request", NULL);
        return;
    }
    struct hash_query *q = server__need(s, sizeof *q);
    *q = (struct hash_query){s, x, revision};
    int rc = job_threads_start(&s->job_threads, "hash", compute_hash, q);
    if (rc == 0) return;
    peer_exchange_fail(x, 500, err_text(rc), NULL);
    alloc_free(s->alloc, q, sizeof *q);
}

/* --- the table -------------------------------------------------------------------------------- */

static const struct route {
    const char *path; /* with a final slash, a prefix */
    const char *method;
    bool allow_header; /* a 405 names the method */
    void (*serve)(struct server *s, struct peer_exchange *x, const struct http1_request *req);
} ROUTES[] = {{"/leases", "POST", false, server__serve_renewal},
              {"/leases/internal", "POST", false, server__serve_time_to_live},
              {"/version", "GET", true, serve_version},
              {"/members", "GET", true, serve_members},
              {"/members/hashkv", "GET", true, serve_hash},
              {"/members/promote/", "POST", true, server__serve_promotion},
              {"/downgrade/enabled", "GET", true, serve_downgrade},
              {PEERS_REJOIN_PATH, "POST", true, server__serve_rejoin},
              {PEERS_ROWS_PATH, "POST", true, server__serve_rows},
              {PEERS_CONDITION_PATH, "POST", true, server__serve_report}};

static const struct route *route_of(struct bytes path)
{
    for (size_t i = 0; i < sizeof ROUTES / sizeof *ROUTES; i++) {
        struct bytes name = bytes_str(ROUTES[i].path);
        bool prefix = name.data[name.len - 1] == '/' && path.len > name.len;
        if (bytes_eq(name, prefix ? bytes_of(path.data, name.len) : path)) return &ROUTES[i];
    }
    return NULL;
}

bool server__is_from_another_cluster(const struct server *s, const struct http1_request *req)
{
    char own[MEMBER_ID_TEXT_BYTES];
    const struct http1_field field = server__cluster_field(s, own);
    return !bytes_eq(http1_request_get(req, "X-Etcd-Cluster-ID"), field.value);
}

void server__on_peer_request(void *arg, struct peer_exchange *x, const struct http1_request *req)
{
    const struct route *route = route_of(req->path);
    if (route == NULL) {
        peer_exchange_fail(x, 404, "404 page not found", NULL);
    } else if (!bytes_eq(req->method, bytes_str(route->method))) {
        const struct http1_field allow = {bytes_str("Allow"), bytes_str(route->method)};
        peer_exchange_fail(x, 405, "Method Not Allowed", route->allow_header ? &allow : NULL);
    } else if (strncmp(route->path, PEERS_OWN_PREFIX, strlen(PEERS_OWN_PREFIX)) == 0 &&
               server__is_from_another_cluster(arg, req)) {
        server__respond_error(arg, x, 412, "cluster ID mismatch");
    } else {
        const enum server_role former = server__set_role(ROLE_PEER);
        route->serve(arg, x, req);
        (void)server__set_role(former);
    }
}
