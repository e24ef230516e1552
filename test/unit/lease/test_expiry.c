/* The leader's part: promotion, expiry, renewal, checkpoints; and what a million leases weigh. */
#include "fixture.h"
#include "form.h"

enum { SCAN = LEASE_EXPIRED_PER_SCAN_MAX };

static size_t expired(struct world *w, lease_id *out)
{
    return lease_expired(w->t, w->now_ns, out, SCAN);
}

static void test_only_a_primary_keeps_time(void **state)
{
    struct world w;
    world_open(&w, 0);
    grant(&w, 1, 5);
    int64_t v;
    lease_id out[SCAN];
    w.now_ns += 100 * S;
    assert_int_equal(expired(&w, out), 0);
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &v), E_NOT_PRIMARY);
    assert_int_equal(lease_time_to_live(w.t, 1, w.now_ns, &v), E_NOT_PRIMARY);
    assert_int_equal(lease_next_expiry(w.t), LEASE_FOREVER);
    promote(&w, S);
    assert_int_equal(lease_next_expiry(w.t), w.now_ns + 6 * S);
    lease_demote(w.t);
    struct lease_info info;
    assert_true(lease_find(w.t, 1, &info));
    assert_int_equal(info.expiry_ns, LEASE_FOREVER);
    world_close(&w);
}

static void test_promotion_extends_by_what_remains(void **state)
{
    struct world w;
    world_open(&w, 0);
    grant(&w, 1, 50);
    grant(&w, 2, 50);
    assert_true(lease_checkpoint(w.t, 2, 7, w.now_ns));
    assert_false(lease_checkpoint(w.t, 3, 7, w.now_ns));
    promote(&w, 2 * S);
    struct lease_info info;
    assert_true(lease_find(w.t, 1, &info));
    assert_int_equal(info.expiry_ns, w.now_ns + 52 * S);
    assert_true(lease_find(w.t, 2, &info));
    assert_int_equal(info.expiry_ns, w.now_ns + 9 * S);
    grant(&w, 3, 4);
    assert_int_equal(lease_next_expiry(w.t), w.now_ns + 4 * S);
    world_close(&w);
}

static void test_expired_ones_come_soonest_first_and_again(void **state)
{
    struct world w;
    world_open(&w, 0);
    promote(&w, 0);
    grant(&w, 1, 9);
    grant(&w, 2, 5);
    grant(&w, 3, 7);
    lease_id out[SCAN];
    w.now_ns += 5 * S - 1;
    assert_int_equal(expired(&w, out), 0);
    w.now_ns += 2 * S + 1;
    assert_int_equal(expired(&w, out), 2);
    assert_int_equal(out[0], 2);
    assert_int_equal(out[1], 3);
    assert_int_equal(expired(&w, out), 0);
    w.now_ns += 3 * S; /* the retry */
    assert_int_equal(expired(&w, out), 3);
    assert_int_equal(out[0], 1);
    lease_remove(w.t, 1);
    lease_remove(w.t, 2);
    w.now_ns += 3 * S;
    assert_int_equal(expired(&w, out), 1);
    assert_int_equal(out[0], 3);
    world_close(&w);
}

static void test_renewal(void **state)
{
    struct world w;
    world_open(&w, 0);
    promote(&w, 0);
    grant(&w, 1, 5);
    int64_t ttl = 0;
    w.now_ns += 4 * S;
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl), 0);
    assert_int_equal(ttl, 5);
    assert_int_equal(lease_next_expiry(w.t), w.now_ns + 5 * S);
    w.now_ns += 6 * S;
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl), 0); /* overdue, but not handed out */
    w.now_ns += 5 * S;
    lease_id out[SCAN];
    lease_spare(w.t, 1, w.now_ns);
    assert_int_equal(expired(&w, out), 0);
    w.now_ns++;
    assert_int_equal(expired(&w, out), 1);
    lease_spare(w.t, 1, w.now_ns);
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl), E_AGAIN);
    assert_int_equal(lease_renew(w.t, 2, w.now_ns, &ttl), E_LEASE_NOT_FOUND);
    struct lease_stats s;
    lease_get_stats(w.t, &s);
    assert_int_equal(s.renewed_total, 2);
    world_close(&w);
}

