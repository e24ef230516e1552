/* watch: prints the responses of one or more watchers, and runs a command for each event. */
#include <string.h>

#include "base/err.h"
#include "cli/txn.h"
#include "following.h"
#include "hangup.h"
#include "input.h"
#include "keys/call.h"
#include "watch_output.h"

enum {
    LINE_BYTES_MAX = 8 * INPUT_MIB,  /* of --interactive; far above any key */
    INPUT_POLL_NS = 20 * 1000 * 1000 /* interactive: how often standard input is looked at */
};

static const char CANCELED[] = "watch is canceled by the server";

struct watching {
    struct ctl *ctl;
    struct follower follower;
    struct arena arena; /* of one line of input */
    struct watch_output output;
    struct cli_out err; /* for invalid lines, since `output` owns that of `ctl` */
    struct hangup hangup;
    uint64_t events, events_max; /* handled so far; of --count, or 0 */
};

static int add_target(struct watching *w, const struct watch_target *t, struct errmsg *em)
{
    struct watch_target *kept = arena_new(&w->ctl->arena, sizeof *kept);
    if (kept == NULL) return cli_fail_rc(em, E_NOMEM);
    *kept = *t;
    client_watch_add(&w->follower.watch, &kept->watcher);
    return CLI_OK;
}

/* --- responses ----------------------------------------------------------------------------------- */

/* Prints why a watcher has ended, in the words of `reason` unless that is NULL. */
static void tell_canceled(struct watching *w, int rc, const char *reason)
{
    const struct client_status *st = &w->follower.status;
    struct ctl *ctl = w->ctl;
    (void)ctl_fail(ctl, rc, st, &ctl->cause);
    if (reason != NULL) errmsg_set(&ctl->cause, "%s", reason);
    ctl->cause_rc = st->code == GRPC_OK ? 0 : rc;
    *ctl->error = (struct ctl_error){ctl->error->em, rc, st->code}; /* `rc` may not tell the code */
    CLI_SAY(&ctl->err, "watch was canceled (%s)\n", ctl->cause.text);
}

/* Without the details, as upstream's client prints a denied watch and a failed stream. */
static int print_canceled(struct watching *w, struct errmsg *em)
{
    Etcdserverpb__WatchResponse bare = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    bare.canceled = 1;
    return cli_print_watch(&w->ctl->printer, &bare, em);
}

static bool count_reached(const struct watching *w)
{
    return w->events_max > 0 && w->events >= w->events_max;
}

/* Counts the events of `r` that --count admits, and returns their number. A resume file cannot
 * point into a revision, so with one the last revision is completed. */
static size_t admit_events(struct watching *w, const Etcdserverpb__WatchResponse *r)
{
    size_t n = 0;
    while (n < r->n_events) {
        bool unfinished = w->output.resume.path != NULL && n > 0 && !watch_ends_revision(r, n - 1);
        if (count_reached(w) && !unfinished) break;
        n++;
        w->events++;
    }
    return n;
}

static int show(struct watching *w, const struct watch_target *t, struct errmsg *em)
{
    const struct follower *f = &w->follower;
    Etcdserverpb__WatchResponse r = *f->response;
    struct watch_delivery d = {.target = t, .cluster = {f->cluster_id, f->lineage, f->known}};
    bool by_user = r.watch_id == -1 ? f->watch.progress_interval_ns == 0 : t->progress_notify;
    d.is_notice = r.n_events == 0 && !r.canceled && r.header->revision != 0;
    d.prints = r.canceled || (!r.created && (by_user || !d.is_notice));
    r.n_events = d.prints ? admit_events(w, &r) : 0;
    /* A watch that ends before its first event must not miss what happens until it runs again. */
    d.position = r.n_events > 0 ? r.events[r.n_events - 1]->kv->mod_revision : t->watcher.next - 1;
    if (r.canceled) d.position = 0;
    int status = watch_output_put(&w->output, &d, &r, em);
    return status == CLI_OK && r.canceled ? watch_output_drain(&w->output, em) : status;
}

