/* put, del and import with many keys: passes their input to the engine, and reports the result. */
#include "bulk.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../keys/call.h"
#include "exclude.h"
#include "tool/db_tool.h"

enum { BATCH_KEYS_MAX = 100 * 1000 /* --batch; servers accept 128 unless told otherwise */ };

struct bulk {
    const struct bulk_opts *o;
    struct bulk_in in;
    struct change change;
    bool is_file; /* the input is the same when it is read again */
    bool is_pipe; /* it ends in the same way whether its producer has succeeded or not */
};

static bool streams(const struct plan_rules *r)
{
    return !r->holds && !r->dry_run;
}

/* --- reading ---------------------------------------------------------------------------------- */

static bool wait_for_input(void *arg)
{
    struct bulk *b = arg;
    return writer_wait(&b->change.out, b->in.input.fd) == 0;
}

/* Fails at the present record. A stream first sends all before it. */
static int fail_input(struct bulk *b, int status, int rc, const struct errmsg *why)
{
    struct writer *w = &b->change.out;
    const struct errmsg cause = *why;
    if (streams(&b->o->plan) && writer_flush(w) < 0) return writer_fail(w, status, rc);
    *w->em = cause;
    if (w->em->text[0] == '\0') errmsg_set(w->em, "%s", err_text(rc));
    if (!streams(&b->o->plan))
        errmsg_prefix(w->em, "%s %" PRIu64, bulk_record_name(&b->in), b->in.number);
    return writer_fail(w, status, rc);
}

static int read_records(struct bulk *b)
{
    struct writer *w = &b->change.out;
    struct errmsg why = {""};
    struct cli_pair pair = {.lease = 0};
    uint64_t count = 0;
    int rc = 0;
    for (; (rc = bulk_next(&b->in, &pair, &why)) > 0; count++) {
        const struct pb_kv kv = bulk_pair(&pair);
        rc = change_take(&b->change, &kv, b->in.old_key);
        if (rc < 0 && (rc == E_INVAL || streams(&b->o->plan)))
            return fail_input(b, CLI_BAD_INPUT, rc, w->em);
        if (rc < 0) return rc;
    }
    if (rc < 0) return fail_input(b, CLI_BAD_INPUT, rc, &why);
    if (!b->o->plan.compares || b->in.json.count <= (int64_t)count) return 0;
    errmsg_set(w->em,
               "the input is incomplete: it has %" PRIu64 " key(s), but its \"count\" is %" PRId64,
               count, b->in.json.count);
    return writer_fail(w, CLI_BAD_INPUT, E_INVAL);
}

static int open_input(struct bulk *b, struct ctl *ctl, struct errmsg *em)
{
    const char *path = b->o->file;
    struct stat st = {0};
    if (path != NULL) b->in.input.fd = open(path, O_RDONLY | O_CLOEXEC);
    if (b->in.input.fd < 0)
        return cli_fail(em, CLI_ERROR, "%s: %s", path, err_text(err_from_errno(errno)));
    b->is_file = fstat(b->in.input.fd, &st) == 0 && S_ISREG(st.st_mode);
    b->is_pipe = b->o->dir == NULL && (S_ISFIFO(st.st_mode) || S_ISSOCK(st.st_mode));
    if (path != NULL && S_ISDIR(st.st_mode))
        return cli_fail(em, CLI_BAD_ARGS, "%s is a directory; use `--dir` and `--prefix`", path);
    if (b->o->skip > 0 && !b->is_file)
        cli_warn(&ctl->err, "the input is not a file; --skip omits the wrong records unless "
                            "they are the same as before");
    return CLI_OK;
}

/* --- reporting -------------------------------------------------------------------------------- */

static const char *done_with(const struct plan_rules *r)
{
    if (r->names_deletions) return "submitted for deletion";
    if (r->condition == PLAN_IF_ABSENT) return "written or present";
    return r->condition == PLAN_ALWAYS ? "written" : "written or in conflict";
}

/* Says how far a stream has come. The producer of a pipe may give other records the next time:
 * after `get | del`, they begin where the first run has stopped. */
static void tell_position(const struct bulk *b, struct cli_out *err)
{
    const struct writer *w = &b->change.out;
    const uint64_t next = w->first_unsure > b->o->skip ? w->first_unsure : b->o->skip + 1;
    if (w->done == 0 && b->o->skip == 0 && w->failed_at <= next) return;
    cli_printf(err, "%" PRIu64 " %s %s", w->done, w->done == 1 ? "key was" : "keys were",
               done_with(&b->o->plan));
    if (next == 1) {
        cli_put(err, "; start again from the beginning\n");
        return;
    }
    cli_printf(err, ", including all before %s %" PRIu64 "; ", bulk_record_name(&b->in), next);
    if (b->is_file) {
        cli_printf(err, "continue with --skip %" PRIu64 "\n", next - 1);
    } else {
        cli_put(err, "a pipe cannot be resumed, so repeat it all if that is harmless\n");
    }
}