static void test_time_to_live_rounds_towards_zero(void **state)
{
    struct world w;
    world_open(&w, 0);
    promote(&w, 0);
    grant(&w, 1, 5);
    const int64_t after[] = {0, 1, S, 5 * S - 1, 5 * S, 6 * S - 1, 6 * S, 8 * S};
    const int64_t left[] = {5, 4, 4, 0, 0, 0, -1, -3};
    for (size_t i = 0; i < sizeof after / sizeof *after; i++) {
        int64_t got = 99;
        assert_int_equal(lease_time_to_live(w.t, 1, w.now_ns + after[i], &got), 0);
        assert_int_equal(got, left[i]);
    }
    int64_t got;
    assert_int_equal(lease_time_to_live(w.t, 9, w.now_ns, &got), E_LEASE_NOT_FOUND);
    world_close(&w);
}

static void test_the_longest_ttl_does_not_overflow(void **state)
{
    struct world w;
    world_open(&w, 0);
    grant(&w, 1, LEASE_TTL_S_MAX);
    promote(&w, 1000 * S);
    struct lease_info info;
    assert_true(lease_find(w.t, 1, &info));
    assert_true(info.expiry_ns > w.now_ns);
    assert_true(info.expiry_ns < LEASE_FOREVER);
    promote(&w, INT64_MAX / 2);
    assert_int_equal(lease_next_expiry(w.t), LEASE_FOREVER - 1);
    w.now_ns = INT64_MAX / 2;
    promote(&w, 0);
    assert_int_equal(lease_next_expiry(w.t), LEASE_FOREVER - 1);
    world_close(&w);
}

static void test_checkpoints(void **state)
{
    struct world w;
    world_open(&w, 300 * S);
    grant(&w, 1, 1000);
    grant(&w, 2, 300); /* not above the interval: none */
    promote(&w, 0);
    struct lease_checkpoint c[4];
    int64_t ttl;
    w.now_ns += 300 * S - 1;
    assert_int_equal(lease_checkpoints_due(w.t, w.now_ns, c, 4), 0);
    w.now_ns += 1;
    assert_int_equal(lease_checkpoints_due(w.t, w.now_ns, c, 4), 1);
    assert_int_equal(c[0].id, 1);
    assert_int_equal(c[0].remaining_s, 700);
    assert_int_equal(lease_checkpoints_due(w.t, w.now_ns, c, 4), 0);
    assert_true(lease_checkpoint(w.t, 1, 700, w.now_ns));
    /* A renewal must first have the checkpoint taken back on all members. */
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl), E_BUSY);
    assert_true(lease_checkpoint(w.t, 1, 0, w.now_ns));
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl), 0);
    /* Renewed at this moment: nothing remains to be said, but the next one comes. */
    w.now_ns += 300 * S;
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl), 0);
    assert_int_equal(lease_checkpoints_due(w.t, w.now_ns, c, 4), 0);
    w.now_ns += 300 * S;
    assert_int_equal(lease_checkpoints_due(w.t, w.now_ns, c, 4), 1);
    world_close(&w);
}

static void test_without_checkpoints_renewal_takes_the_full_ttl(void **state)
{
    struct world w;
    world_open(&w, 0);
    grant(&w, 1, 1000);
    (void)lease_checkpoint(w.t, 1, 10, w.now_ns);
    promote(&w, 0);
    int64_t ttl;
    struct lease_checkpoint c[1];
    assert_int_equal(lease_next_expiry(w.t), w.now_ns + 10 * S);
    assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl), 0);
    assert_int_equal(lease_next_expiry(w.t), w.now_ns + 1000 * S);
    assert_int_equal(lease_checkpoints_due(w.t, w.now_ns + 500 * S, c, 1), 0);
    world_close(&w);
}