static int on_response(struct watching *w, int rc, struct errmsg *em)
{
    const Etcdserverpb__WatchResponse *r = w->follower.response;
    const struct watch_target *t = (const void *)w->follower.watch.watcher;
    bool is_status = r->canceled && strncmp(r->cancel_reason, "rpc error:", 10) == 0;
    if (r->canceled) tell_canceled(w, rc, is_status ? r->cancel_reason : NULL);
    return is_status && r->created ? print_canceled(w, em) : show(w, t, em);
}

/* A restore that raises the revision leaves the watchers compacted. Those get the cluster's own
 * cancellation, which names the revision to continue at, as upstream's client prints it. */
static int cancel_all(struct watching *w, int rc, const char *gap, struct errmsg *em)
{
    struct list *link = NULL;
    struct list *spare = NULL;
    int status = CLI_OK;
    LIST_EACH_SAFE(&w->follower.watch.watchers, link, spare)
    {
        const struct client_watcher *watcher = LIST_OBJECT(link, struct client_watcher, link);
        if (gap != NULL && follow_is_compacted(&w->follower, watcher)) continue;
        list_remove(link);
        tell_canceled(w, rc, gap);
        if (status == CLI_OK) status = print_canceled(w, em);
    }
    return status;
}

/* Waits for one response until `until_ns`, and shows it. Returns an exit code. */
static int hear(struct watching *w, uint64_t until_ns, struct errmsg *em)
{
    struct follower *f = &w->follower;
    struct errmsg why = {""};
    int status = CLI_OK;
    int rc = w->hangup.seen || w->output.failed ? E_INTR
                                                : ctl_follow_next(w->ctl, f, until_ns, &why);
    /* An end or a gap is reported after the events that precede it. */
    if (rc < 0 && rc != E_AGAIN) status = watch_output_drain(&w->output, em);
    if (status != CLI_OK) return status;
    if (w->hangup.seen && rc < 0) return CLI_ERROR;
    if (f->response != NULL) status = on_response(w, rc, em);
    if (status == CLI_OK && f->gap != FOLLOW_NO_GAP && w->output.resume.path != NULL) {
        *em = why;
        resume_refuse(&w->output.resume, f, em);
        return CLI_BAD_REVISION;
    }
    if (f->response != NULL || rc == E_AGAIN) return status;
    return cancel_all(w, rc, f->gap != FOLLOW_NO_GAP ? why.text : NULL, em);
}

static int watch_one(struct watching *w, struct watch_target *t, struct errmsg *em)
{
    int status = CLI_OK;
    client_watch_add(&w->follower.watch, &t->watcher);
    while (status == CLI_OK && !list_empty(&w->follower.watch.watchers) && !count_reached(w))
        status = hear(w, FOLLOW_NEVER, em);
    if (status != CLI_OK || count_reached(w)) return status;
    (void)cli_out_flush(&w->ctl->out);
    return cli_fail(em, CLI_INTERRUPTED, "%s", CANCELED);
}

/* --- interactive --------------------------------------------------------------------------------- */

static void invalid(struct watching *w, struct bytes line, const char *why)
{
    struct cli_out *to = &w->err;
    cli_put(to, "Invalid command ");
    cli_put_visible(to, line);
    CLI_SAY(to, " (%s)\n", why);
}

static int watch_line(struct watching *w, struct bytes line, struct cli_words words,
                      struct errmsg *em)
{
    struct ctl_watch_values values = {.revision = 0}; /* the line's own */
    struct cli_flags flags = {.arena = &w->ctl->arena};
    struct watch_target t;
    bool range = false;
    if (words.count < 2 && watch_env((struct bytes[2]){{0}}) == 0) {
        invalid(w, line, "command type or key is not provided");
        return CLI_OK;
    }
    words = (struct cli_words){words.items + 1, words.count - 1};
    if (cli_flags_add(&flags, ctl_watch_rows, CTL_WATCH_ROWS, &values) < 0)
        return cli_fail_rc(em, E_NOMEM);
    if (cli_flags_parse(&flags, &words, em) < 0) return CLI_BAD_ARGS;
    int status = watch_target_of(w->ctl, &flags, &words, &t, &range, em);
    if (status == CLI_OK) return add_target(w, &t, em);
    if (!range) return status;
    invalid(w, line, em->text);
    em->text[0] = '\0';
    return CLI_OK;
}

