/* The routes under /raft, with upstream's checks in upstream's order. A small request is refused
 * after its body, so that the connection stays usable; a large one as early as possible. */
#include <stdio.h>
#include <strings.h>

#include "base/text.h"
#include "base/upstream.h"
#include "base/url.h"
#include "http1/browser.h"
#include "peer/server_int.h"

#define STREAM_PREFIX "/raft/stream/"

enum {
    RESPONSE_FIELDS_MAX = PEER_ERROR_FIELDS + 2 + PEER_LINEAGE_FIELDS,
    HEARTBEAT_BYTES_MAX = 1024
};

struct peer_route {
    const char *method; /* NULL: any, and the headers of the sender are not checked */
    size_t body_bytes_max;
    void (*serve)(struct peer_conn *c);
};

static void serve_pipeline(struct peer_conn *c);
static void serve_stream(struct peer_conn *c);
static void serve_probe(struct peer_conn *c);
static void serve_other(struct peer_conn *c);

static const struct peer_route PIPELINE = {"POST", PEER_BODIES_BYTES_MAX, serve_pipeline};
static const struct peer_route STREAM = {"GET", PEER_REQUEST_BODY_BYTES_MAX, serve_stream};
static const struct peer_route SNAPSHOT = {"POST", 0, peer__snapshot_end};
static const struct peer_route PROBE = {NULL, PEER_REQUEST_BODY_BYTES_MAX, serve_probe};
static const struct peer_route OTHER = {NULL, PEER_REQUEST_BODY_BYTES_MAX, serve_other};

static bool strip_prefix(struct bytes *s, const char *prefix)
{
    size_t len = strlen(prefix);
    if (s->len < len || memcmp(s->data, prefix, len) != 0) return false;
    *s = bytes_of(s->data + len, s->len - len);
    return true;
}

static const struct peer_route *route_of(struct bytes path)
{
    if (bytes_eq(path, bytes_str("/raft"))) return &PIPELINE;
    if (bytes_eq(path, bytes_str(PEER_SNAPSHOT_PATH))) return &SNAPSHOT;
    if (bytes_eq(path, bytes_str(PEER_OWN_SNAPSHOT_PATH))) return &SNAPSHOT;
    if (bytes_eq(path, bytes_str("/raft/probing"))) return &PROBE;
    return strip_prefix(&path, STREAM_PREFIX) ? &STREAM : &OTHER;
}

/* --- responses -------------------------------------------------------------------------------- */

static struct http1_field field(const char *name, const char *value)
{
    return (struct http1_field){bytes_str(name), bytes_str(value)};
}

/* Adds the headers that identify this member, or that name the allowed method. */
static void add_fields(const struct peer_conn *c, struct http1_response *r,
                       struct http1_field *fields)
{
    if (c->route->method == NULL) return;
    if (r->status == 405) {
        fields[r->field_count++] = field("Allow", c->route->method);
        return;
    }
    fields[r->field_count++] = field("X-Etcd-Cluster-Id", c->t->cluster_text);
    if (c->route == &STREAM) fields[r->field_count++] = field("X-Server-Version", c->t->version);
    if (r->status == 412) r->field_count += peer__lineage_fields(c->t, &fields[r->field_count]);
}

void peer__respond(struct peer_conn *c, int status, const char *text)
{
    struct http1_field fields[RESPONSE_FIELDS_MAX];
    char body[PEER_ERROR_BYTES_MAX];
    struct http1_response r = {.status = status, .fields = fields};
    peer__snapshot_abort(c, text); /* a transfer must not outlive its request */
    if (status == 403) {
        (void)snprintf(body, sizeof body, "{\"message\":\"%.900s\"}", text);
        fields[r.field_count++] = field("Content-Type", "application/json");
        r.body = bytes_str(body);
    } else if (text != NULL) {
        r = peer__error_response(status, text, fields, body);
    }
    add_fields(c, &r, fields);
    (void)http1_respond(c->http, &r);
}

/* --- the sender's headers --------------------------------------------------------------------- */