static void test_few_leases_are_not_spread(void **state)
{
    struct world w;
    world_open(&w, 0);
    for (lease_id id = 1; id < LEASE_SPREAD_COUNT_MIN; id++) {
        grant(&w, id, 10);
    }
    promote(&w, S);
    size_t cursor = 0;
    struct lease_info info;
    while (lease_next(w.t, &cursor, &info)) {
        assert_int_equal(info.expiry_ns, w.now_ns + 11 * S);
    }
    world_close(&w);
}

static void test_many_leases_are_spread(void **state)
{
    struct world w;
    world_open(&w, 0);
    enum { N = 7500 };
    for (lease_id id = 1; id <= N; id++) {
        grant(&w, id, 10);
    }
    promote(&w, S);
    static unsigned per_second[64];
    memset(per_second, 0, sizeof per_second);
    size_t cursor = 0;
    struct lease_info info;
    while (lease_next(w.t, &cursor, &info)) {
        int64_t second = (info.expiry_ns - w.now_ns - 11 * S) / S;
        assert_in_range(second, 0, 63);
        per_second[second]++;
    }
    /* Nobody earlier than without the spread, and at most the rate in every second. */
    unsigned sum = 0;
    for (size_t i = 0; i < 64; i++) {
        assert_true(per_second[i] <= 2 * LEASE_SPREAD_PER_SECOND);
        sum += per_second[i];
    }
    assert_int_equal(sum, N);
    assert_true(per_second[0] <= LEASE_SPREAD_PER_SECOND + 1);
    assert_true(per_second[9] > 0);
    /* And the heap is one: they come out in order. */
    lease_id out[SCAN];
    int64_t last = 0;
    w.now_ns += 100 * S;
    for (size_t n = 0; n < N; n += SCAN) {
        assert_int_equal(expired(&w, out), SCAN);
        for (size_t i = 0; i < SCAN; i++) {
            assert_true(lease_find(w.t, out[i], &info));
            assert_true(info.expiry_ns >= last);
            last = info.expiry_ns;
        }
    }
    assert_int_equal(expired(&w, out), 0);
    world_close(&w);
}

static void renew_all(struct world *w, lease_id count, int64_t expiry_ns)
{
    for (lease_id id = 1; id <= count; id++) {
        int64_t ttl_s;
        struct lease_info info;
        assert_int_equal(lease_renew(w->t, id, w->now_ns, &ttl_s), 0);
        assert_true(lease_find(w->t, id, &info));
        assert_int_equal(info.expiry_ns, expiry_ns);
    }
}

static void test_renewal_keeps_the_extension_but_not_the_spread(void **state)
{
    struct world w;
    world_open(&w, 0);
    enum { N = 7500 };
    for (lease_id id = 1; id <= N; id++) {
        grant(&w, id, 10);
    }
    promote(&w, 2 * S);
    w.now_ns += S;
    renew_all(&w, N / 2, w.now_ns + 11 * S);
    w.now_ns += 2 * S;
    renew_all(&w, N, w.now_ns + 10 * S);
    w.now_ns += 10 * S;
    lease_id out[SCAN];
    for (size_t n = 0; n < N; n += SCAN) {
        assert_int_equal(expired(&w, out), SCAN);
    }
    world_close(&w);
}

static void test_promotion_may_start_anew(void **state)
{
    struct world w;
    world_open(&w, 300 * S);
    for (lease_id id = 1; id <= 2000; id++) {
        grant(&w, id, 1000 + id % 7);
    }
    for (size_t steps = 1; steps < 12000; steps = steps * 2 + 1) {
        lease_promote(w.t, S, w.now_ns);
        (void)lease_promote_step(w.t, steps);
        if (steps % 4 == 3) lease_demote(w.t);
    }
    promote(&w, S);
    for (lease_id id = 1; id <= 2000; id++) {
        struct lease_info info;
        assert_true(lease_find(w.t, id, &info));
        assert_true(info.expiry_ns >= w.now_ns + (1001 + id % 7) * S);
        lease_remove(w.t, id);
    }
    assert_int_equal(lease_next_expiry(w.t), LEASE_FOREVER);
    world_close(&w);
}

