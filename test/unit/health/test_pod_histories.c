/* Every history of a release, up to a few restores: resizes, cancellations, new installations,
 * lost volumes, and a setup job that is prompt, late or absent. In each state, with any pods
 * silent, no pod may start on data that predates a restore.
 *
 * A release has 1, 3 or 5 pods, so pods 1 and 2 share a fate, as do 3 and 4. They are groups. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "health/pod.h"

enum { GROUPS = 3, NUMBERS = 2, RESTORES = 2, SLOTS = 1 << 18 };

struct volume {
    uint8_t has_data, number, promised;
    uint8_t age; /* how many restores preceded the data; no pod sees it */
};

struct world {
    struct volume volumes[GROUPS];
    uint8_t groups, wanted, restores;
    uint8_t has_mark, mark, current;
};

static struct {
    struct world seen[SLOTS];
    uint32_t queue[SLOTS];
    size_t count;
} search;

static size_t pods_of(size_t groups)
{
    return 2 * groups - 1;
}

static void reach(struct world w)
{
    uint32_t slot = 0;
    for (size_t i = 0; i < sizeof w; i++)
        slot = (slot ^ ((const uint8_t *)&w)[i]) * 16777619U + (slot >> 15);
    for (slot %= SLOTS; search.seen[slot].groups != 0; slot = (slot + 1) % SLOTS) {
        if (memcmp(&search.seen[slot], &w, sizeof w) == 0) return;
    }
    assert_true(search.count < SLOTS / 2);
    search.seen[slot] = w;
    search.queue[search.count++] = slot;
}

/* `up` and `running` have a bit for each group. */
static struct health_pod_facts facts_of(const struct world *w, size_t group, unsigned up,
                                        unsigned running)
{
    struct health_pod_facts f = {.count = pods_of(w->groups),
                                 .own = 2 * group,
                                 .wanted = w->wanted,
                                 .promised = w->volumes[group].promised,
                                 .mark = {w->has_mark, w->mark, w->current}};
    for (size_t pod = 0; pod < f.count; pod++) {
        const size_t g = (pod + 1) / 2;
        if ((up >> g & 1) == 0) continue;
        f.reports[pod] = (struct health_pod_report){.answered = true,
                                                    .has_data = w->volumes[g].has_data,
                                                    .runs = running >> g & 1,
                                                    .number = w->volumes[g].number};
    }
    return f;
}

/* An empty pod copies the data of a running one. Returns whether the group's members run. */
static bool start(struct world *w, size_t group, unsigned up, unsigned running)
{
    struct volume *v = &w->volumes[group];
    const struct health_pod_facts f = facts_of(w, group, up, running);
    const struct health_pod_step step = health_pod_decide(&f);
    if (step.action == HEALTH_POD_RESET) *v = (struct volume){.number = (uint8_t)step.number};
    if (step.action == HEALTH_POD_RELEASE) v->promised = 0;
    if (step.action != HEALTH_POD_START || (!v->has_data && running == 0)) return false;
    if (!v->has_data) v->age = w->restores;
    v->has_data = true;
    assert_int_equal(v->age, w->restores);
    return true;
}

/* Starts the groups in `up`, and returns the number of pods that then run. */
static uint64_t serve(struct world *w, unsigned up)
{
    unsigned running = 0;
    uint64_t ready = 0;
    for (size_t turn = 0; turn < 3 * (size_t)w->groups; turn++) {
        const size_t group = turn % w->groups;
        if (((up & ~running) >> group & 1) == 0 || !start(w, group, up, running)) continue;
        running |= 1U << group;
        ready += group == 0 ? 1 : 2;
    }
    return ready;
}

static struct world after_the_job(struct world w, uint64_t ready)
{
    const struct health_pod_release r = {.wanted = w.wanted,
                                         .members = pods_of(w.groups),
                                         .pods = pods_of(w.groups),
                                         .ready = ready};
    struct health_pod_mark m = {w.has_mark, w.mark, w.current};
    (void)health_pod_update_mark(&m, &r);
    w.has_mark = m.exists;
    w.mark = (uint8_t)(m.number > NUMBERS ? NUMBERS + 1 : m.number);
    w.current = (uint8_t)m.current;
    return w;
}

