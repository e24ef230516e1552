/* /v2/members and /v2/machines. Reads show this member's table; changes are v3 calls in the user's
 * name, so they need the role root. */
#include <stdlib.h>

#include "base/url.h"
#include "membership/membership.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "v2/v2_int.h"

/* Fields of the requests. */
enum { ADD_URLS = 1, MEMBER_ID = 1, UPDATE_URLS = 2 };

static struct membership *members_of(const struct v2_exchange *x)
{
    return x->v->opts.member->members(x->v->opts.member->arg);
}

/* --- reading ---------------------------------------------------------------------------------- */

static void put_urls(struct json_writer *w, const char *name, const struct bytes *urls,
                     size_t count)
{
    json_begin_array(w, name);
    for (size_t i = 0; i < count; i++)
        json_put_text(w, NULL, urls[i]);
    json_end_array(w);
}

static void put_member(struct json_writer *w, const struct member *m)
{
    json_begin_object(w, NULL);
    json_put_hex(w, "id", m->id);
    json_put_text(w, "name", m->name);
    put_urls(w, "peerURLs", m->peer_urls, m->peer_url_count);
    put_urls(w, "clientURLs", m->client_urls, m->client_url_count);
    json_end_object(w);
}

static void reply_member(struct v2_exchange *x, int status, const struct member *m)
{
    struct json_writer w = v2__json(x->v);
    put_member(&w, m);
    json_end_line(&w);
    v2__reply_json(x, status, &w);
}

static void reply_list(struct v2_exchange *x, const struct membership *members)
{
    struct json_writer w = v2__json(x->v);
    json_begin_object(&w, NULL);
    json_begin_array(&w, "members");
    for (size_t i = 0; i < membership_count(members); i++)
        put_member(&w, membership_at(members, i));
    json_end_array(&w);
    json_end_object(&w);
    json_end_line(&w);
    v2__reply_json(x, 200, &w);
}

static void serve_get(struct v2_exchange *x, struct bytes name)
{
    struct membership *members = members_of(x);
    const struct member *leader = membership_find(members, v2__status(x->v).leader);
    if (name.len == 0) {
        reply_list(x, members);
    } else if (!bytes_eq(name, bytes_str("leader"))) {
        v2__reply_message(x, 404, "Not found");
    } else if (leader == NULL) {
        v2__reply_message(x, 503, "During election");
    } else {
        reply_member(x, 200, leader);
    }
    membership_unref(members);
}

static int by_bytes(const void *a, const void *b)
{
    return bytes_cmp(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Appends the client URLs of all members in sorted order. `list` is working memory. */
static int put_machines(const struct membership *members, struct buf *list, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        rc = buf_put(list, m->client_urls, m->client_url_count * sizeof *m->client_urls);
    }
    struct bytes *urls = (struct bytes *)(void *)list->data;
    size_t count = list->len / sizeof *urls;
    if (count > 0) qsort(urls, count, sizeof *urls, by_bytes);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        if (i > 0) rc = buf_put_str(out, ", ");
        if (rc == 0) rc = buf_put_bytes(out, urls[i]);
    }
    return rc;
}

void v2__serve_machines(struct v2_exchange *x)
{
    struct v2 *v = x->v;
    struct membership *members = members_of(x);
    buf_reset(&v->message);
    buf_reset(&v->json);
    int rc = put_machines(members, &v->message, &v->json);
    membership_unref(members);
    if (rc < 0) {
        v2__reply_failure(x, rc);
    } else {
        v2__reply(x, 200, "text/plain; charset=utf-8", buf_bytes(&v->json));
    }
}

/* --- changing --------------------------------------------------------------------------------- */

static void reply_about(struct v2_exchange *x, int status, const char *before, struct bytes subject,
                        const char *after)
{
    struct errmsg em;
    errmsg_set(&em, "%s%.*s%s", before, (int)subject.len,
               subject.len > 0 ? (const char *)subject.data : "", after);
    v2__reply_message(x, status, em.text);
}

