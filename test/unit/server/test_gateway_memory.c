/* The n-th allocation of a JSON request fails, for every n. */
#include "gateway/gateway.h"
#include "v2_world.h"

enum { HTTP_OK = 200, HTTP_SERVER_ERROR = 500 };

/* Returns the status of a put, or 0 if its connection has ended without one. */
static int put_with_failure(struct world *w, size_t n)
{
    struct gateway *g = NULL;
    const struct gateway_opts opts = {w->rpc, w->loop, &w->heap.alloc, NULL, 1 << 20};
    const struct http1_opts http = http1_opts_default();
    assert_int_equal(gateway_new(&opts, &g), 0);
    struct client c = {.w = w, .conn = http1_conn_new(&os_heap, &http, gateway_http(g), 1)};
    buf_init(&c.body, &os_heap, TEXT_BYTES_MAX);
    w->heap.fail_at = w->heap.allocation_count + n;
    client_send(&c, "POST /v3/kv/put", "{\"key\":\"aw==\"}");
    (void)client_read(&c);
    w->heap.fail_at = 0;
    client_close(&c);
    gateway_free(g);
    return c.status;
}

static void a_write_that_was_applied_does_not_fail_as_if_refused(void **state)
{
    size_t reported = 0;
    bool failed = true;
    for (size_t n = 1; failed; n++) {
        struct world w;
        world_init(&w);
        const int status = put_with_failure(&w, n);
        failed = w.heap.failure_count > 0;
        if (mvcc_key_count(w.f.member.mvcc) > 0 && status != HTTP_OK && status != 0) {
            assert_int_equal(status, HTTP_SERVER_ERROR);
            reported++;
        }
        world_deinit(&w);
    }
    assert_true(reported > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_write_that_was_applied_does_not_fail_as_if_refused),
    };
    return cmocka_run_group_tests_name("gateway_memory", tests, NULL, NULL);
}
