/* The traceparent header, sampling, and the queue's bound.
 * test/e2e/member/tracing checks the encoding. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "os/clock.h"
#include "test_heap.h"
#include "trace/trace.h"

#define TRACE "4bf92f3577b34da6a3ce929d0e0e4736"
#define SPAN  "00f067aa0ba902b7"

static struct tracer *new_tracer(struct test_heap *heap, uint32_t rate)
{
    const struct tracer_opts opts = {rate, {1, 2}, &os_clock, &heap->alloc};
    struct tracer *t = NULL;
    return tracer_new(&opts, &t) == 0 ? t : NULL;
}

static void record_span(struct tracer *t)
{
    static const uint8_t VALUE[TRACE_VALUE_BYTES_MAX];
    const struct trace_span_opts opts = {"name", TRACE_SERVER, trace_context_new(t, NULL), NULL};
    struct trace_span span;
    trace_span_begin(&span, t, &opts);
    trace_span_text(&span, "key", bytes_of(VALUE, sizeof VALUE));
    trace_span_event(&span, "event");
    trace_span_end(&span);
}

static size_t take(struct test_heap *heap, struct tracer *t)
{
    struct buf spans;
    bool closed = false;
    buf_init(&spans, &heap->alloc, TRACE_QUEUE_BYTES_MAX);
    size_t count = tracer_take(t, 0, &spans, &closed);
    buf_deinit(&spans);
    return count;
}

static void valid_parents_are_read(void **state)
{
    static const char *const ROWS[][2] = {
        {"00-" TRACE "-" SPAN "-01", "00-" TRACE "-" SPAN "-01"},
        {"00-" TRACE "-" SPAN "-02", "00-" TRACE "-" SPAN "-00"},
        {"cc-" TRACE "-" SPAN "-03-more", "00-" TRACE "-" SPAN "-01"}};
    struct trace_context c;
    char text[TRACE_PARENT_BYTES];
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        assert_true(trace_context_parse(bytes_str(ROWS[i][0]), &c));
        assert_true(bytes_eq(trace_context_format(&c, text), bytes_str(ROWS[i][1])));
    }
}

static void invalid_parents_are_not(void **state)
{
    static const char *const ROWS[] = {"",
                                       "00-" TRACE "-" SPAN "-1",
                                       "00-" TRACE "-" SPAN "-01-more",
                                       "cc-" TRACE "-" SPAN "-01more",
                                       "ff-" TRACE "-" SPAN "-01",
                                       "00_" TRACE "-" SPAN "-01",
                                       "00-" TRACE "-" SPAN "_01",
                                       "00-" TRACE "-00F067AA0BA902B7-01",
                                       "00-" TRACE "-0000000000000000-01",
                                       "00-00000000000000000000000000000000-" SPAN "-01"};
    struct trace_context c;
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++)
        assert_false(trace_context_parse(bytes_str(ROWS[i]), &c));
}

static void the_rate_is_per_million(void **state)
{
    struct test_heap heap;
    test_heap_init(&heap);
    struct tracer *t = new_tracer(&heap, 10000);
    size_t sampled = 0;
    for (int i = 0; i < 100000; i++)
        sampled += trace_context_new(t, NULL).sampled;
    assert_in_range(sampled, 900, 1100);
    tracer_free(t);
}

static void a_full_queue_drops_and_counts(void **state)
{
    enum { SPANS = TRACE_QUEUE_BYTES_MAX / TRACE_VALUE_BYTES_MAX };
    struct test_heap heap;
    test_heap_init(&heap);
    struct tracer *t = new_tracer(&heap, TRACE_RATE_MAX);
    for (int i = 0; i < SPANS; i++)
        record_span(t);
    uint64_t dropped = tracer_counts(t).dropped;
    assert_in_range(dropped, 1, SPANS / 5);
    assert_int_equal(take(&heap, t), SPANS - dropped);
    record_span(t);
    assert_int_equal(take(&heap, t), 1);
    tracer_free(t);
    test_heap_check_empty(&heap);
}

static void queue_or_count(struct test_heap *heap, void *arg)
{
    struct tracer *t = new_tracer(heap, TRACE_RATE_MAX);
    if (t == NULL) return;
    record_span(t);
    assert_int_equal(take(heap, t) + tracer_counts(t).dropped, 1);
    tracer_free(t);
}

static void a_span_without_memory_is_counted(void **state)
{
    assert_true(test_heap_every_failure(queue_or_count, NULL) > 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(valid_parents_are_read),
        cmocka_unit_test(invalid_parents_are_not),
        cmocka_unit_test(the_rate_is_per_million),
        cmocka_unit_test(a_full_queue_drops_and_counts),
        cmocka_unit_test(a_span_without_memory_is_counted),
    };
    return cmocka_run_group_tests_name("trace", tests, NULL, NULL);
}
