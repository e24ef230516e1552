/* export --dir: its command, and --follow.
 *
 * --follow opens a watch, compares all keys, and then applies the events after that revision. A
 * broken stream or any other failure makes it start over in this way. Resuming the watch would be
 * cheaper, but upstream's members do not reveal a restore once they have passed the old revision.
 *
 * Each step is a job of the session, so that a signal cancels it. The command runs between steps,
 * and so no file changes under it. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/wait.h>

#include "../child.h"
#include "../following.h"
#include "../keys/call.h"
#include "../session/supervise.h"
#include "bulk.h"
#include "export_dir.h"
#include "os/heap.h"
#include "os/seed.h"
#include "os/signal.h"

#define NS_PER_MS UINT64_C(1000000)

enum {
    QUIET_MS = 200,                 /* without an event, which ends a burst */
    BURST_MS_MAX = 2000,            /* after which a burst is applied although it continues */
    BURST_BYTES = 32 * 1024 * 1024, /* likewise; one response may exceed it */
    RETRY_MS = 200,                 /* after the first failure of a step or of the command */
    STEP_RETRY_MS_MAX = 5000,
    COMMAND_RETRY_MS_MAX = 60 * 1000
};

struct delivery {
    struct export_job *job;
    struct export_dir dir;
    struct session session;
    struct supervisor supervisor;
    struct follower follower;
    struct bytes key, end; /* the range of the prefix */
    bool is_stale;         /* the next step starts over */
    bool has_started;      /* the files have been complete once */
    int signal;            /* that ends the run; 0: none yet */
    int64_t revision;      /* of the files */
    /* A burst: name -> struct keyfiles_change, both in `arena`. */
    struct map_bytes changes;
    struct arena arena;
    size_t burst_bytes;
    int64_t burst_revision;
    uint64_t step_ns, command_ns; /* the earliest times for them */
    struct backoff step_pause, command_pause;
    struct errmsg warned; /* the last reason for which the files are not updated, or empty */
};

static uint64_t after_ms(uint64_t ms)
{
    return ctl_now_ns() + ms * NS_PER_MS;
}

static void report(struct delivery *f)
{
    struct keyfiles_tree *t = &f->dir.files.tree;
    const bool counts_changes = f->job->v->sync || f->job->v->follow;
    const uint64_t written = counts_changes ? t->written : f->dir.files.key_count;
    bulk_report(f->job->ctl, &written, f->job->v->sync ? &t->deleted : NULL, f->revision);
    (void)cli_out_flush(&f->job->ctl->out);
    t->written = t->deleted = 0;
}

static void report_dry_run(struct delivery *f)
{
    struct ctl *ctl = f->job->ctl;
    const struct keyfiles_tree *t = &f->dir.files.tree;
    if (cli_out_flush(&ctl->out) < 0) return;
    cli_printf(&ctl->err, "%" PRIu64 " file(s) would be written", t->written);
    if (f->job->v->sync) cli_printf(&ctl->err, " and %" PRIu64 " removed", t->deleted);
    CLI_SAY(&ctl->err, "\n");
}

static int compare(struct delivery *f, struct errmsg *em)
{
    int status = export_dir_compare(&f->dir, em);
    if (status == CLI_OK) f->revision = f->job->keys.revision;
    return status;
}

/* --- the command ------------------------------------------------------------------------------ */

static bool is_due(const struct delivery *f)
{
    return f->job->command.count > 0 && f->dir.files.is_whole && f->dir.files.list.due;
}

