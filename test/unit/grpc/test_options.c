/* The limits of newer versions of nghttp2 are lifted. This program defines their setters, so it
 * stands for such a library whichever one is installed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "grpc/grpc_options_int.h"

static size_t queue_limit;

void grpc__limit_queue(nghttp2_option *o, size_t frames)
{
    queue_limit = frames;
}

static void any_number_of_frames_may_wait(void **state)
{
    nghttp2_option *o = NULL;
    assert_int_equal(nghttp2_option_new(&o), 0);
    grpc__set_common_options(o);
    nghttp2_option_del(o);
    assert_true(queue_limit == SIZE_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(any_number_of_frames_may_wait)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