/* A sender without the header counts as version 2.0, as for upstream. */
static etcd_version version_in(const struct peer_conn *c, const char *header)
{
    const struct bytes text = http1_request_get(c->req, header);
    return text.len == 0 ? ETCD_VERSION(2, 0) : etcd_version_parse(text);
}

static bool version_compatible(const struct peer_conn *c)
{
    const etcd_version minimum = version_in(c, "X-Min-Cluster-Version");
    return version_in(c, "X-Server-Version") >= ETCD_VERSION_MIN && minimum != 0 &&
           minimum <= etcd_version_parse(bytes_str(c->t->version));
}

/* A refused peer dials ten times a second, so this logs at most once a second. */
static void log_mismatch(struct peer_conn *c, const char *text, const char *header)
{
    struct peer_transport *t = c->t;
    if (!log_limit_admit(&t->mismatch_lines, peer__mono_ns(), 1000000000ULL, 1)) return;
    char value[PEER_VERSION_BYTES_MAX];
    char remote[SOCK_TEXT_BYTES_MAX];
    struct bytes sent = http1_request_get(c->req, header);
    (void)snprintf(value, sizeof value, "%.*s", (int)sent.len,
                   sent.len == 0 ? "" : (const char *)sent.data);
    net_remote_text(c->net, remote);
    LOG(t->opts.log, LOG_WARN, text, LOGF_HEX("local-member-id", t->opts.id),
        LOGF_HEX("local-member-cluster-id", t->opts.cluster_id),
        LOGF_STR("local-member-server-version", t->version), LOGF_STR("remote-addr", remote),
        LOGF_STR(header, value));
}

static void note_remote(struct peer_conn *c)
{
    raft_id from = 0;
    if (text_parse_uint(http1_request_get(c->req, "X-Server-From"), 16, &from, NULL) < 0) return;
    peer__note_remote(c->t, from, http1_request_get(c->req, "X-PeerURLs"));
}

static bool is_own_heartbeat(const struct peer_conn *c)
{
    struct raft_message m;
    if (c->route != &PIPELINE || c->body.len > HEARTBEAT_BYTES_MAX ||
        peer_message_decode(buf_bytes(&c->body), c->t->opts.alloc, &m) < 0)
        return false;
    const bool own = m.type == RAFT_MSG_HEARTBEAT && m.to == c->t->opts.id;
    raft_message_deinit(&m, c->t->opts.alloc);
    return own;
}

static struct peer_contact sender_of(const struct peer_conn *c)
{
    struct peer_contact from = {.urls = http1_request_get(c->req, "X-PeerURLs")};
    (void)text_parse_uint(http1_request_get(c->req, "X-Server-From"), 16, &from.id, NULL);
    return from;
}

static bool is_advertised(const struct peer_transport *t, struct bytes host)
{
    for (const char *at = (const char *)t->urls.data; at != NULL && *at != '\0';) {
        const size_t len = strcspn(at, ",");
        struct url u;
        if (url_parse(&u, bytes_of(at, len), NULL) == 0 && host.len > 0 &&
            u.authority.len == host.len &&
            strncasecmp((const char *)u.authority.data, (const char *)host.data, host.len) == 0)
            return true;
        at += len + (at[len] == ',');
    }
    return false;
}

/* A cluster that lists this member's URL may be the one whose data the member has lost. */
static void report_other_cluster(struct peer_conn *c)
{
    struct peer_contact from = sender_of(c);
    (void)text_parse_uint(http1_request_get(c->req, "X-Etcd-Cluster-ID"), 16, &from.other_cluster,
                          NULL);
    if (from.id != 0 && from.other_cluster != 0 &&
        is_advertised(c->t, http1_request_get(c->req, "Host")))
        (void)peer__admits(c->t, &from);
}

