/* Where the password of --user comes from, and how secrets are kept out of the process list. */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <unistd.h>

#include "../ctl.h"
#include "base/secret.h"
#include "os/file_util.h"
#include "os/tty.h"
#include "pb/pack.h"

enum { SECRET_BYTES_MAX = 64 * 1024 };

static const char PROMPT[] = "Password: ";
static const char NO_PASSWORD[] =
    "--user takes the first line of standard input for its password, but that line is a record; "
    "give the password with --password-file";

struct bytes ctl_trim(struct bytes s)
{
    static const char BLANKS[] = " \t\r\n";
    while (s.len > 0 && memchr(BLANKS, s.data[0], sizeof BLANKS - 1) != NULL) {
        s = bytes_of(s.data + 1, s.len - 1);
    }
    while (s.len > 0 && memchr(BLANKS, s.data[s.len - 1], sizeof BLANKS - 1) != NULL) {
        s.len--;
    }
    return s;
}

/* ---- the process list ---- */

void ctl_hide_argument(struct ctl *ctl, const char *word)
{
    /* A password with an @ is already hidden in part, so only the name is compared. */
    const size_t name_len = strcspn(word, ":");
    for (char **shown = ctl->shown_words; *shown != NULL; shown++) {
        if (strncmp(*shown, word, name_len + 1) == 0) secret_hide_after_colon(*shown);
    }
}

/* ---- prompts ---- */

bool ctl_has_own_output(const struct ctl *ctl, struct cli_call *call)
{
    static const char *const FLAGS[] = {"null", "raw", "escape", "format"};
    const struct cli_command *c = call->command;
    for (size_t i = 0; i < sizeof FLAGS / sizeof *FLAGS; i++) {
        if (ctl_flag_given(call, FLAGS[i])) return true;
    }
    if (call->group != NULL && strcmp(call->group->name, "snapshot") == 0)
        return call->args.count == 1 && bytes_eq(call->args.items[0], bytes_str("-"));
    return c->exact || c->run == ctl_export_command.run || c->run == ctl_import_command.run ||
           bytes_eq(ctl->globals.write_out, bytes_str("jsonl"));
}

/* A program that reads the errors as JSON gets no prompt among them. */
static void put_prompt(struct ctl *ctl, struct bytes text)
{
    if (!ctl->prompts_aside) {
        cli_put_bytes(&ctl->out, text);
        (void)cli_out_flush(&ctl->out);
    } else if (!ctl->err.json_messages || isatty(STDIN_FILENO) == 1) {
        (void)file_write_fd(STDERR_FILENO, text);
    }
}

static bool is_assignment(struct bytes line)
{
    size_t at = key_has_prefix(line, bytes_str("export ")) ? strlen("export ") : 0;
    const size_t start = at;
    while (at < line.len && (isalnum(line.data[at]) || strchr("_.- ", line.data[at]) != NULL))
        at++;
    return at > start && at < line.len && line.data[at] == '=';
}

static bool reads_variables(struct cli_call *call)
{
    return ctl_flag_given(call, "env") || ctl_flag_given(call, "env-format");
}

static bool is_stored(struct ctl *ctl, struct bytes key)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(key);
    request.count_only = true;
    const Etcdserverpb__RangeResponse *r = ctl_call(ctl, NULL, &request.base, &(struct errmsg){""});
    return r != NULL && r->count > 0;
}

/* Any line can be a key, but skipping one that does not exist changes nothing. */
static bool is_record(struct ctl *ctl, struct bytes line, struct cli_call *call)
{
    if (ctl_flag_given(call, "lines")) return ctl->client != NULL && is_stored(ctl, line);
    if (ctl_flag_given(call, "escape")) return memchr(line.data, '\t', line.len) != NULL;
    line = ctl_trim(line);
    if (key_has_prefix(line, bytes_str("\xef\xbb\xbf")))
        line = bytes_of(line.data + 3, line.len - 3);
    if (reads_variables(call)) return is_assignment(line);
    return key_has_prefix(line, bytes_str("{")) && line.data[line.len - 1] == '}' &&
           memchr(line.data, '"', line.len) != NULL && memchr(line.data, ':', line.len) != NULL;
}

static bool reads_files(struct cli_call *call)
{
    return ctl_flag_given(call, "dir") ||
           (call->args.count > 0 && !bytes_eq(call->args.items[0], bytes_str("-")));
}

/* The commands that read records are those that write them in batches, and get --lines. */
int ctl_refuse_piped_record(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const bool reads = cli_flags_named(&call->flags, bytes_str("batch"), NULL) != NULL ||
                       ctl_flag_given(call, "lines");
    if (ctl->piped_line.len == 0 || !reads || reads_files(call) ||
        !is_record(ctl, ctl->piped_line, call))
        return CLI_OK;
    if (!reads_variables(call)) return cli_fail(em, CLI_BAD_ARGS, "%s", NO_PASSWORD);
    /* Ordinary passwords have this form too, as base64 does. */
    ctl->doubts_piped_line = true;
    cli_warn(&ctl->err, "--user takes the first line of standard input for its password, although "
                        "it looks like NAME=VALUE; if it is a variable, use --password-file");
    return CLI_OK;
}

/* ---- reading ---- */