/* ---- against a model of times ---------------------------------------------------------------- */

enum { IDS = 64 };

struct times {
    int64_t interval; /* of checkpoints */
    int64_t ttl[IDS], remaining[IDS], expiry[IDS], wake[IDS];
    int64_t checkpoint[IDS]; /* when it is due; 0: never */
    struct lease_stats stats;
};

static int64_t times_ttl(const struct times *m, size_t i)
{
    return m->remaining[i] > 0 ? m->remaining[i] : m->ttl[i];
}

static void times_schedule(const struct world *w, struct times *m, size_t i)
{
    if (m->interval > 0 && times_ttl(m, i) * S > m->interval)
        m->checkpoint[i] = w->now_ns + m->interval;
}

static void times_begin(const struct world *w, struct times *m, size_t i)
{
    m->expiry[i] = m->wake[i] = w->now_ns + times_ttl(m, i) * S;
    m->checkpoint[i] = 0;
    times_schedule(w, m, i);
}

static void times_scan(struct world *w, struct times *m)
{
    lease_id out[SCAN];
    size_t n = expired(w, out);
    bool got[IDS] = {false};
    for (size_t i = 0; i < n; i++) {
        got[out[i] - 1] = true;
    }
    for (size_t i = 0; i < IDS; i++) {
        bool due = m->ttl[i] != 0 && m->wake[i] <= w->now_ns;
        assert_int_equal(got[i], due);
        if (due) m->wake[i] = w->now_ns + 3 * S;
    }
}

static void times_checkpoints(struct world *w, struct times *m)
{
    struct lease_checkpoint out[IDS];
    int64_t got[IDS] = {0};
    for (size_t n = lease_checkpoints_due(w->t, w->now_ns, out, IDS); n-- > 0;) {
        assert_true(out[n].remaining_s > 0);
        got[out[n].id - 1] = out[n].remaining_s;
    }
    for (size_t i = 0; i < IDS; i++) {
        const bool due = m->ttl[i] != 0 && m->checkpoint[i] != 0 && m->checkpoint[i] <= w->now_ns;
        const int64_t left = m->expiry[i] > w->now_ns ? (m->expiry[i] - w->now_ns - 1) / S + 1 : 0;
        assert_int_equal(got[i], due && left < m->ttl[i] ? left : 0);
        if (due) m->checkpoint[i] = left * S > m->interval ? w->now_ns + m->interval : 0;
    }
}

static void times_renew(struct world *w, struct times *m, size_t i)
{
    int64_t got;
    const int rc = m->ttl[i] == 0                           ? E_LEASE_NOT_FOUND
                   : m->expiry[i] != m->wake[i]             ? E_AGAIN
                   : m->interval > 0 && m->remaining[i] > 0 ? E_BUSY
                                                            : 0;
    assert_int_equal(lease_renew(w->t, (lease_id)i + 1, w->now_ns, &got), rc);
    if (rc == 0) m->expiry[i] = m->wake[i] = w->now_ns + m->ttl[i] * S;
    m->stats.renewed_total += rc == 0;
}

static void times_promote(struct world *w, struct times *m)
{
    lease_demote(w->t);
    assert_int_equal(lease_checkpoints_due(w->t, INT64_MAX, &(struct lease_checkpoint){0}, 1), 0);
    promote(w, 0);
    for (size_t i = 0; i < IDS; i++)
        times_begin(w, m, i);
}