/* The owner logs a refusal. */
static bool shares_lineage(struct peer_conn *c)
{
    struct peer_contact from = sender_of(c);
    from.lineage = peer__lineage_parse(http1_request_get(c->req, PEER_LINEAGE_HEADER),
                                       http1_request_get(c->req, PEER_DATA_HEADER));
    const struct peer_member *m = peer__member_find(c->t, from.id);
    from.removed = m != NULL && m->role == PEER_ROLE_REMOVED;
    from.claims = from.id != 0 && (m == NULL || m->role != PEER_ROLE_PEER) && is_own_heartbeat(c);
    return peer__admits(c->t, &from);
}

/* Returns whether the request may proceed; if not, it has been refused. */
static bool admit(struct peer_conn *c)
{
    /* The cluster ID is not a secret: with default flags, it is the same everywhere. */
    if (http1_check_page(&(struct http1_pages){0}, c->req, false) != HTTP1_PAGE_ALLOWED) {
        peer__respond(c, 403, "web pages cannot use the peer port");
        return false;
    }
    if (c->t->opts.id == 0 && c->route != &OTHER) {
        peer__respond(c, 503, PEER_NO_MEMBER_TEXT);
        return false;
    }
    if (c->route->method == NULL) return true;
    if (!bytes_eq(c->req->method, bytes_str(c->route->method))) {
        peer__respond(c, 405, "Method Not Allowed");
    } else if (!version_compatible(c)) {
        log_mismatch(c, "failed version compatibility check", "X-Server-Version");
        peer__respond(c, 412, "incompatible version");
    } else if (!bytes_eq(http1_request_get(c->req, "X-Etcd-Cluster-ID"),
                         bytes_str(c->t->cluster_text))) {
        log_mismatch(c, "request cluster ID mismatch", "X-Etcd-Cluster-ID");
        report_other_cluster(c);
        peer__respond(c, 412, "cluster ID mismatch");
    } else if (!shares_lineage(c)) {
        peer__respond(c, 412, "history mismatch");
    } else {
        return true;
    }
    return false;
}

/* Returns whether the request names another member as its addressee, and then refuses it. Upstream
 * sends the header only for streams. The sender has dialled a stale address, and dials again. */
static bool refuse_if_misdirected(struct peer_conn *c)
{
    const struct bytes to = http1_request_get(c->req, PEER_TO_HEADER);
    if (to.len == 0 || c->t->opts.id == 0 || bytes_eq(to, bytes_str(c->t->id_text))) return false;
    peer__respond(c, PEER_STATUS_MISDIRECTED, PEER_MISDIRECTED_TEXT);
    return true;
}

/* --- routes ----------------------------------------------------------------------------------- */

static void serve_pipeline(struct peer_conn *c)
{
    struct peer_transport *t = c->t;
    note_remote(c);
    struct raft_message m;
    int rc = peer_message_decode(buf_bytes(&c->body), t->opts.alloc, &m);
    if (rc < 0) {
        LOG(t->opts.log, LOG_WARN, "failed to unmarshal Raft message",
            LOGF_HEX("local-member-id", t->opts.id), LOGF_STR("error", err_text(rc)));
        peer__respond(c, 400, "error unmarshalling raft message");
        return;
    }
    struct peer_member *from = peer__member_find(t, m.from);
    if (from != NULL) counter_add_own(&from->counts.received_bytes, c->body.len);
    const char *forbidden = peer__forbidden(t, &m);
    if (forbidden == NULL && atomic_load(&t->held_bytes) <= PEER_HELD_BYTES_MAX) {
        peer__inbox_add(t, &m);
        peer__inbox_flush(t);
        peer__respond(c, 204, NULL);
        return;
    }
    int status = forbidden != NULL ? peer__forbidden_status(t, &m) : 500;
    raft_message_deinit(&m, t->opts.alloc);
    if (status == 412 && refuse_if_misdirected(c)) return;
    peer__respond(c, status, forbidden != NULL ? forbidden : "error processing raft message");
}

static void begin_stream(struct peer_conn *c, struct peer_member *m, enum peer_stream kind)
{
    struct http1_field fields[RESPONSE_FIELDS_MAX];
    struct http1_response r = {.status = 200, .fields = fields};
    add_fields(c, &r, fields);
    if (http1_begin(c->http, &r) == 0) peer__writer_attach(m, kind, c);
}