static void tell_failure(const struct bulk *b)
{
    const struct writer *w = &b->change.out;
    const char *record = bulk_record_name(&b->in);
    if (!streams(&b->o->plan)) {
        if (w->doubt_until > 0) key_note_doubt(w->ctl, w->em);
        if (w->total > 0 && w->mode != WRITER_ATOMIC)
            cli_printf(&w->ctl->err,
                       "at least %" PRIu64 " of %" PRIu64
                       " change(s) were made; run the import again to finish it%s\n",
                       w->done - w->counts.unmet, w->total,
                       b->o->plan.condition == PLAN_IF_UNCHANGED
                           ? ", and expect these changes among its conflicts"
                           : "");
        return;
    }
    if (w->doubt_until > 0)
        errmsg_set(w->em, "%.512s (records up to %s %" PRIu64 " may or may not have been written)",
                   w->em->text, record, w->doubt_until);
    errmsg_prefix(w->em, "%s %" PRIu64, record, w->failed_at);
    if (w->status != CLI_BAD_INPUT || w->failed_at > b->o->skip) tell_position(b, &w->ctl->err);
}

void bulk_report(struct ctl *ctl, const uint64_t *written, const uint64_t *deleted,
                 int64_t revision)
{
    struct cli_out *out = &ctl->out;
    if (ctl->printer.format == CLI_SIMPLE) {
        cli_printf(out, "%" PRIu64 "\n",
                   (written != NULL ? *written : 0) + (deleted != NULL ? *deleted : 0));
    } else if (ctl->printer.format == CLI_FIELDS) {
        if (written != NULL) cli_printf(out, "\"Written\" : %" PRIu64 "\n", *written);
        if (deleted != NULL) cli_printf(out, "\"Deleted\" : %" PRIu64 "\n", *deleted);
        cli_printf(out, "\"Revision\" : %" PRId64 "\n", revision);
    } else {
        struct json_writer json = cli_json_begin(out);
        if (written != NULL) json_put_uint(&json, "written", *written);
        if (deleted != NULL) json_put_uint(&json, "deleted", *deleted);
        json_put_int(&json, "revision", revision);
        cli_json_end(out, &json);
    }
}

static void report_dry_run(const struct change *c)
{
    const struct plan_rules *r = &c->plan.rules;
    if (r->compares) {
        change_print_forecast(c->out.ctl, &c->plan.puts, &c->plan.deletions);
    } else {
        change_print_forecast(c->out.ctl, r->names_deletions ? NULL : &c->listed,
                              r->names_deletions ? &c->listed : NULL);
    }
}

static int report(const struct change *c)
{
    const struct writer *w = &c->out;
    const struct plan_rules *r = &c->plan.rules;
    if (r->dry_run) {
        report_dry_run(c);
        return CLI_OK;
    }
    bulk_report(w->ctl, r->names_deletions ? NULL : &c->written,
                r->names_deletions || r->deletes ? &w->counts.deleted : NULL, w->counts.revision);
    if (w->conflicts == 0) return CLI_OK;
    return cli_fail(
        w->em, CLI_CONDITION_FALSE,
        "%" PRIu64 " key(s) had a conflict, and were left as they are; revision %" PRId64
        " has the old values",
        w->conflicts, w->counts.before > 0 ? w->counts.before : c->plan.stored_revision);
}

int bulk_check_format(const struct ctl *ctl, struct errmsg *em)
{
    if (ctl->printer.format != CLI_PROTOBUF && ctl->printer.format != CLI_TABLE) return CLI_OK;
    return cli_fail(em, CLI_BAD_FEATURE, "this output format is not supported with keys in bulk");
}

/* --- the command ------------------------------------------------------------------------------ */

static int check_output(const struct bulk_opts *o, const struct ctl *ctl, struct errmsg *em)
{
    const bool only_lists = o->plan.dry_run && !o->plan.compares;
    if (o->shows_values) return change_check_patch(ctl, &o->plan, em);
    if (only_lists && ctl->printer.format != CLI_SIMPLE && ctl->printer.format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "`--dry-run` supports the formats simple and jsonl");
    return bulk_check_format(ctl, em);
}

static int prepare(struct bulk *b, struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct plan_rules *r = &b->o->plan;
    const bool only_lists = r->dry_run && !r->compares;
    int status = open_input(b, ctl, em);
    if (status != CLI_OK) return status;
    if (only_lists && r->condition != PLAN_IF_ABSENT && !r->names_deletions &&
        !b->o->shows_values) {
        status = ctl_settings(ctl, call, em);
    } else if (ctl->client == NULL) {
        status = ctl_connect(ctl, call, em);
    }
    if (status != CLI_OK && streams(r)) tell_position(b, &ctl->err);
    if (status != CLI_OK) return status;
    const struct key_pager stored = {.ctl = ctl, .prefix = r->prefix};
    const struct exclude_scope scope = {b->o->dir, r->prefix, r->deletes ? &stored : NULL};
    status = check_output(b->o, ctl, em);
    return status == CLI_OK ? exclude_check(&r->filter, &scope, em) : status;
}