static void times_change(struct world *w, struct times *m, size_t i, struct prng *p)
{
    const lease_id id = (lease_id)i + 1;
    const uint64_t step = prng_below(p, 3);
    if (m->ttl[i] == 0) {
        m->ttl[i] = 2 + (int64_t)prng_below(p, 20);
        m->remaining[i] = 0;
        m->stats.granted_total++;
        grant(w, id, m->ttl[i]);
        times_begin(w, m, i);
    } else if (step == 0) {
        lease_remove(w->t, id);
        m->ttl[i] = 0;
        m->stats.revoked_total++;
    } else if (step == 1) {
        m->remaining[i] = (int64_t)(prng_below(p, 2) * prng_below(p, (uint64_t)m->ttl[i]));
        assert_true(lease_checkpoint(w->t, id, m->remaining[i], w->now_ns));
        times_schedule(w, m, i);
    } else {
        lease_spare(w->t, id, w->now_ns);
        if (m->expiry[i] == m->wake[i] && m->expiry[i] <= w->now_ns)
            m->expiry[i] = m->wake[i] = w->now_ns + 1;
    }
}

/* Time passes in eighths of a second, so that deadlines are often met exactly. */
static void times_step(struct world *w, struct times *m, struct prng *p)
{
    const size_t i = (size_t)prng_below(p, IDS);
    const uint64_t step = prng_below(p, 200);
    struct lease_stats stats;
    int64_t next = LEASE_FOREVER;
    w->now_ns += (int64_t)prng_below(p, 2) * S / 8;
    if (step == 0) times_promote(w, m);
    if (step % 8 == 1) times_scan(w, m);
    if (step % 8 == 2) times_checkpoints(w, m);
    if (step % 8 == 3) times_renew(w, m, i);
    if (step % 8 > 3) times_change(w, m, i, p);
    for (size_t k = 0; k < IDS; k++) {
        if (m->ttl[k] != 0 && m->wake[k] < next) next = m->wake[k];
    }
    assert_int_equal(lease_next_expiry(w->t), next);
    lease_get_stats(w->t, &stats);
    assert_memory_equal(&stats, &m->stats, offsetof(struct lease_stats, lease_count));
}

static void test_random_times_match_a_model(void **state)
{
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct world w;
        struct times m = {.interval = seed % 2 == 0 ? 5 * S : 0};
        struct prng p;
        prng_init(&p, seed);
        world_open(&w, m.interval);
        promote(&w, 0);
        for (int i = 0; i < 3000; i++) {
            times_step(&w, &m, &p);
        }
        world_close(&w);
    }
}

/* ---- size ------------------------------------------------------------------------------------ */

static void test_a_million_leases_fit(void **state)
{
    struct world w;
    world_open(&w, 300 * S);
    /* An eighth fills tables that grow by doubling to the same degree. */
    const size_t count = form_pick(125000, 1000000);
    for (lease_id id = 1; id <= (lease_id)count; id++) {
        grant(&w, id * 0x9e3779b1, 600);
    }
    promote(&w, S);
    size_t each = w.heap.live_bytes / count;
    print_message("%zu leases: %zu MiB, %zu bytes each\n", count, w.heap.live_bytes >> 20, each);
    assert_true(each <= 120);
    world_close(&w);
}

/* As in upstream, one lease of the third crowd counts towards the second, which reaches it. */
static void test_each_crowd_of_leases_is_spread_by_itself(void **state)
{
    enum { CROWD = LEASE_SPREAD_PER_SECOND + 10 };
    static const int64_t TTLS[] = {10, 20, 21, 30};
    size_t undelayed[4] = {0};
    int64_t latest[4] = {0};
    size_t cursor = 0;
    size_t steps = 0;
    struct lease_info info;
    struct world w;
    world_open(&w, 0);
    for (lease_id i = 0; i < 4 * CROWD; i++)
        grant(&w, i + 1, TTLS[i % 4]);
    lease_promote(w.t, 0, w.now_ns);
    while (!lease_promote_step(w.t, CROWD))
        steps++;
    assert_int_equal(steps, 16); /* four passes over four crowds */
    while (lease_next(w.t, &cursor, &info)) {
        const size_t crowd = (size_t)(info.id - 1) % 4;
        const int64_t left_ns = info.expiry_ns - w.now_ns;
        undelayed[crowd] += left_ns == TTLS[crowd] * S;
        if (left_ns > latest[crowd]) latest[crowd] = left_ns;
    }
    for (size_t crowd = 0; crowd < 4; crowd++) {
        const int64_t spread_ns = (CROWD - (crowd == 2)) * S / LEASE_SPREAD_PER_SECOND;
        assert_int_equal(undelayed[crowd], LEASE_SPREAD_PER_SECOND);
        assert_int_equal(latest[crowd], TTLS[crowd] * S + spread_ns);
    }
    world_close(&w);
}

