/* The model over random runs, with as many events as WATCH_EVENTS or else the form says. */
#include "model.h"

#include "audit.h"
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

/* One of the next allocations fails, or a read of the store. */
static void step_into_a_failure(struct model *m)
{
    if (pick(m, 4) != 0) {
        m->heap.fail_at = m->heap.allocation_count + 1 + pick(m, 4);
        m->heap.fail_on = pick(m, 4) == 0;
    } else if (pick(m, 2) == 0) {
        m->k.backend.fail_in = 1 + pick(m, 4);
    } else {
        m->k.backend.fail_begin = E_BUSY;
    }
    step(m);
    m->heap.fail_at = m->k.backend.fail_in = 0;
    m->k.backend.fail_begin = 0;
}

static void act_roughly(struct model *m)
{
    struct watch_shard *s = m->shards[pick(m, SHARDS)];
    const uint64_t what = pick(m, 100);
    if (what < 15) {
        step_into_a_failure(m);
    } else if (what < 25) {
        come_or_go(m);
    } else if (what < 27) {
        watch_shard_hold(s, pick(m, 4) == 0);
    } else if (what < 28) {
        watch_shard_admit(s);
    } else if (what < 29) {
        watch_shard_trim(s);
    } else if (what < 30) {
        store(m);
    } else {
        act(m);
    }
}

static void failures_and_tight_budgets_lose_nothing_and_keep_the_accounts(void **state)
{
    static struct model m;
    for (uint64_t seed = 1; seed <= form_pick(12, 200); seed++) {
        model_init(&m, seed);
        for (size_t i = 0; i < SHARDS; i++) {
            m.shards[i]->opts.gathers = seed % 3 == 0;
            m.shards[i]->opts.sleeping_bytes_max = (size_t)1024 << (seed % 6 * 2);
        }
        while (m.count < 500 && m.fault[0] == '\0') {
            act_roughly(&m);
            audit(&m);
        }
        for (size_t i = 0; i < SHARDS; i++) {
            watch_shard_hold(m.shards[i], false);
            watch_shard_admit(m.shards[i]);
        }
        model_run(&m, 0);
        if (m.fault[0] != '\0') fail_msg("seed %d: %s", (int)seed, m.fault);
        model_deinit(&m);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_random_runs),
        cmocka_unit_test(failures_and_tight_budgets_lose_nothing_and_keep_the_accounts)};
    return cmocka_run_group_tests_name("watch model", tests, NULL, NULL);
}
