/* The path and form parser of the v2 API. The input is METHOD PATH ? QUERY \n BODY, where METHOD is
 * one byte. An accepted path must be clean and within the limits, and its key must lead back to it.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "test_heap.h"
#include "v2/request.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes take_until(struct bytes *rest, uint8_t end)
{
    size_t len = 0;
    while (len < rest->len && rest->data[len] != end)
        len++;
    const struct bytes part = bytes_of(rest->data, len);
    len += len < rest->len;
    *rest = bytes_of(rest->data + len, rest->len - len);
    return part;
}

static void check_path(struct bytes path)
{
    struct v2_key key;
    struct v2_key back;
    ASSERT(path.len <= V2_PATH_BYTES_MAX);
    ASSERT(v2_path_depth(path) <= V2_DEPTH_MAX);
    if (path.len == 0) return;
    ASSERT(bytes_eq(v2_node_key_path(&back, v2_key(&key, V2_KEY_NODE, path)), path));
    for (struct bytes rest = path; rest.len > 0;) {
        const struct bytes name = take_until(&rest, '/');
        ASSERT(!bytes_eq(name, bytes_str(".")));
        ASSERT(!bytes_eq(name, bytes_str("..")));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    struct test_heap heap;
    struct arena arena;
    struct v2_request q;
    struct v2_input in = {.method = (enum v2_method)(data[0] % (V2_METHOD_DELETE + 1)),
                          .content_type = bytes_str("application/x-www-form-urlencoded"),
                          .body = bytes_of(data + 1, size - 1)};
    in.query = take_until(&in.body, '\n');
    in.path = take_until(&in.query, '?');
    test_heap_init(&heap);
    arena_init(&arena, &heap.alloc, SIZE_MAX / 2);
    const struct v2_error error = v2_request_parse(&in, &arena, &q);
    if (error.code == V2_OK) {
        check_path(q.path);
        ASSERT(q.value.len <= size);
        ASSERT(!q.refresh || (q.has_ttl && q.value.len == 0));
#ifdef PLANT_OVERFLOW
        uint8_t room[8];
        memcpy(room, q.path.data, q.path.len);
        ASSERT(q.path.len == 0 || room[0] == '/');
#endif
    } else {
        ASSERT(error.cause.len > 0);
    }
    arena_deinit(&arena);
    return 0;
}
