/* Runs seeds of a simulator. Prints each one that fails or ends cornered, then totals. */
#include "runner.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"

struct totals {
    uint64_t passed;
    uint64_t failed;
    uint64_t cornered;
    uint64_t steps;
    int64_t virtual_us;
    uint64_t counts[RUNNER_COUNTERS_MAX];
};

struct args {
    const struct runner_sim *sim;
    bool trace;
    bool until_failure;
    bool covers;
    int64_t time_us;
    uint64_t seconds;
    const char *list;
    uint64_t first;
    uint64_t count;
};

/* For an assertion of the code under test. */
static uint64_t running_seed;
static const char *running_name;

void runner_assert_failed(const char *file, int line, const char *condition)
{
    (void)printf("seed %" PRIu64 " failed: %s:%d: assertion failed: %s\n"
                 "  replay: %s --trace %" PRIu64 "\n",
                 running_seed, file, line, condition, running_name, running_seed);
    (void)fflush(stdout);
    _Exit(1);
}

/* Not safe in a signal handler, but the process ends either way. */
static void on_fault(int signum)
{
    (void)signal(signum, SIG_DFL);
    runner_assert_failed("signal", signum, "no invalid memory access");
}

static uint64_t run_seed(uint64_t seed, const struct args *a, struct totals *t)
{
    struct runner_outcome o = {.corner = ""};
    uint64_t counts[RUNNER_COUNTERS_MAX] = {0}; /* a history may depend on them */
    running_seed = seed;
    a->sim->run(&(struct runner_seed){seed, a->trace, a->time_us}, counts, &o);
    for (size_t i = 0; i < a->sim->counter_count; i++)
        t->counts[i] += counts[i];
    double end_s = (double)o.world.now_us / WORLD_S;
    t->steps += o.world.steps;
    t->virtual_us += o.world.now_us;
    if (o.world.failed) {
        t->failed++;
        printf("seed %" PRIu64 " failed after %.6f virtual seconds: %s\n"
               "  replay: %s --trace %" PRIu64 "\n",
               seed, end_s, o.world.failure, a->sim->name, seed);
        (void)fflush(stdout);
        return o.world.trace_hash;
    }
    t->passed++;
    if (o.corner[0] != '\0') {
        t->cornered++;
        printf("seed %" PRIu64 " cornered after %.6f virtual seconds: %s\n", seed, end_s, o.corner);
    }
    return o.world.trace_hash;
}

static double now_s(void)
{
    struct timespec ts;
    (void)clock_gettime(CLOCK_MONOTONIC, &ts);
    return (double)ts.tv_sec + (double)ts.tv_nsec / 1e9;
}

static void print_usage(FILE *to, const char *name)
{
    (void)fprintf(
        to,
        "usage: %s [OPTION...] [FIRST [COUNT]]\n"
        "Runs COUNT seeds from FIRST on (100 from 1); see test/sim/README.md.\n"
        "  --trace           print the history of one seed\n"
        "  --time SECONDS    the virtual length of each history\n"
        "  --seconds N       run seeds for N seconds instead of COUNT\n"
        "  --list FILE       run the seeds that FILE names, one on each line\n"
        "  --until-failure   end with the first seed that fails\n"
        "  --covers          fail if a counter is 0, or over 2 %% of the runs are cornered\n",
        name);
}

static uint64_t number(const char *text)
{
    char *end = NULL;
    errno = 0;
    uint64_t v = strtoull(text, &end, 10);
    if (errno == 0 && *text >= '0' && *text <= '9' && *end == '\0') return v;
    (void)fprintf(stderr, "%s: \"%s\" is not a number\n", running_name, text);
    exit(2);
}

static bool run_list(const struct args *a, struct totals *t)
{
    char line[256];
    FILE *f = fopen(a->list, "r");
    if (f == NULL) {
        perror(a->list);
        return false;
    }
    while (fgets(line, sizeof line, f) != NULL) {
        line[strcspn(line, " \t\n")] = '\0';
        if (line[0] != '\0' && line[0] != '#') (void)run_seed(number(line), a, t);
    }
    (void)fclose(f);
    return true;
}