static int run(struct bulk *b, struct ctl *ctl, struct errmsg *em)
{
    const struct bulk_opts *o = b->o;
    struct change *c = &b->change;
    struct plan_rules rules = o->plan;
    rules.is_complete = !b->is_pipe || o->reports_drift;
    rules.may_lack_start = ctl->doubts_piped_line;
    c->catches_signals = true;
    c->shows_values = o->shows_values;
    c->out = (struct writer){.ctl = ctl,
                             .client = ctl->client,
                             .em = em,
                             .mode = WRITER_PARALLEL,
                             .keys_max = o->batch,
                             .skips_unmet = o->skips_present,
                             .blames_key = rules.holds && !rules.atomic,
                             .number = &b->in.number};
    if (o->dir != NULL || isatty(b->in.input.fd) != 1) c->out.bar = cli_bar_for(&ctl->err);
    if (streams(&o->plan)) b->in.input.wait = wait_for_input;
    b->in.input.wait_arg = b;
    int rc = change_init(c, &rules);
    if (rc == 0) rc = o->dir != NULL ? import_dir(o->dir, c) : read_records(b);
    rc = change_finish(c, rc);
    if (rc < 0) tell_failure(b);
    const int status = rc < 0 ? c->out.status : report(c);
    change_deinit(c);
    return status;
}

/* Returns the exit code of `diff` for a dry run that has ended with `status`. */
static int drift_status(const struct plan *p, int status)
{
    if (status != CLI_OK) return status == CLI_ERROR ? OFFLINE_EXIT_TROUBLE : status;
    return p->puts + p->deletions > 0 ? OFFLINE_EXIT_DIFFERENT : CLI_OK;
}

int bulk_run(struct ctl *ctl, struct cli_call *call, const struct bulk_opts *o, struct errmsg *em)
{
    struct bulk b = {.o = o};
    bulk_in_init(&b.in, o, &ctl->err);
    int status = prepare(&b, ctl, call, em);
    if (status == CLI_OK) status = run(&b, ctl, em);
    if (o->reports_drift) status = drift_status(&b.change.plan, status);
    (void)cli_out_flush(&ctl->err);
    if (o->file != NULL && b.in.input.fd >= 0) (void)close(b.in.input.fd);
    bulk_in_deinit(&b.in);
    return status;
}

static void choose_rules(const struct cli_bulk_values *v, struct bulk_opts *o)
{
    o->plan.names_deletions = o->keys_only;
    if (v->if_unchanged) o->plan.condition = PLAN_IF_UNCHANGED;
    if (v->if_absent) o->plan.condition = PLAN_IF_ABSENT;
    if (v->no_leases && o->plan.leases == PLAN_LEASES_COPIED) o->plan.leases = PLAN_LEASES_REMOVED;
}

int bulk_opts_of(const struct cli_bulk_values *v, const struct cli_words *args, const char *name,
                 bool other, struct bulk_opts *out, struct errmsg *em)
{
    if (v->null + (v->jsonl || v->base64) + (v->lines || v->escape) > 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "standard input has one format: choose `--jsonl` (and `--base64`), "
                        "`--null`, `--escape` or `--lines`");
    if (args->count > 0)
        return cli_fail(em, CLI_BAD_ARGS, "%s takes no arguments when keys come from stdin", name);
    if (other)
        return cli_fail(
            em, CLI_BAD_ARGS,
            "with keys from stdin, %s accepts only %s`--if-unchanged`, `--batch` and `--skip`",
            name,
            out->keys_only
                ? "`--dry-run`, "
                : "`--lease`, `--ignore-lease`, `--no-leases`, `--ttl`, `--if-absent`, ");
    if (v->batch < 1 || v->batch > BATCH_KEYS_MAX)
        return cli_fail(em, CLI_BAD_ARGS, "`--batch` must be from 1 to %d", (int)BATCH_KEYS_MAX);
    if (v->skip < 0) return cli_fail(em, CLI_BAD_ARGS, "`--skip` must not be negative");
    out->form = v->null ? BULK_NULS : v->escape ? BULK_ESCAPED : v->lines ? BULK_LINES : BULK_JSONL;
    out->base64 = v->base64;
    out->batch = (size_t)v->batch;
    out->skip = (uint64_t)v->skip;
    choose_rules(v, out);
    return CLI_OK;
}

bool bulk_wanted(const struct cli_bulk_values *v)
{
    return v->null || v->jsonl || v->base64 || v->lines || v->escape;
}
