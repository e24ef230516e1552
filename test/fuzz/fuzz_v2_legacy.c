/* The v2 store of an old data directory. The input is the JSON of a .snap file, a NUL, and then
 * requests of the WAL, each after a byte with its length. The last byte of the input also makes one
 * allocation fail. Nothing may leak. Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "base/err.h"
#include "test_heap.h"
#include "v2/legacy.h"
#include "v2/legacy_store.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int replay(struct v2_store *store, struct bytes entry)
{
    struct v2_store_request request;
    if (v2__store_decode(v2_legacy_request(entry), &request) < 0) return 0;
#ifdef PLANT_OVERFLOW
    uint8_t room[8]; /* the bug: a path is taken to be short */
    if (request.path.len > 0) memcpy(room, request.path.data, request.path.len);
    ASSERT(request.path.len == 0 || room[0] == request.path.data[0]);
#endif
    return v2__store_apply(store, &request);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    struct test_heap heap;
    test_heap_init(&heap);
    heap.fail_at = data[size - 1];
    struct v2_store *store = v2__store_new(&heap.alloc);
    size_t at = strnlen((const char *)data, size);
    int rc = store == NULL ? E_NOMEM : at == 0 ? 0 : v2__store_load(store, bytes_of(data, at));
    for (at++; rc == 0 && at < size && data[at] < size - at; at += 1 + (size_t)data[at])
        rc = replay(store, bytes_of(data + at + 1, data[at]));
    v2__store_free(store);
    ASSERT(heap.live_blocks == 0);
    return 0;
}