static void on_failure(struct v2_exchange *x, int rc)
{
    char id[MEMBER_ID_TEXT_BYTES];
    struct membership *members = members_of(x);
    bool removed = v2__method_is(x, "DELETE") && membership_is_removed(members, x->member_id);
    membership_unref(members);
    if (rc == E_MEMBER_NOT_FOUND) {
        reply_about(x, removed ? 410 : 404,
                    removed ? "Member permanently removed: " : "No such member: ",
                    bytes_of(id, member_id_text(x->member_id, id)), "");
    } else if (rc == E_PEER_URL_EXIST) {
        v2__reply_message(x, 409, "membership: peerURL exists");
    } else if (rc == E_MEMBER_EXIST) {
        v2__reply_message(x, 409, "membership: ID exists");
    } else {
        v2__reply_failure(x, rc);
    }
}

static void on_changed(struct v2_exchange *x, const void *response)
{
    v2__reply(x, 204, NULL, BYTES_EMPTY);
}

static void on_added(struct v2_exchange *x, const void *response)
{
    const Etcdserverpb__Member *added = ((const Etcdserverpb__MemberAddResponse *)response)->member;
    struct bytes *urls = arena_new(&x->arena, added->n_peerurls * sizeof *urls);
    if (urls == NULL) {
        v2__reply_failure(x, E_NOMEM);
        return;
    }
    for (size_t i = 0; i < added->n_peerurls; i++)
        urls[i] = pb_string(added->peerurls[i]);
    reply_member(
        x, 201,
        &(struct member){.id = added->id, .peer_urls = urls, .peer_url_count = added->n_peerurls});
}

/* Appends the peer URLs of the body to `out`, as field `number`. Errors: E_NOMEM, or another one
 * with a message. */
static int put_peer_urls(struct v2_exchange *x, uint32_t number, struct buf *out, struct errmsg *em)
{
    struct member_context body;
    int rc = member_decode(x->req->body, &x->arena, &body, em);
    if (rc < 0) return rc;
    const size_t count = body.member.peer_url_count;
    if (count == 0) {
        errmsg_set(em, "no valid URLs given");
        return E_INVAL;
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        const struct bytes text = url_clean(&x->arena, body.member.peer_urls[i]);
        rc = text.data == NULL ? E_NOMEM : url_check(text, em);
        if (rc == 0) rc = pb_put_bytes(out, number, text);
    }
    return rc;
}

static void send_with_urls(struct v2_exchange *x, enum v2_rpc rpc)
{
    struct buf *request = &x->v->message;
    struct errmsg em = {""};
    const bool adds = rpc == V2_RPC_MEMBER_ADD;
    const struct bytes type = http1_request_get(x->req, "Content-Type");
    if (!v2_media_type_is(type, "application/json")) {
        reply_about(x, 415, "Bad Content-Type ", type, ", accept application/json");
        return;
    }
    int rc = adds ? 0 : pb_put_uint(request, MEMBER_ID, x->member_id);
    if (rc == 0) rc = put_peer_urls(x, adds ? ADD_URLS : UPDATE_URLS, request, &em);
    if (rc < 0 && rc != E_NOMEM) {
        v2__reply_message(x, 400, em.text);
    } else {
        v2__send(x, rpc, rc, adds ? on_added : on_changed);
    }
}

void v2__serve_members(struct v2_exchange *x)
{
    const size_t prefix = sizeof "/v2/members/" - 1;
    const struct bytes path = x->req->path;
    const struct bytes name = path.len > prefix ? bytes_of(path.data + prefix, path.len - prefix)
                                                : BYTES_EMPTY;
    struct buf *request = &x->v->message;
    buf_reset(request);
    x->on_failure = on_failure;
    if (v2__method_is(x, "GET")) {
        serve_get(x, name);
    } else if (v2__method_is(x, "POST")) {
        send_with_urls(x, V2_RPC_MEMBER_ADD);
    } else if (name.len == 0) {
        v2__reply_text(x, 405, "Method Not Allowed\n");
    } else if (member_id_parse(name, &x->member_id) < 0) {
        reply_about(x, 404, "No such member: ", name, "");
    } else if (v2__method_is(x, "PUT")) {
        send_with_urls(x, V2_RPC_MEMBER_UPDATE);
    } else {
        v2__send(x, V2_RPC_MEMBER_REMOVE, pb_put_uint(request, MEMBER_ID, x->member_id),
                 on_changed);
    }
}
