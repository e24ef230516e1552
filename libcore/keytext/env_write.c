/* Checking and quoting variables; see env_write.h. */
#include "keytext/env_write.h"

#include "base/text.h"
#include "keytext/keytext_int.h"

enum {
    EXEC_BYTES_MAX = 128 * 1024 - 1, /* of NAME=VALUE; Linux's MAX_ARG_STRLEN has its NUL too */
    DOCKER_BYTES_MAX = 64 * 1024 - 1 /* likewise; Go's bufio.MaxScanTokenSize has the newline */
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

static bool is_word(struct bytes s, const char *marks)
{
    for (size_t i = 0; i < s.len; i++) {
        if (!keytext__is_alnum(s.data[i]) && memchr(marks, s.data[i], strlen(marks)) == NULL)
            return false;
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
        const bool has_rest = at[start.len] == '*' && name.len > start.len;
        if (bytes_eq(bytes_of(name.data, has_rest ? start.len : name.len), start)) return true;
    }
    return false;
}

/* --- formats ---------------------------------------------------------------------------------- */

struct keytext_format {
    const char *name;
    size_t bytes_max;                    /* of NAME=VALUE */
    const char *before, *equals, *after; /* around the name and the value */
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

static const struct keytext_format FORMATS[] = {
    {"shell", SIZE_MAX, "export ", "='", "'", NULL, shell_spelling},
    {"systemd", EXEC_BYTES_MAX, "", "=\"", "\"", check_for_systemd, systemd_spelling},
    {"docker", DOCKER_BYTES_MAX, "", "=", "", check_for_docker, NULL}};

const struct keytext_format keytext_for_command = {"a command", EXEC_BYTES_MAX, "",  "=",
                                                   "",          NULL,           NULL};

const struct keytext_format *keytext_format_named(struct bytes name)
{
    for (size_t i = 0; i < sizeof FORMATS / sizeof *FORMATS; i++) {
        if (bytes_eq(name, bytes_str(FORMATS[i].name))) return &FORMATS[i];
    }
    return NULL;
}

static int put_value(const struct keytext_format *f, struct bytes value, struct buf *out)
{
    size_t from = 0;
    for (size_t i = 0; f->spelling != NULL && i < value.len; i++) {
        const char *spelling = f->spelling(value, i);
        if (spelling == NULL) continue;
        int rc = buf_put(out, value.data + from, i - from);
        if (rc == 0) rc = buf_put_str(out, spelling);
        if (rc < 0) return rc;
        from = i + 1;
    }
    return from < value.len ? buf_put(out, value.data + from, value.len - from) : 0;
}

int keytext_put_variable(const struct keytext_writer *w, struct bytes name, struct bytes value,
                         struct buf *out)
{
    int rc = buf_put_str(out, w->format->before);
    if (rc == 0) rc = buf_put_bytes(out, name);
    if (rc == 0) rc = buf_put_str(out, w->format->equals);
    if (rc == 0) rc = put_value(w->format, value, out);
    return rc < 0 ? rc : buf_put_str(out, w->format->after);
}

/* --- checking --------------------------------------------------------------------------------- */

static int check_value(const struct keytext_format *f, struct bytes name, struct bytes value,
                       struct errmsg *em)
{
    if (value.len > 0 && memchr(value.data, '\0', value.len) != NULL)
        return KEYTEXT__INVALID(em, "the value contains NUL, which a variable cannot");
    for (size_t at = 0, size = 0; f->check != NULL && at < value.len; at += size) {
        const uint32_t rune = text_rune(bytes_of(value.data + at, value.len - at), &size);
        const char *problem = rune == TEXT_RUNE_BAD && size == 1
                                  ? "is not UTF-8"
                                  : f->check(rune, at + 1 == value.len);
        if (problem != NULL)
            return KEYTEXT__INVALID(
                em, "the value %s, which %s cannot read; skip the key with --exclude", problem,
                f->name);
    }
    if (name.len + 1 + value.len <= f->bytes_max) return 0;
    return KEYTEXT__INVALID(em,
                            "%s takes at most %zu bytes of NAME=VALUE; skip the key with --exclude",
                            f->name, f->bytes_max);
}

static bool is_allowed(const struct keytext_writer *w, struct bytes name)
{
    for (size_t i = 0; i < w->allowed_count; i++) {
        if (bytes_eq(w->allowed[i], name)) return true;
    }
    return false;
}

int keytext_check_variable(const struct keytext_writer *w, struct bytes name, struct bytes value,
                           struct errmsg *em)
{
    if (name.len == 0 || keytext__is_digit(name.data[0]) || !is_word(name, "_")) {
        if (w->skips_invalid) return 0;
        return KEYTEXT__INVALID(
            em, "the part after the prefix is not a variable name, which has only letters, "
                "digits and _, and does not begin with a digit; --skip-invalid skips such keys");
    }
    if (check_value(w->format, name, value, em) < 0) return E_INVAL;
    if (!is_special(name, value) || is_allowed(w, name)) return 1;
    return KEYTEXT__INVALID(em,
                            "this variable can make a shell run commands; if you trust the key's "
                            "writers, add --allow-name %.*s",
                            (int)name.len, (const char *)name.data);
}
