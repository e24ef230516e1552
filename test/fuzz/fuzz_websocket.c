/* A client's WebSocket frames, whole and byte by byte: both must give the same payload and state.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "gateway/websocket.h"
#include "test_heap.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct test_heap heap;
    struct websocket_reader readers[2] = {{.closed = false}, {.closed = false}};
    struct buf payloads[2];
    test_heap_init(&heap);
    buf_init(&payloads[0], &heap.alloc, size);
    buf_init(&payloads[1], &heap.alloc, size);
    int whole = websocket_read(&readers[0], bytes_of(data, size), &payloads[0]);
    int rc = 0;
    for (size_t i = 0; i < size && rc == 0; i++)
        rc = websocket_read(&readers[1], bytes_of(data + i, 1), &payloads[1]);
    ASSERT(rc == whole);
    ASSERT(bytes_eq(buf_bytes(&payloads[0]), buf_bytes(&payloads[1])));
    ASSERT(readers[0].closed == readers[1].closed);
    ASSERT(readers[0].ping_len <= WEBSOCKET_CONTROL_BYTES_MAX);
    ASSERT(bytes_eq(bytes_of(readers[0].ping, readers[0].ping_len),
                    bytes_of(readers[1].ping, readers[1].ping_len)));
#ifdef PLANT_OVERFLOW
    uint8_t room[8];
    memcpy(room, readers[0].ping, readers[0].ping_len);
    ASSERT(readers[0].ping_len == 0 || room[0] == readers[0].ping[0]);
#endif
    buf_deinit(&payloads[0]);
    buf_deinit(&payloads[1]);
    return 0;
}
