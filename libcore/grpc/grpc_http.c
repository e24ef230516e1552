/* The beginning of a plain HTTP/2 request, and its response. */
#include "grpc/grpc_http.h"

#include <stdio.h>

#include "base/assert.h"
#include "grpc/grpc_conn_int.h"

void grpc_conn_serve_http(struct grpc_conn *c, const struct grpc_http_handler *handler)
{
    c->http = handler;
}

void grpc__http_begin(struct grpc_call *call, bool end_stream)
{
    const struct grpc_http_handler *h = call->conn->http;
    const struct grpc__request *r = &call->conn->req;
    const struct grpc_http_head head = {
        .method = r->method,
        .path = r->path,
        .authority = r->authority_count > 0 ? r->authority : r->host,
        .content_type = r->content_type,
        .user_agent = r->user_agent,
        .fields = r->heads.fields,
        .field_count = r->heads.count,
        .has_body = !end_stream,
    };
    call->http = true;
    call->kind = GRPC_BIDI;
    grpc__call_given(call);
    h->on_request(h->events.arg, call, &head);
    if (call->stage != CALL_OPEN) return;
    call->begun = true;
    if (end_stream) grpc__call_half_close(call);
}

/* A field that nghttp2 copies, with its name in lower case. */
static nghttp2_nv copied(struct bytes name, struct bytes value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name.data, (uint8_t *)(uintptr_t)value.data, name.len,
                        value.len, NGHTTP2_NV_FLAG_NONE};
}

int grpc_http_respond(struct grpc_call *call, int status, const struct grpc_field *fields,
                      size_t count)
{
    const nghttp2_data_provider body = {.source = {.ptr = call}, .read_callback = grpc__call_read};
    nghttp2_nv nv[1 + GRPC_HTTP_FIELDS_MAX];
    char digits[16];
    ASSERT(call->stage == CALL_OPEN);
    ASSERT(!call->headers_sent);
    if (count > GRPC_HTTP_FIELDS_MAX) return E_TOOBIG;
    (void)snprintf(digits, sizeof digits, "%d", status);
    nv[0] = copied(bytes_str(":status"), bytes_str(digits));
    for (size_t i = 0; i < count; i++)
        nv[1 + i] = copied(fields[i].name, fields[i].value);
    if (nghttp2_submit_response(call->conn->session, call->stream_id, nv, 1 + count, &body) != 0)
        return E_NOMEM;
    call->headers_sent = true;
    return 0;
}

int grpc_http_write(struct grpc_call *call, struct bytes piece)
{
    ASSERT(call->stage == CALL_OPEN);
    ASSERT(call->headers_sent);
    size_t before = call->out.bytes;
    int rc = grpc__queue_put(&call->out, call->conn->opts.pool, piece);
    grpc__call_count_queued(call, before);
    if (rc == 0) grpc_call_resume(call);
    return rc;
}

void grpc_http_end(struct grpc_call *call)
{
    ASSERT(call->headers_sent);
    grpc_call_finish(call, GRPC_OK, BYTES_EMPTY);
}
