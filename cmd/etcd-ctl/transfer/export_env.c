/* export --env: variables for a command, or in a file that a shell, systemd or Docker reads. */
#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "../child.h"
#include "../keys/call.h"
#include "../settings/context.h"
#include "base/text.h"
#include "export.h"

enum {
    EXEC_BYTES_MAX = 128 * 1024 - 1,  /* of NAME=VALUE; Linux's MAX_ARG_STRLEN has its NUL too */
    DOCKER_BYTES_MAX = 64 * 1024 - 1, /* likewise; Go's bufio.MaxScanTokenSize has the newline */
    SETTINGS_BYTES_MAX = 8 * 1024 * 1024, /* of all variables of a command; Linux takes less */
    EXIT_CANNOT_RUN = 126,                /* as those of env(1) */
    EXIT_NO_PROGRAM = 127
};

/* Quoting does not make these safe. A final * matches any rest. */
static const char SPECIAL_NAMES[] =
    /* Bash, ksh or zsh evaluates the value as arithmetic, in which a[$(command)] runs. */
    "ARGC BASHPID COLUMNS EGID EPOCHREALTIME EPOCHSECONDS ERRNO EUID FUNCNEST GID HISTCMD HISTSIZE "
    "JOBMAX KEYTIMEOUT LINENO LINES LISTMAX MAILCHECK OPTIND PPID RANDOM SAVEHIST SECONDS SHLVL "
    "SRANDOM TMOUT TRY_BLOCK_* TTYIDLE UID ZLE_* ZSH_* BAUD DIRSTACKSIZE LOGCHECK PERIOD "
    "REPORTMEMORY REPORTTIME status "
    /* The value is expanded or run later. */
    "BASH_* ENV FCEDIT MAILPATH NULLCMD PROMPT PROMPT2 PROMPT3 PROMPT4 PROMPT_COMMAND "
    "PROMPT_EOL_MARK PS0 PS1 PS2 PS3 PS4 READNULLCMD RPROMPT* RPS1 RPS2 SPROMPT STTY prompt "
    /* The value decides how commands are parsed, or which code they load. */
    "BASHOPTS CDPATH EXECIGNORE FPATH GCONV_PATH GLOBIGNORE HISTFILE HOME IFS LD_AUDIT "
    "LD_LIBRARY_PATH LD_PRELOAD MODULE_PATH PATH SHELL SHELLOPTS ZDOTDIR cdpath fpath module_path "
    "path fish_complete_path fish_function_path fish_user_paths ";

/* Ends the output of an export that has failed. A shell fails with it, and import rejects it. */
static const char INCOMPLETE[] = "false the export is incomplete\n";

static bool is_word(struct bytes s, const char *marks)
{
    for (size_t i = 0; i < s.len; i++) {
        if (!isalnum(s.data[i]) && memchr(marks, s.data[i], strlen(marks)) == NULL) return false;
    }
    return true;
}

static bool is_special(struct bytes name, struct bytes value)
{
    /* ENV=production is common, and has nothing to expand. */
    if (bytes_eq(name, bytes_str("ENV")) && is_word(value, "_-")) return false;
    for (const char *at = SPECIAL_NAMES; *at != '\0'; at = strchr(at, ' ') + 1) {
        if (*at != (char)name.data[0]) continue;
        const struct bytes start = bytes_of(at, strcspn(at, "* "));
        if (at[start.len] == '*' ? key_has_prefix(name, start) : bytes_eq(name, start)) return true;
    }
    return false;
}

/* --- formats ---------------------------------------------------------------------------------- */

struct format {
    const char *name;
    size_t bytes_max;                    /* of NAME=VALUE */
    const char *before, *equals, *after; /* around the name and the value; NULL stands for NUL */
    /* Returns why the reader cannot get this character of a value, or NULL. May be NULL. */
    const char *(*check)(uint32_t rune, bool is_last);
    /* Returns what stands for the byte at `i`, or NULL for the byte itself. May be NULL. */
    const char *(*spelling)(struct bytes value, size_t i);
};