/* The first pod commits, and the others have only their promises. */
static struct world after_a_restore(struct world w)
{
    struct health_pod_facts f = facts_of(&w, 0, ~0U, 0);
    f.source_is_ready = true;
    if (w.restores == RESTORES || health_pod_decide(&f).action != HEALTH_POD_ATTEMPT) return w;
    w.volumes[0] = (struct volume){.has_data = true, .number = w.wanted, .age = ++w.restores};
    for (size_t group = 1; group < w.groups; group++)
        w.volumes[group].promised = w.wanted;
    return w;
}

static void reach_other_values(const struct world *w, void (*then)(struct world))
{
    for (unsigned n = 0; n <= NUMBERS; n++) {
        struct world next = *w;
        next.wanted = (uint8_t)n;
        then(next);
    }
    for (unsigned groups = 1; groups <= GROUPS; groups++) {
        struct world next = *w;
        next.groups = (uint8_t)groups;
        then(next);
    }
}

static void explore(void (*expand)(const struct world *))
{
    memset(&search, 0, sizeof search);
    for (unsigned groups = 1; groups <= GROUPS; groups++) {
        struct world w = {.groups = (uint8_t)groups};
        for (size_t group = 0; group < groups; group++)
            w.volumes[group].has_data = true;
        reach(after_the_job(w, pods_of(groups)));
    }
    for (size_t i = 0; i < search.count; i++)
        expand(&search.seen[search.queue[i]]);
    assert_true(search.count > GROUPS);
}

static void with_any_job(const struct world *w)
{
    struct world installed_again = *w;
    installed_again.has_mark = installed_again.mark = installed_again.current = 0;
    reach(installed_again);
    reach_other_values(w, reach);
    reach(after_a_restore(*w));
    for (unsigned up = 0; up < 1U << w->groups; up++) {
        struct world next = *w;
        const uint64_t ready = serve(&next, up);
        reach(next);
        reach(after_the_job(next, ready));
    }
}

static void reach_promptly(struct world w)
{
    const uint64_t ready = serve(&w, ~0U);
    reach(after_the_job(w, ready));
}

/* Once the volumes are lost, only the mark knows which numbers were used. */
static void with_lost_volumes(const struct world *w)
{
    struct world lost = *w;
    memset(lost.volumes, 0, w->groups * sizeof *lost.volumes);
    reach(lost);
    reach_other_values(w, reach_promptly);
    reach_promptly(after_a_restore(*w));
    for (unsigned up = 1; up < 1U << w->groups; up++) {
        struct world next = *w;
        (void)serve(&next, up);
    }
}

/* Restores are ordered, canceled and carried out, but the number of pods stays. */
static void with_one_size(const struct world *w)
{
    struct world next = *w;
    for (next.wanted = 0; next.wanted <= NUMBERS; next.wanted++)
        reach_promptly(next);
    reach_promptly(after_a_restore(*w));
    next = *w;
    assert_int_equal(serve(&next, ~1U), pods_of(w->groups) - 1);
}

static void old_data_never_starts_whatever_the_job_does(void **state)
{
    explore(with_any_job);
}

static void old_data_never_starts_after_a_loss_of_all_volumes(void **state)
{
    explore(with_lost_volumes);
}

static void a_release_of_one_size_starts_without_its_first_pod(void **state)
{
    explore(with_one_size);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(old_data_never_starts_whatever_the_job_does),
        cmocka_unit_test(old_data_never_starts_after_a_loss_of_all_volumes),
        cmocka_unit_test(a_release_of_one_size_starts_without_its_first_pod)};
    return cmocka_run_group_tests_name("health/pod_histories", tests, NULL, NULL);
}