static int take_line(struct watching *w, struct bytes borrowed, struct errmsg *em)
{
    struct cli_words words;
    /* A watch keeps its words; other lines must not use up memory. */
    bool keep = memmem(borrowed.data, borrowed.len, "watch", strlen("watch")) != NULL;
    struct arena *arena = keep ? &w->ctl->arena : &w->arena;
    arena_reset(&w->arena);
    struct bytes line = arena_copy(arena, borrowed);
    if (line.data == NULL || cli_split_words(line, arena, &words) < 0) {
        invalid(w, borrowed, "invalid syntax");
        return CLI_OK;
    }
    if (words.count == 0) {
        cli_put(&w->err, "Invalid command: ");
        cli_put_visible(&w->err, line);
        CLI_SAY(&w->err, " (watch and progress supported)\n");
        return CLI_OK;
    }
    if (bytes_eq(words.items[0], bytes_str("watch"))) return watch_line(w, line, words, em);
    if (bytes_eq(words.items[0], bytes_str("progress"))) {
        w->follower.watch.wants_progress = !list_empty(&w->follower.watch.watchers);
        return CLI_OK;
    }
    invalid(w, line, "only support watch");
    return CLI_OK;
}

/* Takes the complete lines that have arrived. */
static int read_lines(struct watching *w, struct input *in, uint64_t *number, struct errmsg *em)
{
    struct errmsg why = {"EOF"};
    struct bytes line = BYTES_EMPTY;
    int rc = 0;
    while ((rc = input_line(in, &line, &why)) > 0 && !in->unterminated) {
        ++*number;
        int status = take_line(w, line, em);
        if (status != CLI_OK) return status;
    }
    if (rc == E_INTR) return CLI_OK;
    if (rc < 0) errmsg_prefix(&why, "line %llu", (unsigned long long)*number + 1);
    return cli_fail(em, CLI_BAD_INPUT, "error reading watch request line: %s", why.text);
}

static int interact(struct watching *w, struct errmsg *em)
{
    struct input in;
    uint64_t number = 0;
    int status = CLI_OK;
    input_init(&in, LINE_BYTES_MAX);
    in.wait = input_never_wait;
    cli_out_init(&w->err, w->ctl->arena.alloc, w->ctl->err.fd);
    w->err.json_messages = w->ctl->err.json_messages;
    (void)cli_out_flush(&w->ctl->err);
    w->follower.watch.progress_interval_ns = 0; /* the user requests progress */
    while (status == CLI_OK) {
        bool idle = list_empty(&w->follower.watch.watchers);
        if (idle) (void)cli_out_flush(&w->ctl->out);
        if (input_ready(in.fd, idle ? -1 : 0)) {
            status = read_lines(w, &in, &number, em);
        } else if (!idle) {
            status = hear(w, ctl_now_ns() + INPUT_POLL_NS, em);
        }
    }
    cli_out_deinit(&w->err);
    input_deinit(&in);
    return status;
}

static void print_warning(void *arg, const char *text)
{
    cli_warn(arg, "%s", text);
}

/* Applies --count and --resume-file. */
static int set_script_flags(struct watching *w, struct cli_call *call, struct watch_target *t,
                            struct errmsg *em)
{
    const struct ctl_watch_values *v = call->values;
    bool resumes = ctl_flag_given(call, "resume-file");
    if (v->interactive && (v->count != 0 || resumes))
        return cli_fail(em, CLI_BAD_ARGS,
                        "`--interactive` takes neither `--count` nor `--resume-file`");
    if (v->interactive && (call->args.count > 0 || v->prefix || v->revision != 0))
        return cli_fail(em, CLI_BAD_ARGS,
                        "`--interactive` reads keys, `--prefix` and `--rev` from its lines only");
    if (v->count < 0) return cli_fail(em, CLI_BAD_ARGS, "`--count` must not be negative");
    w->events_max = (uint64_t)v->count;
    if (!resumes) return CLI_OK;
    if (v->resume_file.len == 0)
        return cli_fail(em, CLI_BAD_ARGS, "`--resume-file` needs a file name");
    w->output.resume = (struct resume){
        .path = cli_text(v->resume_file), .warn = print_warning, .warn_arg = &w->ctl->err};
    if (t->command.count == 0 && cli_out_is_pipe(&w->ctl->out))
        return cli_fail(em, CLI_BAD_ARGS,
                        "`--resume-file` cannot know which events the reader of a pipe has "
                        "handled; handle each with `-- COMMAND`, or append the output to a file");
    const int rc = resume_load(&w->output.resume, &t->watcher, em);
    return rc == 0 ? CLI_OK : rc == E_INVAL ? CLI_BAD_INPUT : CLI_ERROR;
}

