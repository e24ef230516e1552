/* export --env: assignments that a POSIX shell can evaluate, and that import --env reads back. */
#include <ctype.h>

#include "../key_call.h"
#include "export.h"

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
    "path ";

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

static bool is_among(const struct cli_words *names, struct bytes name)
{
    for (size_t i = 0; i < names->count; i++) {
        if (bytes_eq(names->items[i], name)) return true;
    }
    return false;
}

struct variables {
    struct cli_words allowed;
    struct cli_out *out;
};

static int check_variable(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    const struct variables *v = arg;
    if (name.len == 0 || isdigit(name.data[0]) || !is_word(name, "_")) {
        errmsg_set(em, "the part after the prefix is not a variable name, which has only letters, "
                       "digits and _, and does not begin with a digit");
    } else if (value.len > 0 && memchr(value.data, '\0', value.len) != NULL) {
        errmsg_set(em, "the value contains NUL, which a variable cannot");
    } else if (is_special(name, value) && !is_among(&v->allowed, name)) {
        errmsg_set(em,
                   "this variable can make a shell run commands; if you trust the key's "
                   "writers, add --allow-name %.*s",
                   (int)name.len, (const char *)name.data);
    } else {
        return 0;
    }
    return E_INVAL;
}

static int print_variable(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct cli_out *out = ((const struct variables *)arg)->out;
    /* Safety does not rest on the server's returning the same keys twice. */
    int rc = check_variable(arg, name, value, em);
    if (rc < 0) return rc;
    cli_put(out, "export ");
    cli_put_bytes(out, name);
    cli_put(out, "='");
    for (size_t from = 0, i = 0; i < value.len; i++) {
        const uint8_t c = value.data[i];
        if (c != '\'' && c != '\r' && i + 1 < value.len) continue;
        cli_put_bytes(out, bytes_of(value.data + from, i + 1 - from));
        if (c == '\'') cli_put(out, "\\''");
        if (c == '\r') cli_put(out, "'\"\"'"); /* import would drop a CR at the end of a line */
        from = i + 1;
    }
    cli_put(out, "'\n");
    return 0;
}

int export_env(struct key_pager *keys, struct cli_words allowed, struct errmsg *em)
{
    struct variables v = {allowed, &keys->ctl->out};
    int status = export_pass(keys, em, check_variable, &v);
    return status == CLI_OK ? export_pass(keys, em, print_variable, &v) : status;
}