/* Inside single quotes. */
static const char *shell_spelling(struct bytes value, size_t i)
{
    const uint8_t next = i + 1 < value.len ? value.data[i + 1] : '\'';
    if (value.data[i] == '\'') return "'\\''";
    if (value.data[i] == '\r') return "\r'\"\"'"; /* import would drop a CR at the end of a line */
    /* In fish, \\ and \' are escapes even there. */
    return value.data[i] == '\\' && (next == '\\' || next == '\'') ? "'\"\\\\\"'" : NULL;
}

/* See EnvironmentFile= in systemd.exec(5). */
static const char *check_for_systemd(uint32_t rune, bool is_last)
{
    if (rune == 0xfeff || (rune >= 0xfdd0 && rune <= 0xfdef) || (rune & 0xfffe) == 0xfffe)
        return "contains a byte order mark or a Unicode noncharacter";
    return NULL;
}

static const char *systemd_spelling(struct bytes value, size_t i)
{
    static const char *const ESCAPES[UINT8_MAX + 1] = {
        ['"'] = "\\\"", ['\\'] = "\\\\", ['`'] = "\\`", ['$'] = "\\$"};
    return ESCAPES[value.data[i]];
}

/* `docker run --env-file` knows no quotes or escapes, and drops a CR at the end of a line. */
static const char *check_for_docker(uint32_t rune, bool is_last)
{
    return rune == '\n' || (rune == '\r' && is_last) ? "contains a line break" : NULL;
}

static const struct format FORMATS[] = {
    {"shell", SIZE_MAX, "export ", "='", "'\n", NULL, shell_spelling},
    {"systemd", EXEC_BYTES_MAX, "", "=\"", "\"\n", check_for_systemd, systemd_spelling},
    {"docker", DOCKER_BYTES_MAX, "", "=", "\n", check_for_docker, NULL}};

static const struct format FOR_COMMAND = {"a command", EXEC_BYTES_MAX, "", "=", NULL, NULL, NULL};

static void put_variable(struct cli_out *out, const struct format *f, struct bytes name,
                         struct bytes value)
{
    size_t from = 0;
    cli_printf(out, "%s%.*s%s", f->before, (int)name.len, (const char *)name.data, f->equals);
    for (size_t i = 0; f->spelling != NULL && i < value.len; i++) {
        const char *spelling = f->spelling(value, i);
        if (spelling == NULL) continue;
        cli_put_shown(out, bytes_of(value.data + from, i - from));
        cli_put_shown(out, bytes_str(spelling));
        from = i + 1;
    }
    if (from < value.len) cli_put_shown(out, bytes_of(value.data + from, value.len - from));
    cli_put_bytes(out, f->after != NULL ? bytes_str(f->after) : bytes_of("", 1));
}

/* --- the variables ---------------------------------------------------------------------------- */

struct variables {
    struct export_job *job;
    const struct format *format;
    size_t count;
    struct cli_out *out; /* NULL: they are only checked */
};

static int check_value(const struct format *f, struct bytes name, struct bytes value,
                       struct errmsg *em)
{
    if (value.len > 0 && memchr(value.data, '\0', value.len) != NULL)
        return CLI_INVALID(em, "the value contains NUL, which a variable cannot");
    for (size_t at = 0, size = 0; f->check != NULL && at < value.len; at += size) {
        const uint32_t rune = text_rune(bytes_of(value.data + at, value.len - at), &size);
        const char *problem = rune == TEXT_RUNE_BAD && size == 1
                                  ? "is not UTF-8"
                                  : f->check(rune, at + 1 == value.len);
        if (problem != NULL)
            return CLI_INVALID(em,
                               "the value %s, which %s cannot read; skip the key with --exclude",
                               problem, f->name);
    }
    if (name.len + 1 + value.len <= f->bytes_max) return 0;
    return CLI_INVALID(em, "%s takes at most %zu bytes of NAME=VALUE; skip the key with --exclude",
                       f->name, f->bytes_max);
}

