/* What the commands begin with, and the short ones. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "offline/advice.h"
#include "os/file_util.h"
#include "os/interrupt.h"
#include "os/owner.h"
#include "utl.h"

bool utl_given(const struct cli_call *call, const char *name)
{
    struct cli_flags f = call->flags;
    struct cli_table *t = NULL;
    const struct cli_flag *flag = cli_flags_named(&f, bytes_str(name), &t);
    return flag != NULL && cli_flag_changed(t, flag);
}

void utl_begin(struct utl *u, const struct cli_call *call)
{
    struct offline_opts *o = &u->tool.opts;
    o->temp_dir = file_temp_dir(NULL);
    o->lock_wait_ns = u->globals.timeout_ns <= 0 ? -1 : u->globals.timeout_ns;
    if (!u->globals.quiet && isatty(STDERR_FILENO) == 1) {
        o->progress = utl_progress;
        o->progress_arg = u;
    }
}

void utl_begin_job(struct utl *u, const struct cli_call *call)
{
    utl_begin(u, call);
    interrupt_disk(&u->disk);
    owner_insist(&u->disk);
    u->tool.opts.disk = &u->disk;
    const struct os_log_opts lines = {.level = LOG_INFO, .console = true};
    /* Without memory the job is done all the same, and says so by its exit code. */
    if (!u->globals.quiet) (void)os_log_open(&lines, &u->log, NULL);
}

const struct log *utl_log(const struct utl *u)
{
    return u->log == NULL ? NULL : os_log_face(u->log);
}

int utl_required(struct cli_call *call, const char *const *names, struct errmsg *em)
{
    char missing[256] = "";
    for (size_t i = 0; names[i] != NULL; i++) {
        if (utl_given(call, names[i])) continue;
        size_t at = strlen(missing);
        (void)snprintf(missing + at, sizeof missing - at, "%s\"%s\"", at == 0 ? "" : ", ",
                       names[i]);
    }
    if (missing[0] == '\0') return CLI_OK;
    call->show_usage = true;
    return cli_fail(em, CLI_ERROR, "required flag(s) %s not set", missing);
}

bool utl_take_data_dir(struct cli_call *call, size_t own, struct bytes *dir)
{
    if (utl_given(call, "data-dir")) return true;
    if (call->args.count != own + 1) return false;
    *dir = call->args.items[--call->args.count];
    return true;
}

/* --- the bar --------------------------------------------------------------------------------------------- */

void utl_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct utl *u = arg;
    cli_bar_tell(&u->bar, done_bytes, total_bytes);
}

void utl_progress_end(struct utl *u)
{
    cli_bar_end(&u->bar);
}

/* --- the end of a job --------------------------------------------------------------------------------------- */

int utl_job_end(struct utl *u, int rc, struct errmsg *em)
{
    utl_progress_end(u);
    if (rc == 0) return CLI_OK;
    offline_advise(rc, em);
    return CLI_ERROR;
}

/* --- commands that libcore has ------------------------------------------------------------------------------ */

/* Takes the bar away before words come. */
static int end(struct utl *u, int status)
{
    utl_progress_end(u);
    return status;
}

int utl_status(void *arg, struct cli_call *call, struct errmsg *em)
{
    utl_begin(arg, call);
    return end(arg, offline_run_status(arg, call, em));
}

int utl_hashkv(void *arg, struct cli_call *call, struct errmsg *em)
{
    utl_begin(arg, call);
    return end(arg, offline_run_hashkv(arg, call, em));
}

int utl_get(void *arg, struct cli_call *call, struct errmsg *em)
{
    utl_begin(arg, call);
    return end(arg, offline_run_get(arg, call, em));
}

int utl_export(void *arg, struct cli_call *call, struct errmsg *em)
{
    utl_begin(arg, call);
    return end(arg, offline_run_export(arg, call, em));
}

int utl_diff(void *arg, struct cli_call *call, struct errmsg *em)
{
    utl_begin(arg, call);
    return end(arg, offline_run_diff(arg, call, em));
}

/* --- version -------------------------------------------------------------------------------------- */

int utl_version(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl *u = arg;
    (void)em;
    cli_printf(&u->out, "%s version: %s\nAPI version: %s\n", call->program->name, UTL_VERSION,
               UPSTREAM_API_VERSION);
    return CLI_OK;
}