/* Returns an exit code, which is the command's if that has failed. It stays due after a signal. */
static int run_command(struct delivery *f, struct errmsg *em)
{
    struct supervisor *v = &f->supervisor;
    char revision[sizeof "ETCD_EXPORT_REV=-9223372036854775808"];
    (void)snprintf(revision, sizeof revision, "ETCD_EXPORT_REV=%" PRId64, f->revision);
    int status = supervise_start(v, &f->session, &f->job->command, (char *const[]){revision, NULL},
                                 false, em);
    if (status != CLI_OK) return status;
    while (descendants_reap(&v->descendants)) {
        if (supervise_wait(v, SESSION_NEVER) == SESSION_SIGNAL)
            f->signal = f->session.signal.si_signo;
    }
    supervise_finish(v, f->signal != 0);
    const int end = v->descendants.status;
    if (f->signal != 0) return CLI_OK;
    if (end != 0) {
        child_describe_end(end, em);
        errmsg_prefix(em, "%s", cli_text(f->job->command.items[0]));
        return WIFSIGNALED(end) ? SIGNALS_EXIT_BASE + WTERMSIG(end) : WEXITSTATUS(end);
    }
    int rc = keyfiles_list_set_due(&f->dir.files.list, false);
    if (rc == 0) rc = keyfiles_list_commit(&f->dir.files.list, em);
    f->is_stale |= rc < 0;
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

static void try_command(struct delivery *f)
{
    struct errmsg why = {""};
    if (run_command(f, &why) == CLI_OK) return;
    f->command_ns = after_ms(backoff_next_ms(&f->command_pause));
    cli_warn(&f->job->ctl->err, "%s; the command will run again", why.text);
}

/* --- steps ------------------------------------------------------------------------------------ */

/* A job. The watch comes first, so that whatever happens after the comparison shows on it. */
static int start_over(struct session *s, void *arg, struct errmsg *em)
{
    struct delivery *f = arg;
    const int64_t timeout_ns = s->ctl->globals.command_timeout_ns;
    const uint64_t patience_ns = timeout_ns > 0 ? (uint64_t)timeout_ns : 1;
    follow_deinit(&f->follower);
    ctl_follow_init(s->ctl, &f->follower);
    follow_range(&f->follower, f->key, f->end, 0);
    f->follower.wary = true;
    f->follower.watch.connect_timeout_ns = patience_ns;
    int rc = ctl_follow_next(s->ctl, &f->follower, ctl_now_ns() + patience_ns, em);
    if (rc == E_AGAIN) return ctl_fail_as(s->ctl, CLI_ERROR, E_DEADLINE_EXCEEDED, em);
    if (rc < 0) return CLI_ERROR;
    f->job->keys.revision = 0;
    f->is_stale = false;
    return compare(f, em);
}

static int take_event(struct delivery *f, const Mvccpb__Event *event)
{
    const struct pb_kv kv = pb_pair(event->kv);
    if (!key_has_prefix(kv.key, f->job->keys.prefix)) return E_PROTO;
    struct bytes name = keytext_name(f->job->keys.prefix, kv.key);
    if (keytext_excludes(&f->job->v->filter, name)) return 0;
    struct keyfiles_change *change = arena_new(&f->arena, sizeof *change);
    if (change == NULL) return E_NOMEM;
    *change = (struct keyfiles_change){event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE,
                                       arena_copy(&f->arena, kv.value)};
    name = arena_copy(&f->arena, name);
    f->burst_bytes += sizeof *change + name.len + kv.value.len;
    if (name.data == NULL || change->value.data == NULL) return E_NOMEM;
    return map_bytes_put(&f->changes, name, change);
}

/* Adds the events of a response, which holds whole revisions, to the burst. */
static void take_response(struct delivery *f, const Etcdserverpb__WatchResponse *r)
{
    for (size_t i = 0; i < r->n_events && !f->is_stale; i++) {
        if (r->events[i]->kv->mod_revision <= f->revision) continue;
        f->is_stale = take_event(f, r->events[i]) < 0;
        f->burst_revision = r->events[i]->kv->mod_revision;
    }
}

/* A job: waits for a burst of changes and applies it, unless the command's time comes first. */
static int take_burst(struct session *s, void *arg, struct errmsg *em)
{
    struct delivery *f = arg;
    uint64_t until_ns = is_due(f) ? f->command_ns : SESSION_NEVER;
    uint64_t latest_ns = SESSION_NEVER;
    int rc = 0;
    map_bytes_init(&f->changes, &os_heap, os_seed());
    arena_init(&f->arena, &os_heap, (size_t)BURST_BYTES + KEY_RESPONSE_BYTES_MAX);
    f->burst_bytes = 0;
    while (!f->is_stale && f->burst_bytes < BURST_BYTES && ctl_now_ns() < latest_ns &&
           (rc = ctl_follow_next(s->ctl, &f->follower, until_ns, em)) == 0) {
        const size_t before = f->burst_bytes;
        take_response(f, f->follower.response);
        if (f->burst_bytes == before) continue;
        latest_ns = ctl_min(latest_ns, after_ms(BURST_MS_MAX));
        until_ns = ctl_min(latest_ns, after_ms(QUIET_MS));
    }
    f->is_stale |= f->follower.gap != FOLLOW_NO_GAP;
    const bool failed = rc < 0 && rc != E_AGAIN && !f->is_stale;
    if (!failed) ctl_forget_error(s->ctl, em);
    if (!failed && !f->is_stale && f->changes.count > 0) {
        f->is_stale = !export_dir_apply(&f->dir, &f->changes);
        if (!f->is_stale) f->revision = f->burst_revision;
    }
    map_bytes_deinit(&f->changes);
    arena_deinit(&f->arena);
    return failed ? CLI_ERROR : CLI_OK;
}

/* --- following -------------------------------------------------------------------------------- */

/* Returns whether the run's error may pass without a change to the command line. Unknown is
 * what upstream reports for a login that it drops during an election. */
static bool may_pass(const struct ctl *ctl, int status)
{
    const struct ctl_error *e = ctl->error;
    return status == CLI_NOT_FOUND || e->code == GRPC_UNAVAILABLE ||
           e->code == GRPC_DEADLINE_EXCEEDED || e->code == GRPC_OUT_OF_RANGE ||
           e->code == GRPC_UNKNOWN;
}

/* Warns unless the reason is that of the last warning, and sets the time of the next step. */
static void put_off(struct delivery *f, struct errmsg *em)
{
    struct ctl *ctl = f->job->ctl;
    if (strcmp(em->text, f->warned.text) != 0)
        cli_warn(&ctl->err, "the files are not updated for now: %s", em->text);
    f->warned = *em;
    ctl_forget_error(ctl, em);
    f->is_stale = true;
    f->step_ns = after_ms(backoff_next_ms(&f->step_pause));
}

static void note_success(struct delivery *f)
{
    const bool changed = f->dir.files.tree.written + f->dir.files.tree.deleted > 0;
    if (f->warned.text[0] != '\0')
        CLI_SAY(&f->job->ctl->err, "the files are up to date, at revision %" PRId64 "\n",
                f->revision);
    if (changed || !f->has_started) report(f);
    if (changed) backoff_reset(&f->command_pause);
    if (changed) f->command_ns = 0;
    backoff_reset(&f->step_pause);
    f->warned.text[0] = '\0';
    f->has_started = true;
}

/* Takes the next step, or waits for its time. Only the first step can fail for good. */
static int step(struct delivery *f, struct errmsg *em)
{
    struct session *s = &f->session;
    const bool waits = ctl_now_ns() < f->step_ns;
    const enum session_event event =
        waits ? session_wait(s, is_due(f) ? ctl_min(f->step_ns, f->command_ns) : f->step_ns)
              : session_run(s, f->is_stale ? start_over : take_burst, f, SESSION_NEVER, em);
    if (event == SESSION_SIGNAL) f->signal = s->signal.si_signo;
    if (event != SESSION_DONE) return CLI_OK;
    if (s->job_status != CLI_OK) {
        if (!f->has_started && !may_pass(s->ctl, s->job_status)) return s->job_status;
        put_off(f, em);
    } else if (!f->is_stale) {
        note_success(f);
    }
    return CLI_OK;
}

/* A login needs the cluster, which may start later than this machine. */
static int dial(struct delivery *f, struct errmsg *em)
{
    struct ctl *ctl = f->job->ctl;
    for (;;) {
        int status = ctl_dial(ctl, &ctl->globals.endpoints, &ctl->client, em, NULL);
        if (status == CLI_OK || !f->job->v->follow || !may_pass(ctl, status)) return status;
        put_off(f, em);
        const uint64_t now_ns = ctl_now_ns();
        if (f->step_ns > now_ns) thread_pause(f->step_ns - now_ns);
    }
}

static int follow(struct delivery *f, struct errmsg *em)
{
    struct ctl *ctl = f->job->ctl;
    int status = CLI_OK;
    /* Blocked, not ignored, since the command would inherit that. */
    (void)signals_mask(SIG_BLOCK, SIGNALS(SIGPIPE));
    f->key = f->job->keys.prefix;
    if (cli_widen(&f->key, true, false, &ctl->arena, &f->end) < 0) return cli_fail_rc(em, E_NOMEM);
    while (status == CLI_OK && f->signal == 0) {
        status = step(f, em);
        if (f->signal == 0 && is_due(f) && ctl_now_ns() >= f->command_ns) try_command(f);
    }
    follow_deinit(&f->follower);
    return status;
}

static int run(struct delivery *f, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = f->job->ctl;
    int status = ctl_settings(ctl, call, em);
    if (status == CLI_OK) status = bulk_check_format(ctl, em);
    if (status == CLI_OK) status = dial(f, em);
    if (status == CLI_OK && !f->job->v->follow) {
        status = compare(f, em);
        if (status == CLI_OK) (f->job->v->dry_run ? report_dry_run : report)(f);
        if (!is_due(f)) return status;
    }
    if (status == CLI_OK) status = session_open(&f->session, ctl, call, em);
    if (status != CLI_OK) return status;
    return f->job->v->follow ? follow(f, em) : run_command(f, em);
}

int export_files(struct export_job *job, struct cli_call *call, struct errmsg *em)
{
    struct delivery f = {.job = job, .is_stale = true};
    export_dir_init(&f.dir, job);
    backoff_init(&f.step_pause, RETRY_MS, STEP_RETRY_MS_MAX, os_seed());
    backoff_init(&f.command_pause, RETRY_MS, COMMAND_RETRY_MS_MAX, os_seed());
    int status = run(&f, call, em);
    export_dir_deinit(&f.dir);
    if (f.signal == 0) return status;
    ctl_forget_error(job->ctl, em);
    return session_end_by(f.signal);
}
