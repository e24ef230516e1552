/* export --env: variables for a command, or in a file that a shell, systemd or Docker reads. */
#include <errno.h>
#include <unistd.h>

#include "../child.h"
#include "../keys/call.h"
#include "../settings/context.h"
#include "base/map.h"
#include "export.h"
#include "keytext/env_write.h"
#include "os/heap.h"
#include "os/seed.h"

enum {
    SETTINGS_BYTES_MAX = 8 * 1024 * 1024, /* of all variables of a command; Linux takes less */
    EXIT_CANNOT_RUN = 126,                /* as those of env(1) */
    EXIT_NO_PROGRAM = 127
};

/* Ends the output of an export that has failed. A shell fails with it, and import rejects it. */
static const char INCOMPLETE[] = "false the export is incomplete\n";

struct variables {
    struct export_job *job;
    struct keytext_writer writer;
    size_t count;
    struct buf text; /* of the last variable; for a command of all, each ended by NUL */
    bool prints;
};

/* Checks in every pass, so that safety does not rest on getting the same keys twice. */
static int take_variable(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct variables *v = arg;
    const bool runs = v->job->command.count > 0;
    int rc = keytext_check_variable(&v->writer, name, value, em);
    v->count += rc > 0;
    if (rc <= 0 || (!runs && !v->prints)) return rc < 0 ? rc : 0;
    rc = keytext_put_variable(&v->writer, name, value, &v->text);
    if (rc < 0 || runs) return rc < 0 ? rc : buf_put_u8(&v->text, 0);
    cli_put_shown(&v->job->ctl->out, buf_bytes(&v->text));
    cli_put(&v->job->ctl->out, "\n");
    buf_reset(&v->text);
    return 0;
}

/* `status` is the result of the first pass. Returns an exit code. */
static int print_variables(struct variables *v, int status, struct errmsg *em)
{
    struct cli_out *out = &v->job->ctl->out;
    v->prints = true;
    out->closer = "="; /* import rejects a line without it */
    export_hold_output(v->job->ctl);
    if (status == CLI_OK) status = export_pass(v->job, em, take_variable, v);
    if (status == CLI_OK) return CLI_OK;
    (void)cli_out_discard(out);
    cli_put(out, INCOMPLETE);
    return status;
}

/* --- the command ------------------------------------------------------------------------------ */

static struct bytes name_of(const char *variable)
{
    return bytes_of(variable, strcspn(variable, "="));
}

/* Adds the variables to our own environment. putenv() would search all of that for each one. */
static int set_environment(const struct variables *v)
{
    struct map_bytes names;
    size_t count = 0;
    while (environ[count] != NULL)
        count++;
    char **all = arena_new(&v->job->ctl->arena, (count + v->count + 1) * sizeof *all);
    char *next = (char *)v->text.data;
    map_bytes_init(&names, &os_heap, os_seed());
    int rc = all == NULL ? E_NOMEM : map_bytes_reserve(&names, v->count);
    for (count = 0; rc == 0 && count < v->count; next += strlen(next) + 1) {
        all[count++] = next;
        rc = map_bytes_put(&names, name_of(next), next);
    }
    for (char **old = environ; rc == 0 && *old != NULL; old++) {
        if (map_bytes_get(&names, name_of(*old)) == NULL) all[count++] = *old;
    }
    map_bytes_deinit(&names);
    if (rc < 0) return rc;
    all[count] = NULL;
    environ = all;
    return 0;
}

/* Returns only after a failure. As with env(1), an allowed PATH is used to find the command. */
static int run_command(struct variables *v, struct errmsg *em)
{
    struct ctl *ctl = v->job->ctl;
    char **argv = child_argv(&ctl->arena, &v->job->command);
    if (v->count == 0)
        cli_warn(&ctl->err, "the prefix has no keys; --strict-exit makes that an error");
    (void)cli_out_flush(&ctl->err);
    (void)cli_out_flush(&ctl->out);
    client_free(ctl->client);
    ctl->client = NULL;
    context_unset_credentials();
    if (ctl->password_fd > STDERR_FILENO) (void)close(ctl->password_fd);
    if (argv == NULL || set_environment(v) < 0) return cli_fail_rc(em, E_NOMEM);
    (void)execvp(argv[0], argv);
    const int error = errno;
    errmsg_set(em, "cannot run %s: %s", argv[0], strerror(error));
    return error == ENOENT ? EXIT_NO_PROGRAM : EXIT_CANNOT_RUN;
}

static int deliver(struct variables *v, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = v->job->ctl;
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = export_pass(v->job, em, take_variable, v);
    if (status == CLI_OK && v->count == 0 &&
        ctl_fail_if_strict(ctl, CLI_NOT_FOUND, "key not found", em) != CLI_OK)
        return CLI_NOT_FOUND;
    if (v->job->command.count > 0) return status == CLI_OK ? run_command(v, em) : status;
    return print_variables(v, status, em);
}

int export_env(struct export_job *job, struct cli_call *call, struct errmsg *em)
{
    /* The environment points into the variables of a command, even if that cannot be run. */
    const struct alloc lasting = arena_alloc(&job->ctl->arena);
    const bool runs = job->command.count > 0;
    struct variables v = {
        .job = job,
        .writer = {.format = runs ? &keytext_for_command : keytext_format_named(job->v->env_format),
                   .allowed = job->v->allowed.items,
                   .allowed_count = job->v->allowed.count,
                   .skips_invalid = job->v->filter.skips_invalid}};
    if (v.writer.format == NULL)
        return cli_fail(em, CLI_BAD_FEATURE, "`--env-format` must be shell, systemd or docker");
    buf_init(&v.text, runs ? &lasting : &os_heap,
             runs ? SETTINGS_BYTES_MAX : KEY_RESPONSE_BYTES_MAX);
    const int status = deliver(&v, call, em);
    if (!runs) buf_deinit(&v.text);
    return status;
}
