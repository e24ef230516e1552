/* A load of puts: at most one under way for each client, at an even rate.
 *
 * As with upstream's limiter what could not be sent in time is not made up for, beyond a few milliseconds that timers may be
 * late: a server that is too slow shows as a rate that is too low. A request's time counts from when it was sent. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/prng.h"
#include "check.h"
#include "cli/bar.h"
#include "os/heap.h"
#include "os/signal.h"
#include "pb/pack.h"
#include "pb/wire.h"

enum { BODY_BYTES_MAX = INT32_MAX };

#define NS_PER_S UINT64_C(1000000000)
#define LATE_NS  (20 * NS_PER_S / 1000) /* what is made up for at most */
#define LOOK_NS  (50 * NS_PER_S / 1000) /* how often the terminal's interrupt is looked for */

struct slot {
    struct run *run;
    uint64_t start_ns;
    bool busy;
};

struct run {
    struct client *c;
    const struct check_load *load;
    struct check_report *report;
    struct slot *slots;
    struct buf body, key;
    double mean_s, squares; /* of the good puts' times, and of their deviations (Welford) */
    struct prng random;
    size_t under_way;
    uint64_t started, next_ns;
    struct cli_bar bar;
    int rc;
};

static void note_error(struct check_report *r, const struct client_status *st)
{
    char text[ERRMSG_BYTES_MAX];
    size_t i = 0;
    client_status_text(st, text, sizeof text);
    while (i < r->error_kinds && strncmp(r->errors[i].text, text, CHECK_TEXT_BYTES - 1) != 0)
        i++;
    if (i == CHECK_ERRORS_MAX) i--;
    if (i == r->error_kinds) {
        snprintf(r->errors[i].text, CHECK_TEXT_BYTES, "%.*s", CHECK_TEXT_BYTES - 1, text);
        r->error_kinds++;
    }
    r->errors[i].count++;
}

static void on_done(void *arg, const struct client_result *r)
{
    struct slot *s = arg;
    struct run *run = s->run;
    double seconds = (double)(ctl_now_ns() - s->start_ns) / (double)NS_PER_S;
    s->busy = false;
    run->under_way--;
    if (r->rc < 0) {
        note_error(run->report, &r->st);
        return;
    }
    const double deviation = seconds - run->mean_s;
    run->mean_s += deviation / (double)++run->report->good;
    run->squares += deviation * (seconds - run->mean_s);
    run->report->slowest_s = seconds > run->report->slowest_s ? seconds : run->report->slowest_s;
}

/* A key as upstream's: a random number, then zeros. */
static int make_body(struct run *run)
{
    const struct check_load *l = run->load;
    buf_reset(&run->key);
    buf_reset(&run->body);
    int rc = buf_put_str(&run->key, l->prefix);
    size_t prefix = run->key.len;
    if (rc == 0) rc = buf_reserve(&run->key, l->key_bytes + l->value_bytes);
    if (rc < 0) return rc;
    memset(run->key.data + prefix, 0, l->key_bytes + l->value_bytes);
    (void)pb_write_varint(run->key.data + prefix, prng_next(&run->random) >> 1);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = pb_binary(bytes_of(run->key.data, prefix + l->key_bytes));
    put.value = pb_binary(bytes_of(run->key.data + put.key.len, l->value_bytes));
    return pb_pack(&put.base, &run->body);
}

static void start_one(struct run *run)
{
    struct client_status st;
    struct slot *s = run->slots;
    while (s->busy)
        s++;
    run->rc = make_body(run);
    if (run->rc < 0) return;
    const struct client_request req = {.path = "/etcdserverpb.KV/Put",
                                       .body = buf_bytes(&run->body)};
    *s = (struct slot){run, ctl_now_ns(), true};
    run->under_way++;
    run->started++;
    if (client_start(run->c, &req, on_done, s, &st) == 0) return;
    note_error(run->report, &st);
    s->busy = false;
    run->under_way--;
}

/* Starts what is due. */
static void start_due(struct run *run, uint64_t now)
{
    const struct check_load *l = run->load;
    uint64_t step = l->rate == 0 ? 0 : NS_PER_S / l->rate;
    if (step > 0 && run->next_ns + LATE_NS < now) run->next_ns = now - LATE_NS;
    while (run->under_way < l->clients && run->rc == 0) {
        if (l->count > 0 && run->started >= l->count) return;
        if (step > 0 && run->next_ns > now) return;
        run->next_ns += step;
        start_one(run);
    }
}

static bool interrupted(void)
{
    sigset_t pending;
    return sigpending(&pending) == 0 && sigismember(&pending, SIGINT) == 1;
}

static bool over(const struct run *run, uint64_t start, uint64_t now)
{
    const struct check_load *l = run->load;
    if (run->rc < 0 || run->report->interrupted) return true;
    if (l->duration_ns > 0) return now - start >= l->duration_ns;
    return run->started >= l->count;
}

static void show(struct run *run, uint64_t start, uint64_t now)
{
    const struct check_load *l = run->load;
    if (l->duration_ns > 0) {
        cli_bar_tell(&run->bar, now - start, l->duration_ns);
    } else {
        cli_bar_tell(&run->bar, run->started, l->count);
    }
}

static void wait_some(struct run *run, uint64_t now)
{
    uint64_t due = run->next_ns > now ? run->next_ns - now : 1;
    bool full = run->under_way == run->load->clients || run->load->rate == 0;
    (void)client_run(run->c, full || due > LOOK_NS ? LOOK_NS : due);
}

static void drive(struct run *run)
{
    uint64_t start = ctl_now_ns();
    uint64_t now = start;
    run->next_ns = start;
    for (; !over(run, start, now); now = ctl_now_ns()) {
        start_due(run, now);
        wait_some(run, now);
        show(run, start, now);
        run->report->interrupted = interrupted();
    }
    while (run->under_way > 0)
        (void)client_run(run->c, LOOK_NS);
    run->report->seconds = (double)(ctl_now_ns() - start) / (double)NS_PER_S;
    cli_bar_end(&run->bar);
}

int check_run(struct ctl *ctl, struct client *c, const struct check_load *load,
              struct check_report *out, struct errmsg *em)
{
    struct run run = {.c = c, .load = load, .report = out, .bar = cli_bar_for(&ctl->err)};
    const sigset_t block = SIGNALS(SIGINT);
    const struct timespec none = {0};
    *out = (struct check_report){.good = 0};
    run.slots = arena_zero(&ctl->arena, load->clients * sizeof *run.slots);
    if (run.slots == NULL) return cli_fail_rc(em, E_NOMEM);
    buf_init(&run.body, &os_heap, BODY_BYTES_MAX);
    buf_init(&run.key, &os_heap, BODY_BYTES_MAX);
    prng_init(&run.random, load->seed);
    /* The keys are to be deleted after an interrupt, too; a second one ends the program. */
    const sigset_t before = signals_mask(SIG_BLOCK, block);
    drive(&run);
    if (out->interrupted) (void)sigtimedwait(&block, NULL, &none);
    (void)signals_mask(SIG_SETMASK, before);
    if (out->good > 0) out->stddev_s = sqrt(run.squares / (double)out->good);
    buf_deinit(&run.body);
    buf_deinit(&run.key);
    return run.rc < 0 ? cli_fail_rc(em, run.rc) : CLI_OK;
}
