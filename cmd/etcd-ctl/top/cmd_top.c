/* top: a live view on a terminal, and otherwise one sample after the other. */
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "os/thread.h"
#include "top.h"

enum {
    INTERVAL_NS_MIN = 10 * 1000 * 1000,
    TIMEOUT_NS = 1000 * 1000 * 1000 /* short, since a member that is down delays every sample */
};

struct ctl_top_values {
    int64_t interval_ns, count;
};

static int print_frames(struct top *t, const struct cli_printer *p, struct errmsg *em)
{
    int status = CLI_OK;
    while (status == CLI_OK) {
        if (p->format == CLI_JSONL) {
            top_print_jsonl(&t->frame, p->out);
        } else {
            cli_put(p->out, t->frame.number > 1 ? "\n" : "");
            top_draw(&t->frame, TOP_NO_GRAPHS, 0, p->out);
        }
        if (cli_out_flush(p->out) < 0 || t->frame.number == t->frames_max) break;
        thread_pause(top_pause_ns(t));
        status = top_sample(t, em);
    }
    return status;
}

static bool has_screen(const struct ctl *ctl)
{
    const char *term = getenv("TERM");
    bool dumb = term != NULL && strcmp(term, "dumb") == 0;
    return ctl->printer.format == CLI_SIMPLE && isatty(STDOUT_FILENO) == 1 && !dumb;
}

static int ctl_top(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_top_values *v = call->values;
    if (call->args.count > 0)
        return cli_fail(em, CLI_BAD_ARGS, "top takes no arguments; use --endpoints");
    if (v->interval_ns < INTERVAL_NS_MIN)
        return cli_fail(em, CLI_BAD_ARGS, "`--interval` must be at least 10ms");
    if (v->count < 0) return cli_fail(em, CLI_BAD_ARGS, "`--count` must not be negative");
    int status = ctl_settings(ctl, call, em);
    if (status != CLI_OK) return status;
    if (ctl->printer.format != CLI_SIMPLE && ctl->printer.format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "top supports the formats simple and jsonl");
    struct top *t = arena_zero(&ctl->arena, sizeof *t);
    if (t == NULL) return cli_fail_rc(em, E_NOMEM);
    t->interval_ns = (uint64_t)v->interval_ns;
    t->frames_max = (uint64_t)v->count;
    ctl->quiet_connects = true;
    if (!ctl->timeout_given) ctl->globals.command_timeout_ns = TIMEOUT_NS;
    status = survey_init(&t->survey, ctl, em);
    if (status == CLI_OK) status = top_sample(t, em);
    if (status == CLI_OK)
        status = has_screen(ctl) ? top_run_screen(t, &ctl->out, em)
                                 : print_frames(t, &ctl->printer, em);
    survey_deinit(&t->survey);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct ctl_top_values, field)
static const struct cli_flag TOP_ROWS[] = {
    {"count", CLI_INT, 'n', AT(count), NULL, "exit after this many samples; 0 means never", NULL},
    {"interval", CLI_DURATION, 0, AT(interval_ns), "1s", "time between samples", NULL}};

const struct cli_command ctl_top_command = {
    .name = "top",
    .brief = "Show a live view of the members",
    .details = "Show the role, request rates, latency and store size of each member, with graphs "
               "of the recent samples. Press q to quit. In a pipe, or with -w jsonl, the samples "
               "are printed one after the other.\n\n"
               "READS/S and WRITES/S count the key-value requests that clients send to the member; "
               "every txn is a write. LATENCY is the time of one linearizable read by top, and "
               "SYNC the mean time of the member's WAL syncs. A member is down if it does not "
               "respond within 1s, or within --command-timeout if that is given.\n\n"
               "From the second sample on, a table shows the ten busiest clients by user and host. "
               "With authentication on, that table needs a user with the root role.\n\n"
               "Examples:\n"
               "  etcd-ctl top\n"
               "  etcd-ctl top --interval 10s -w jsonl >> samples.jsonl",
    .group = CTL_GROUP_CLUSTER,
    .rows = TOP_ROWS,
    .row_count = sizeof TOP_ROWS / sizeof *TOP_ROWS,
    .values_bytes = sizeof(struct ctl_top_values),
    .exact = true,
    .run = ctl_top,
};
