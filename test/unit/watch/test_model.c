/* The model over random runs, with as many events as WATCH_EVENTS or else the form says. */
#include "model.h"

#include "form.h"

static size_t events_wanted(void)
{
    const char *text = getenv("WATCH_EVENTS");
    return text == NULL ? form_pick(22000, 110000) : (size_t)strtoull(text, NULL, 10);
}

static void test_random_runs(void **state)
{
    enum { SEEDS = 11 };
    static struct model m;
    (void)state;
    size_t sent = 0;
    size_t overtaken = 0;
    size_t progress = 0;
    size_t blocked = 0;
    size_t prevs = 0;
    size_t waits = 0;
    size_t cold_tests = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        model_init(&m, seed);
        model_run(&m, events_wanted() / SEEDS);
        if (m.fault[0] != '\0') print_error("seed %d: %s\n", (int)seed, m.fault);
        assert_string_equal(m.fault, "");
        sent += m.sent;
        overtaken += m.overtaken;
        progress += m.progress;
        blocked += m.blocked;
        prevs += m.prevs;
        waits += m.waits;
        cold_tests += m.cold_tests;
        model_deinit(&m);
    }
    print_message(
        "sent %zu, overtaken %zu, progress %zu, woken %zu, previous values %zu, waits %zu\n", sent,
        overtaken, progress, blocked, prevs, waits);
    const size_t often = form_pick(20, 100); /* in proportion to the events */
    assert_true(sent > events_wanted() && overtaken > often && progress > often &&
                blocked > often && prevs > 1000 && waits > often && cold_tests > often);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_random_runs)};
    return cmocka_run_group_tests_name("watch model", tests, NULL, NULL);
}
