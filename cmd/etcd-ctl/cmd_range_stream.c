/* get --stream: the answer in chunks, joined before it is printed. */

#include "base/err.h"
#include "ctl.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "pb/wire.h"

enum { FIELD_RESPONSE = 1 /* of RangeStreamResponse */ };

/* Appends the chunks. Together they are one message: the pairs add up, and of all else the last
 * word counts. */
static int read_all(struct ctl *ctl, const struct client_request *req, struct buf *joined,
                    struct client_status *st)
{
    struct client_stream *s = NULL;
    struct buf chunk;
    buf_init(&chunk, ctl->arena.alloc, SIZE_MAX / 2);
    int rc = client_stream_open(ctl->client, req, true, &s, st);
    while (rc == 0 && (rc = client_stream_next(s, 0, &chunk, st)) > 0)
        rc = buf_put_bytes(joined, buf_bytes(&chunk));
    client_stream_close(s);
    buf_deinit(&chunk);
    return rc;
}

Etcdserverpb__RangeResponse *
ctl_range_stream(struct ctl *ctl, const Etcdserverpb__RangeRequest *request, struct errmsg *em)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    struct alloc alloc = arena_alloc(&ctl->arena);
    struct client_status st = {GRPC_OK, ""};
    struct client_retry retry = {.repeat = CLIENT_REPEAT_REFUSED};
    ProtobufCMessage *m = NULL;
    struct buf body;
    struct buf joined;
    buf_init(&body, &alloc, SIZE_MAX / 2);
    buf_init(&joined, &alloc, SIZE_MAX / 2);
    int rc = pb_pack(&request->base, &body);
    if (ctl->globals.command_timeout_ns <= 0) rc = client_status_set(&st, E_DEADLINE_EXCEEDED);
    const struct client_request req = {.path = "/etcdserverpb.KV/RangeStream",
                                       .body = buf_bytes(&body),
                                       .timeout_ns = (uint64_t)ctl->globals.command_timeout_ns};
    while (rc == 0 && (rc = read_all(ctl, &req, &joined, &st)) < 0 && joined.len == 0)
        rc = client_retry(ctl->client, &retry, rc, &st);
    /* An empty response, in case there was no chunk. */
    if (rc == 0) rc = pb_put_bytes(&joined, FIELD_RESPONSE, BYTES_EMPTY);
    if (rc == 0)
        rc = pb_unpack_opts(&etcdserverpb__range_stream_response__descriptor, buf_bytes(&joined),
                            &opts, &ctl->arena, &m, NULL);
    if (rc < 0) (void)ctl_fail(ctl, rc, &st, em);
    return rc < 0 ? NULL : ((Etcdserverpb__RangeStreamResponse *)m)->range_response;
}