/* Returns 1 if the key becomes a variable, 0 if it is skipped, or E_INVAL. */
static int check_variable(const struct variables *v, struct bytes name, struct bytes value,
                          struct errmsg *em)
{
    if (name.len == 0 || isdigit(name.data[0]) || !is_word(name, "_")) {
        if (v->job->v->filter.skips_invalid) return 0;
        return CLI_INVALID(
            em, "the part after the prefix is not a variable name, which has only letters, "
                "digits and _, and does not begin with a digit; --skip-invalid skips such keys");
    }
    if (check_value(v->format, name, value, em) < 0) return E_INVAL;
    if (!is_special(name, value) || cli_words_have(&v->job->v->allowed, name)) return 1;
    return CLI_INVALID(em,
                       "this variable can make a shell run commands; if you trust the key's "
                       "writers, add --allow-name %.*s",
                       (int)name.len, (const char *)name.data);
}

/* Checks in every pass, so that safety does not rest on getting the same keys twice. */
static int take_variable(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct variables *v = arg;
    const int rc = check_variable(v, name, value, em);
    v->count += rc > 0;
    if (rc <= 0 || v->out == NULL) return rc < 0 ? rc : 0;
    put_variable(v->out, v->format, name, value);
    return v->out->fd < 0 ? v->out->rc : 0;
}

/* `status` is the result of the first pass. Returns an exit code. */
static int print_variables(struct variables *v, int status, struct errmsg *em)
{
    struct cli_out *out = v->out = &v->job->ctl->out;
    out->closer = "="; /* import rejects a line without it */
    export_hold_output(v->job->ctl);
    if (status == CLI_OK) status = export_pass(v->job, em, take_variable, v);
    if (status == CLI_OK) return CLI_OK;
    (void)cli_out_discard(out);
    cli_put(out, INCOMPLETE);
    return status;
}

/* --- the command ------------------------------------------------------------------------------ */

/* Returns only after a failure. As with env(1), an allowed PATH is used to find the command. */
static int run_command(struct variables *v, struct errmsg *em)
{
    struct ctl *ctl = v->job->ctl;
    const struct buf *settings = &v->out->buf;
    char **argv = child_argv(&ctl->arena, &v->job->command);
    int rc = argv == NULL ? -1 : 0;
    if (v->count == 0)
        cli_warn(&ctl->err, "the prefix has no keys; --strict-exit makes that an error");
    (void)cli_out_flush(&ctl->err);
    (void)cli_out_flush(&ctl->out);
    client_free(ctl->client);
    ctl->client = NULL;
    context_unset_credentials();
    if (ctl->password_fd > STDERR_FILENO) (void)close(ctl->password_fd);
    for (size_t at = 0; rc == 0 && at < settings->len;
         at += strlen((char *)settings->data + at) + 1)
        rc = putenv((char *)settings->data + at);
    if (rc != 0) return cli_fail_rc(em, E_NOMEM);
    (void)execvp(argv[0], argv);
    const int error = errno;
    errmsg_set(em, "cannot run %s: %s", argv[0], strerror(error));
    return error == ENOENT ? EXIT_NO_PROGRAM : EXIT_CANNOT_RUN;
}

int export_env(struct export_job *job, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = job->ctl;
    const struct alloc alloc = arena_alloc(&ctl->arena);
    const bool runs = job->command.count > 0;
    struct cli_out settings = {.fd = -1};
    struct variables v = {job, runs ? &FOR_COMMAND : NULL, 0, runs ? &settings : NULL};
    for (size_t i = 0; i < sizeof FORMATS / sizeof *FORMATS && !runs; i++) {
        if (bytes_eq(job->v->env_format, bytes_str(FORMATS[i].name))) v.format = &FORMATS[i];
    }
    if (v.format == NULL)
        return cli_fail(em, CLI_BAD_FEATURE, "`--env-format` must be shell, systemd or docker");
    buf_init(&settings.buf, &alloc, SETTINGS_BYTES_MAX);
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = export_pass(job, em, take_variable, &v);
    if (status == CLI_OK && v.count == 0 &&
        ctl_fail_if_strict(ctl, CLI_NOT_FOUND, "key not found", em) != CLI_OK)
        return CLI_NOT_FOUND;
    if (runs) return status == CLI_OK ? run_command(&v, em) : status;
    return print_variables(&v, status, em);
}