static int ctl_watch(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_watch_values *v = call->values;
    struct watching w = {.ctl = ctl, .output.ctl = ctl};
    struct bytes env[2];
    struct watch_target t = {0};
    bool range = false;
    if (watch_env(env) == 0 && env[1].len > 0)
        return cli_fail(em, CLI_BAD_ARGS,
                        "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=%s",
                        ctl_quoted(env[1]).text);
    int status = v->interactive ? CLI_OK
                                : watch_target_of(ctl, &call->flags, &call->args, &t, &range, em);
    if (status == CLI_OK) status = set_script_flags(&w, call, &t, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    arena_init(&w.arena, ctl->arena.alloc, SIZE_MAX / 2);
    ctl_follow_init(ctl, &w.follower);
    w.follower.known = w.output.resume.is_awaited ? 0 : w.output.resume.revision;
    w.follower.cluster_id = w.output.resume.cluster_id;
    w.follower.lineage = w.output.resume.lineage;
    w.follower.mark = w.output.resume.mark;
    /* As upstream. With several endpoints it moves on: none has a leader during an election. */
    w.follower.watch.ends_without_leader = ctl->globals.endpoints.count == 1;
    hangup_start(&w.hangup, ctl->client);
    status = v->interactive ? interact(&w, em) : watch_one(&w, &t, em);
    const int delivered = watch_output_drain(&w.output, em);
    if (delivered != CLI_OK) status = delivered;
    hangup_stop(&w.hangup, status);
    follow_deinit(&w.follower);
    arena_deinit(&w.arena);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

const struct cli_command ctl_watch_command = {
    .name = "watch",
    .usage = "[options] [<key> [range_end]] [-- <command> [arguments]]",
    .brief = "Watch keys for changes",
    .details =
        "Print the changes to a key or range as they happen, or run a command for each.\n\n"
        "The key and range end can also be set in ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END. "
        "With --interactive, each line of standard input is `watch ...` or `progress`.\n\n"
        "A command after -- runs once for each event, with these variables:\n"
        "  ETCD_WATCH_EVENT_TYPE     \"PUT\" or \"DELETE\", with the quotes\n"
        "  ETCD_WATCH_KEY            the key, quoted\n"
        "  ETCD_WATCH_VALUE          the value, quoted\n"
        "  ETCD_WATCH_KEY_RAW        the key as it is, unless it contains NUL\n"
        "  ETCD_WATCH_VALUE_RAW      the value as it is, unless it contains NUL\n"
        "  ETCD_WATCH_VALUE_FILE     the name of a file that always has the value\n"
        "  ETCD_WATCH_REVISION       the revision of the event\n"
        "  ETCD_WATCH_MOD_REVISION   the same\n"
        "A variable that would exceed 128 KiB is not set.\n\n"
        "With --resume-file, the watch continues after a restart, and the command gets every event "
        "at least once. Without a command, the output must not be a pipe. If the "
        "file exists, it overrides --rev, and --count handles the rest of the last revision before "
        "it exits. The exit code is 8 if the file's revision has been compacted, or belongs to "
        "another cluster or to the time before a restore.\n\n"
        "Examples:\n"
        "  etcd-ctl watch /app/ --prefix\n"
        "  etcd-ctl watch /app/config --resume-file app.rev -- systemctl reload app",
    .group = CTL_GROUP_KV,
    .rows = ctl_watch_rows,
    .row_count = CTL_WATCH_ALL_ROWS,
    .values_bytes = sizeof(struct ctl_watch_values),
    .complete = key_complete,
    .run = ctl_watch,
};
