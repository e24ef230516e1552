/* A collector asks for a pause in the trailer grpc-status-details-bin, which holds in base64:
 *
 *   google.rpc.Status { 3: Any { 1: type URL, 2: RetryInfo { 1: Duration { 1: s, 2: ns } } } ... }
 */
#include "base/text.h"
#include "os/heap.h"
#include "otlp/retry_int.h"
#include "pb/wire.h"

enum { DETAILS_BYTES_MAX = 64 * 1024, FIELD_DETAILS = 3 };

static struct otlp_retry find_retry_info(struct bytes status)
{
    struct pb_reader r = pb_reader_of(status);
    struct pb_field any;
    while (pb_next(&r, &any) > 0) {
        const struct bytes type = pb_first(any.data, 1).data;
        if (any.number != FIELD_DETAILS) continue;
        if (!bytes_eq(type, bytes_str("type.googleapis.com/google.rpc.RetryInfo"))) continue;
        const struct bytes delay = pb_first(pb_first(any.data, 2).data, 1).data;
        const uint64_t s = (uint32_t)pb_first(delay, 1).value;
        const uint64_t ns = (uint32_t)pb_first(delay, 2).value;
        return (struct otlp_retry){true, s * 1000 + ns / 1000000};
    }
    return (struct otlp_retry){.allowed = false};
}

static struct bytes details_of(const struct grpc_status *status)
{
    for (size_t i = 0; i < status->trailer_count; i++) {
        const struct grpc_field *f = &status->trailers[i];
        if (bytes_eq(f->name, bytes_str("grpc-status-details-bin"))) return f->value;
    }
    return BYTES_EMPTY;
}

/* Returns what the RetryInfo says, and "not allowed" if there is none that can be read. */
static struct otlp_retry read_retry_info(struct bytes base64)
{
    struct otlp_retry info = {.allowed = false};
    struct buf padded;
    struct buf status;
    buf_init(&padded, &os_heap, DETAILS_BYTES_MAX);
    buf_init(&status, &os_heap, DETAILS_BYTES_MAX);
    int rc = buf_put_bytes(&padded, base64);
    while (rc == 0 && padded.len % 4 != 0) /* gRPC allows both forms */
        rc = buf_put_u8(&padded, '=');
    if (rc == 0) rc = text_get_base64(&status, buf_bytes(&padded));
    if (rc == 0) info = find_retry_info(buf_bytes(&status));
    buf_deinit(&padded);
    buf_deinit(&status);
    return info;
}

struct otlp_retry otlp__retry_of(const struct grpc_status *status)
{
    const enum grpc_code code = status->code;
    const struct otlp_retry info = read_retry_info(details_of(status));
    if (code == GRPC_RESOURCE_EXHAUSTED) return info;
    /* The exporter's own timeout or stop ends the batch. */
    const bool ended_there = code == GRPC_CANCELED || code == GRPC_DEADLINE_EXCEEDED;
    const bool allowed = (ended_there && status->from_server) || code == GRPC_ABORTED ||
                         code == GRPC_OUT_OF_RANGE || code == GRPC_UNAVAILABLE ||
                         code == GRPC_DATA_LOSS;
    return (struct otlp_retry){allowed, info.delay_ms};
}
