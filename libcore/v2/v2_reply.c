/* Responses: their headers, and the two forms of errors. */
#include "base/assert.h"
#include "base/digits.h"
#include "rpc/admit/away.h"
#include "v2/v2_int.h"

enum { NUMBER_BYTES_MAX = 24 };

#define JSON_TYPE "application/json"

static const struct error_text {
    enum v2_code code;
    int status;
    const char *message;
} ERRORS[] = {
    {V2_KEY_NOT_FOUND, 404, "Key not found"},
    {V2_COMPARE_FAILED, 412, "Compare failed"},
    {V2_NOT_FILE, 403, "Not a file"},
    {V2_NOT_DIR, 400, "Not a directory"},
    {V2_NODE_EXISTS, 412, "Key already exists"},
    {V2_ROOT_READ_ONLY, 400, "Root is read only"},
    {V2_DIR_NOT_EMPTY, 403, "Directory not empty"},
    {V2_UNAUTHORIZED, 401, "The request requires user authentication"},
    {V2_PREV_VALUE_REQUIRED, 400, "PrevValue is Required in POST form"},
    {V2_TTL_NAN, 400, "The given TTL in POST form is not a number"},
    {V2_INDEX_NAN, 400, "The given index in POST form is not a number"},
    {V2_INVALID_FIELD, 400, "Invalid field"},
    {V2_INVALID_FORM, 400, "Invalid POST form"},
    {V2_REFRESH_VALUE, 400, "Value provided on refresh"},
    {V2_REFRESH_TTL_REQUIRED, 400, "A TTL must be provided on refresh"},
    {V2_INTERNAL, 500, "Raft Internal Error"},
    {V2_INDEX_CLEARED, 400, "The event in requested index is outdated and cleared"},
};

struct json_writer v2__json(struct v2 *v)
{
    buf_reset(&v->json);
    return json_writer_of(&v->json, JSON_ESCAPE_HTML);
}

/* --- headers ---------------------------------------------------------------------------------- */

/* Without memory the header is left out. */
static void add_number(struct v2_exchange *x, const char *name, uint64_t value, unsigned base)
{
    uint8_t *text = arena_new(&x->arena, NUMBER_BYTES_MAX);
    if (text == NULL) return;
    uint8_t *const end = text + NUMBER_BYTES_MAX;
    const uint8_t *at = digits_before(end, value, base);
    rpc_http_add(&x->head, name, bytes_of(at, (size_t)(end - at)));
}

void v2__add_cluster_id(struct v2_exchange *x)
{
    add_number(x, "X-Etcd-Cluster-Id", x->v->opts.member->cluster_id, 16);
}

void v2__add_key_headers(struct v2_exchange *x, int64_t index)
{
    const struct rpc_status status = v2__status(x->v);
    rpc_http_add(&x->head, "Content-Type", bytes_str(JSON_TYPE));
    add_number(x, "X-Etcd-Index", (uint64_t)index, 10);
    add_number(x, "X-Raft-Index", status.committed, 10);
    add_number(x, "X-Raft-Term", status.term, 10);
}

/* --- responses -------------------------------------------------------------------------------- */

void v2__reply(struct v2_exchange *x, int status, const char *type, struct bytes body)
{
    if (type != NULL) rpc_http_add(&x->head, "Content-Type", bytes_str(type));
    struct http1_response response = rpc_http_response(x->v->opts.rpc, &x->head, status);
    response.body = body;
    (void)http1_respond(x->conn, &response); /* on error the connection ends */
    v2__shrink(&x->v->json);
    v2__finish(x);
}

void v2__reply_text(struct v2_exchange *x, int status, const char *line)
{
    rpc_http_add(&x->head, "X-Content-Type-Options", bytes_str("nosniff"));
    v2__reply(x, status, "text/plain; charset=utf-8", bytes_str(line));
}

void v2__reply_json(struct v2_exchange *x, int status, const struct json_writer *w)
{
    if (w->rc < 0) {
        v2__reply(x, 500, NULL, bytes_str(err_text(w->rc)));
    } else {
        v2__reply(x, status, JSON_TYPE, buf_bytes(w->out));
    }
}

void v2__reply_keys(struct v2_exchange *x, int status, int64_t index, const struct json_writer *w)
{
    if (w->rc < 0) {
        v2__reply_failure(x, w->rc);
        return;
    }
    v2__count(x->v->opts.shared, x->action, true);
    v2__add_key_headers(x, index);
    v2__reply(x, status, NULL, buf_bytes(w->out));
}

/* --- errors ----------------------------------------------------------------------------------- */

/* A `status` of 0 stands for the usual one of the error. */
static void reply_error(struct v2_exchange *x, int status, struct v2_error error, int64_t index)
{
    const struct error_text *e = ERRORS;
    for (; e->code != error.code; e++)
        ASSERT(e + 1 < ERRORS + sizeof ERRORS / sizeof *ERRORS);
    struct json_writer w = v2__json(x->v);
    json_begin_object(&w, NULL);
    json_put_int(&w, "errorCode", error.code);
    json_put_str(&w, "message", e->message);
    if (error.cause.len > 0) json_put_text(&w, "cause", error.cause);
    json_put_int(&w, "index", index);
    json_end_object(&w);
    json_end_line(&w);
    add_number(x, "X-Etcd-Index", (uint64_t)index, 10);
    v2__reply_json(x, status != 0 ? status : e->status, &w);
}

void v2__reply_error(struct v2_exchange *x, struct v2_error error, int64_t index)
{
    v2__count(x->v->opts.shared, x->action, false);
    reply_error(x, 0, error, index);
}

void v2__reply_message(struct v2_exchange *x, int status, const char *message)
{
    struct json_writer w = v2__json(x->v);
    json_begin_object(&w, NULL);
    json_put_str(&w, "message", message);
    json_end_object(&w);
    v2__reply_json(x, status, &w);
}

static bool is_denial(int rc)
{
    return rc == E_AUTH_FAILED || rc == E_NO_PASSWORD_USER || rc == E_USER_EMPTY ||
           rc == E_USER_NOT_FOUND || rc == E_PERMISSION_DENIED;
}

void v2__reply_failure(struct v2_exchange *x, int rc)
{
    static const char DENIED[] = "Insufficient credentials";
    bool denied = is_denial(rc);
    if (denied && x->call.error.len == 0) v2__report_denial(x, rc); /* a call reports its own */
    if (rc == E_STEPPED_ASIDE && rpc_sends_away(x->v->opts.rpc)) {
        http1_abort(x->conn);
        v2__finish(x);
    } else if (!x->for_keys && rc == E_STEPPED_ASIDE) {
        v2__reply_message(x, 503, err_text(rc));
    } else if (!x->for_keys) {
        v2__reply_message(x, denied ? 401 : 500, denied ? DENIED : "Internal Server Error");
    } else if (denied) {
        reply_error(x, 0, (struct v2_error){V2_UNAUTHORIZED, bytes_str(DENIED)}, 0);
    } else {
        /* Clients repeat a request after a status of 500, which cannot help one that is too big. */
        struct bytes cause = x->call.error.len > 0 ? x->call.error : bytes_str(err_text(rc));
        reply_error(x, rc == E_REQUEST_TOO_LARGE ? 413 : 0, (struct v2_error){V2_INTERNAL, cause},
                    0);
    }
}