static void test_a_scan_hands_out_no_more_than_it_is_asked_for(void **state)
{
    struct world w;
    struct lease_checkpoint due[3];
    lease_id out[3];
    world_open(&w, 5 * S);
    promote(&w, 0);
    for (lease_id id = 1; id <= 3; id++)
        grant(&w, id, 20);
    for (size_t left = 2; left > 0; left--)
        assert_int_equal(lease_checkpoints_due(w.t, w.now_ns + 5 * S, due, 2), left);
    for (size_t left = 2; left > 0; left--)
        assert_int_equal(lease_expired(w.t, w.now_ns + 20 * S, out, 2), left);
    world_close(&w);
}

static void test_the_smallest_crowd_is_spread_until_it_is_renewed(void **state)
{
    struct world w;
    struct lease_info info;
    size_t delayed = 0;
    world_open(&w, 0);
    for (lease_id id = 1; id <= LEASE_SPREAD_COUNT_MIN; id++)
        grant(&w, id, 10);
    lease_promote(w.t, S, w.now_ns);
    for (size_t steps = 0; !lease_promote_step(w.t, 1); steps++)
        assert_in_range(steps, 0, 5 * LEASE_SPREAD_COUNT_MIN);
    for (size_t cursor = 0; lease_next(w.t, &cursor, &info);)
        delayed += info.expiry_ns > w.now_ns + 11 * S;
    assert_int_equal(delayed, LEASE_SPREAD_COUNT_MIN - LEASE_SPREAD_PER_SECOND);
    renew_all(&w, LEASE_SPREAD_COUNT_MIN, w.now_ns + 11 * S);
    world_close(&w);
}

static void test_only_a_table_with_checkpoints_keeps_room_for_them(void **state)
{
    size_t bytes[2];
    for (int on = 0; on < 2; on++) {
        struct world w;
        int64_t ttl_s;
        world_open(&w, on);
        promote(&w, 0);
        grant(&w, 1, 10);
        bytes[on] = w.heap.live_bytes;
        assert_true(lease_checkpoint(w.t, 1, 1, w.now_ns));
        assert_int_equal(lease_renew(w.t, 1, w.now_ns, &ttl_s), on == 1 ? E_BUSY : 0);
        world_close(&w);
    }
    assert_true(bytes[0] < bytes[1]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_a_primary_keeps_time),
        cmocka_unit_test(test_promotion_extends_by_what_remains),
        cmocka_unit_test(test_expired_ones_come_soonest_first_and_again),
        cmocka_unit_test(test_renewal),
        cmocka_unit_test(test_time_to_live_rounds_towards_zero),
        cmocka_unit_test(test_the_longest_ttl_does_not_overflow),
        cmocka_unit_test(test_checkpoints),
        cmocka_unit_test(test_without_checkpoints_renewal_takes_the_full_ttl),
        cmocka_unit_test(test_few_leases_are_not_spread),
        cmocka_unit_test(test_many_leases_are_spread),
        cmocka_unit_test(test_renewal_keeps_the_extension_but_not_the_spread),
        cmocka_unit_test(test_promotion_may_start_anew),
        cmocka_unit_test(test_random_times_match_a_model),
        cmocka_unit_test(test_a_million_leases_fit),
        cmocka_unit_test(test_each_crowd_of_leases_is_spread_by_itself),
        cmocka_unit_test(test_a_scan_hands_out_no_more_than_it_is_asked_for),
        cmocka_unit_test(test_the_smallest_crowd_is_spread_until_it_is_renewed),
        cmocka_unit_test(test_only_a_table_with_checkpoints_keeps_room_for_them),
    };
    return cmocka_run_group_tests_name("lease: expiry", tests, NULL, NULL);
}