static void serve_stream(struct peer_conn *c)
{
    struct peer_transport *t = c->t;
    struct bytes tail = c->req->path;
    bool msgapp = strip_prefix(&tail, STREAM_PREFIX "msgapp/");
    bool known = msgapp || strip_prefix(&tail, STREAM_PREFIX "message/");
    raft_id from = 0;
    bool parsed = known && text_parse_uint(tail, 16, &from, NULL) == 0;
    struct peer_member *m = parsed ? peer__member_find(t, from) : NULL;
    if (!known || memchr(tail.data, '/', tail.len) != NULL) {
        peer__respond(c, 404, "invalid path");
    } else if (!parsed) {
        peer__respond(c, 404, "invalid from");
    } else if (m != NULL && m->role == PEER_ROLE_REMOVED) {
        LOG(t->opts.log, LOG_WARN, "rejected stream from remote peer because it was removed",
            LOGF_HEX("local-member-id", t->opts.id),
            LOGF_HEX("remote-peer-id-stream-handler", t->opts.id),
            LOGF_HEX("remote-peer-id-from", from));
        peer__respond(c, 410, "removed member");
    } else if (m == NULL || m->role != PEER_ROLE_PEER) {
        peer__note_remote(t, from, http1_request_get(c->req, "X-PeerURLs"));
        peer__respond(c, 404, "error sender not found");
    } else if (!bytes_eq(http1_request_get(c->req, PEER_TO_HEADER), bytes_str(t->id_text))) {
        log_mismatch(c, "ignored streaming request; ID mismatch", PEER_TO_HEADER);
        peer__respond(c, 412, PEER_MISDIRECTED_TEXT);
    } else if (c->req->minor == 0) {
        peer__respond(c, 505,
                      "a raft stream needs HTTP/1.1; in nginx, set proxy_http_version 1.1 "
                      "and proxy_buffering off");
    } else {
        begin_stream(c, m, msgapp ? PEER_STREAM_MSGAPP : PEER_STREAM_MESSAGE);
    }
}

static void serve_probe(struct peer_conn *c)
{
    if (refuse_if_misdirected(c)) return;
    char body[PEER_PROBE_BYTES_MAX];
    const struct http1_field type = field("Content-Type", "text/plain; charset=utf-8");
    const struct http1_response r = {
        .status = 200, .fields = &type, .field_count = 1, .body = peer__probe_body(body)};
    (void)http1_respond(c->http, &r);
}

static void serve_other(struct peer_conn *c)
{
    if (refuse_if_misdirected(c)) return;
    if (peer__exchange_begin(c) < 0) peer__respond(c, 503, err_text(E_NOMEM));
}

/* --- events of the connection ----------------------------------------------------------------- */

void peer__route_head(struct peer_conn *c)
{
    c->route = route_of(c->req->path);
}

void peer__route_body(struct peer_conn *c, struct bytes piece)
{
    if (c->route == &SNAPSHOT) {
        if (c->snapshot == NULL && !admit(c)) return;
        if (c->snapshot == NULL) note_remote(c);
        peer__snapshot_body(c, piece);
        return;
    }
    /* Only a sender that passes the checks may make this member hold a large body. */
    bool large = c->body.len + piece.len > PEER_REQUEST_BODY_BYTES_MAX;
    if (large && c->body.len <= PEER_REQUEST_BODY_BYTES_MAX && !admit(c)) return;
    if (piece.len <= c->route->body_bytes_max - c->body.len &&
        buf_put_bytes(&c->body, piece) == 0) {
        return;
    }
    if (c->route == &PIPELINE) {
        peer__respond(c, 400, "error reading raft message");
    } else {
        peer__respond(c, 413, "request body too large");
    }
}

void peer__route_end(struct peer_conn *c)
{
    if (admit(c)) c->route->serve(c);
}