/* Runs the first seed and every hundredth twice. Returns false if two histories differ. */
static bool run_range(const struct args *a, struct totals *t)
{
    double end_s = now_s() + (double)a->seconds;
    bool same = true;
    for (uint64_t i = 0; a->seconds > 0 ? now_s() < end_s : i < a->count; i++) {
        uint64_t failed = t->failed;
        uint64_t hash = run_seed(a->first + i, a, t);
        if (a->until_failure && t->failed > 0) break;
        if (a->trace || i % 100 != 0 || t->failed > failed) continue;
        if (run_seed(a->first + i, a, &(struct totals){0}) == hash) continue;
        printf("seed %" PRIu64 " gave two different histories\n", a->first + i);
        same = false;
    }
    return same;
}

static void print_totals(const struct runner_sim *sim, const struct totals *t, double took_s)
{
    printf("%s: %" PRIu64 " seeds passed, %" PRIu64 " failed, %" PRIu64
           " cornered; %.1f virtual hours, %" PRIu64 " events, in %.1f s\n",
           sim->name, t->passed, t->failed, t->cornered, (double)t->virtual_us / WORLD_S / 3600,
           t->steps, took_s);
    printf("coverage:");
    for (size_t i = 0; i < sim->counter_count; i++)
        printf(" %s %" PRIu64, sim->counter_name(i), t->counts[i]);
    printf("\n");
}

static bool covers(const struct runner_sim *sim, const struct totals *t)
{
    bool all = t->cornered * 50 <= t->passed;
    if (!all) printf("too many runs ended cornered\n");
    for (size_t i = 0; i < sim->counter_count; i++) {
        if (t->counts[i] > 0) continue;
        printf("no run covered %s\n", sim->counter_name(i));
        all = false;
    }
    return all;
}

/* Returns how many arguments the option takes up. */
static int parse_option(const char *option, const char *value, struct args *a)
{
    bool *flag = strcmp(option, "--until-failure") == 0 ? &a->until_failure
                 : strcmp(option, "--covers") == 0      ? &a->covers
                 : strcmp(option, "--trace") == 0       ? &a->trace
                                                        : NULL;
    if (flag != NULL) {
        *flag = true;
        return 1;
    }
    if (strcmp(option, "--time") == 0) {
        a->time_us = (int64_t)number(value) * WORLD_S;
    } else if (strcmp(option, "--seconds") == 0) {
        a->seconds = number(value);
    } else if (strcmp(option, "--list") == 0) {
        a->list = value;
    } else if (strcmp(option, "--help") == 0) {
        print_usage(stdout, a->sim->name);
        exit(0);
    } else {
        (void)fprintf(stderr, "%s: no option %s\n", a->sim->name, option);
        print_usage(stderr, a->sim->name);
        exit(2);
    }
    return 2;
}

int runner_main(const struct runner_sim *sim, int argc, char **argv)
{
    struct args a = {.sim = sim, .first = 1};
    struct totals t = {0};
    int at = 1;
    running_name = sim->name;
    struct sigaction old; /* a sanitizer's handler reports more */
    if (sigaction(SIGSEGV, NULL, &old) == 0 && old.sa_handler == SIG_DFL)
        (void)signal(SIGSEGV, on_fault);
    ASSERT(sim->counter_count <= RUNNER_COUNTERS_MAX);
    while (at < argc && strncmp(argv[at], "--", 2) == 0)
        at += parse_option(argv[at], at + 1 < argc ? argv[at + 1] : "", &a);
    if (at < argc) a.first = number(argv[at++]);
    a.count = at < argc ? number(argv[at]) : a.trace ? 1 : 100;
    double begin_s = now_s();
    if (a.list != NULL && !run_list(&a, &t)) return 2;
    bool ok = a.list != NULL || run_range(&a, &t);
    print_totals(sim, &t, now_s() - begin_s);
    if (a.covers) ok &= covers(sim, &t);
    return ok && t.failed == 0 ? 0 : 1;
}