/* Gives one line of `fd`, without its line end, followed by a NUL. */
static int read_line(struct ctl *ctl, int fd, struct bytes *out)
{
    struct alloc alloc = arena_alloc(&ctl->arena);
    struct buf line;
    buf_init(&line, &alloc, SECRET_BYTES_MAX);
    int rc = fcntl(fd, F_GETFD) < 0 ? E_NOTFOUND : tty_read_secret(fd, &line);
    if (rc < 0) return rc;
    if (line.len > 0 && line.data[line.len - 1] == '\r') line.len--;
    if (line.len > 0 && memchr(line.data, 0, line.len) != NULL) return E_INVAL;
    *out = arena_copy(&ctl->arena, buf_bytes(&line));
    return out->data == NULL ? E_NOMEM : 0;
}

int ctl_ask_secret(struct ctl *ctl, struct bytes prompt, struct bytes *out, struct errmsg *em)
{
    if (ctl->never_prompts) return cli_fail(em, CLI_BAD_ARGS, "a password is needed");
    put_prompt(ctl, prompt);
    int rc = read_line(ctl, STDIN_FILENO, out);
    if (prompt.len > 0) put_prompt(ctl, bytes_str("\n"));
    if (rc == 0 && isatty(STDIN_FILENO) != 1) ctl->piped_line = *out;
    if (rc == E_INVAL && bytes_eq(prompt, bytes_str(PROMPT))) /* the line has a NUL */
        return cli_fail(em, CLI_BAD_ARGS, "%s", NO_PASSWORD);
    if (rc == E_TOOBIG)
        return cli_fail(em, CLI_BAD_ARGS, "the password is longer than %d bytes, the limit",
                        (int)SECRET_BYTES_MAX);
    return rc < 0 ? cli_fail(em, CLI_BAD_ARGS, "failed to ask password: %s", err_text(rc)) : CLI_OK;
}

/* Returns a descriptor, or an error with the file named in `em`. The file may be a pipe. */
static int open_file(const char *path, struct errmsg *em)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) return fd;
    int rc = err_from_errno(errno);
    errmsg_set(em, "open %s: %s", path, err_text(rc));
    return rc;
}

int ctl_read_file(const char *path, struct buf *out, struct errmsg *em)
{
    int fd = open_file(path, em);
    if (fd < 0) return fd;
    int rc = file_read_fd(fd, out, em);
    (void)close(fd);
    if (rc < 0) errmsg_prefix(em, "%s", path);
    return rc;
}

static const char *why_no_password(int rc)
{
    if (rc == E_NOTFOUND) return "not an open descriptor";
    if (rc == E_INVAL) return "the password contains NUL";
    return rc < 0 ? err_text(rc) : "the first line is empty";
}

static int read_password(struct ctl *ctl, const char *flag, int fd, struct bytes *out,
                         struct errmsg *em)
{
    int rc = read_line(ctl, fd, out);
    if (rc == 0 && out->len > 0) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "%s: %s", flag, why_no_password(rc));
}

int ctl_read_password(struct ctl *ctl, const char *flag, const char *path, struct bytes *out,
                      struct errmsg *em)
{
    int fd = open_file(path, em);
    if (fd < 0) return CLI_BAD_ARGS;
    int status = read_password(ctl, flag, fd, out, em);
    (void)close(fd);
    return status;
}

/* Moves the first line of --password-file or --password-fd into `password`. */
static int load_password(struct ctl *ctl, struct errmsg *em)
{
    struct ctl_globals *g = &ctl->globals;
    bool named = g->password_file.len > 0;
    const char *flag = named ? "--password-file" : "--password-fd";
    if (g->password.len > 0 || (named && g->password_fd != -1)) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "give only one of --password, --password-file and --password-fd");
    }
    if (g->user.len == 0) return cli_fail(em, CLI_BAD_ARGS, "%s needs --user", flag);
    int fd = g->password_fd >= 0 && g->password_fd <= INT_MAX ? (int)g->password_fd : -1;
    int status = named ? ctl_read_password(ctl, flag, cli_text(g->password_file), &g->password, em)
                       : read_password(ctl, flag, fd, &g->password, em);
    if (status != CLI_OK) return status;
    if (!named) ctl->password_fd = fd;
    ctl->login.file = named ? cli_text(g->password_file) : NULL;
    g->password_file = BYTES_EMPTY;
    g->password_fd = -1;
    return CLI_OK;
}

int ctl_login_of(struct ctl *ctl, struct bytes user, struct bytes password, const char *prompt,
                 struct ctl_login *out, struct errmsg *em)
{
    if (user.len == 0) return CLI_OK;
    const uint8_t *colon = memchr(user.data, ':', user.len);
    if (password.len == 0 && colon != NULL) {
        password = bytes_of(colon + 1, user.len - (size_t)(colon - user.data) - 1);
        user.len = (size_t)(colon - user.data);
    } else if (password.len == 0) {
        const int status = ctl_ask_secret(ctl, bytes_str(prompt), &password, em);
        if (status != CLI_OK) return status;
        password = arena_copy(&ctl->arena, ctl_trim(password));
        if (password.data == NULL) return cli_fail_rc(em, E_NOMEM);
    }
    out->user = (const char *)arena_copy(&ctl->arena, user).data;
    out->password = cli_text(password); /* each of its sources ends with a NUL */
    return out->user != NULL ? CLI_OK : cli_fail_rc(em, E_NOMEM);
}

int ctl_credentials(struct ctl *ctl, struct errmsg *em)
{
    const struct ctl_globals *g = &ctl->globals;
    if (g->token.len > 0) return CLI_OK;
    int status = g->password_file.len > 0 || g->password_fd != -1 ? load_password(ctl, em) : CLI_OK;
    return status == CLI_OK ? ctl_login_of(ctl, g->user, g->password, PROMPT, &ctl->login, em)
                            : status;
}
