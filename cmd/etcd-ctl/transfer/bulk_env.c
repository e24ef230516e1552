/* Reads the assignments of a .env file. There is no standard. BULK_DOTENV is what shells, Docker
 * Compose and the dotenv libraries have in common, without any expansion. BULK_SHELL gives the same
 * values, but refuses a line from which a shell would take another. The other two dialects are
 * those of `export --env-format`. Errors never quote the input, which often holds secrets. */
#include <ctype.h>

#include "bulk.h"

struct parser {
    struct bulk_in *in;
    struct bytes rest; /* of the current line */
    struct buf *out;   /* the key, and then the value */
    struct errmsg *em;
    size_t continued_bytes; /* of the lines after the first */
    const char *doubt;      /* the first place that a shell takes differently; NULL: none */
    bool is_command;        /* the line begins with "export NAME=", as only a shell's would */
};

enum { END = -1 };

static bool is_in(const struct parser *p, enum bulk_dialect dialect)
{
    return p->in->o->dialect == dialect;
}

static int peek(const struct parser *p, size_t ahead)
{
    return ahead < p->rest.len ? p->rest.data[ahead] : END;
}

static struct bytes take(struct parser *p, size_t len)
{
    const struct bytes taken = bytes_of(p->rest.data, len);
    p->rest = bytes_of(p->rest.data + len, p->rest.len - len);
    return taken;
}

static bool is_one_of(int c, const char *set)
{
    return c > 0 && strchr(set, c) != NULL;
}

/* Returns whether there were any. */
static bool skip_blanks(struct parser *p)
{
    size_t len = 0;
    while (is_one_of(peek(p, len), " \t\r"))
        len++;
    return take(p, len).len > 0;
}

/* Returns whether only blanks and a comment are left, and skips the blanks. */
static bool at_end(struct parser *p)
{
    const bool apart = skip_blanks(p);
    return peek(p, 0) == END || (apart && peek(p, 0) == '#');
}

static int check_line(const struct parser *p)
{
    if (memchr(p->rest.data, '\0', p->rest.len) == NULL) return 0;
    return CLI_INVALID(p->em, "a variable cannot contain NUL; is this a .env file?");
}

static struct bytes take_word(struct parser *p)
{
    size_t len = 0;
    while (isalnum(peek(p, len)) || is_one_of(peek(p, len), "_.-"))
        len++;
    const struct bytes word = take(p, len);
    if (!is_in(p, BULK_DOCKER)) (void)skip_blanks(p);
    return word;
}

static int take_name(struct parser *p)
{
    struct bytes name = take_word(p);
    if (bytes_eq(name, bytes_str("export")) && peek(p, 0) != '=' && !is_in(p, BULK_SYSTEMD)) {
        name = take_word(p);
        p->is_command = name.data + name.len == p->rest.data;
    }
    if (name.len == 0 || peek(p, 0) != '=')
        return CLI_INVALID(p->em, "expected NAME=VALUE, with a name of letters, digits and _ . -");
    (void)take(p, 1);
    int rc = buf_put_bytes(p->out, p->in->o->plan.prefix);
    return rc < 0 ? rc : buf_put_bytes(p->out, name);
}

static void note_doubt(struct parser *p, const char *text)
{
    if (p->doubt == NULL) p->doubt = text;
}

/* For what BULK_DOTENV defines, and so takes without a warning. */
static void note_difference(struct parser *p, const char *text)
{
    if (is_in(p, BULK_SHELL)) note_doubt(p, text);
}

static bool begins_assignment(const struct parser *p)
{
    size_t len = 0;
    while (isalnum(peek(p, len)) || peek(p, len) == '_')
        len++;
    return len > 0 && !isdigit(peek(p, 0)) && peek(p, len) == '=';
}

/* Returns whether the next character is a > that a shell could act on. It could not without a word
 * after it, or after a <, as in A=<b>x. */
static bool redirects(const struct parser *p)
{
    struct parser after = *p;
    if (peek(p, 0) != '>' || memchr(p->out->data, '<', p->out->len) != NULL) return false;
    (void)take(&after, 1);
    return !at_end(&after);
}

/* Returns whether bash would take a list from the next character on: an array, or alternatives in
 * braces, which it expands only in the arguments of a command. */
static bool begins_list(const struct parser *p, int before)
{
    const bool is_array = peek(p, 0) == '(' && before == END;
    if (!is_array && (peek(p, 0) != '{' || !p->is_command)) return false;
    const uint8_t *end = memchr(p->rest.data, is_array ? ')' : '}', p->rest.len);
    if (end == NULL) return false;
    const size_t len = (size_t)(end - p->rest.data);
    if (is_array) return memchr(p->rest.data, '|', len) == NULL;
    return memchr(p->rest.data, ',', len) != NULL || memmem(p->rest.data, len, "..", 2) != NULL;
}

/* Returns how a shell would change the next character of a value without quotes, or NULL. `before`
 * is the character before it, or END. A line that no shell could take for one assignment, such as
 * A=two words or A=it's, has only one reading. */
static const char *shell_reading(const struct parser *p, int before)
{
    const int c = peek(p, 0);
    if (c == '\\') return "a shell would remove the \\; put the value in single quotes";
    if (c == ';') return "a shell would end the value at the ;, so put it in quotes";
    if (redirects(p)) return "a shell would end the value at the >, so put it in quotes";
    if (begins_list(p, before)) return "bash would take the value for a list; put it in quotes";
    if (c == '~' && (before == END || before == ':') && !isdigit(peek(p, 1)))
        return "a shell would expand the ~; write the path out, or put the value in quotes";
    if (is_one_of(c, "'\"") && memchr(p->rest.data + 1, c, p->rest.len - 1) != NULL)
        return "a shell would remove the quotes inside the value; put all of it in quotes";
    if (p->is_command && (is_one_of(before, " \t") || is_one_of(c, "&|<>()")))
        return "a shell would end the value at a blank or an operator; put it in quotes";
    return NULL;
}

/* Checks the next character of a value without quotes. */
static void check_bare(struct parser *p, int before)
{
    if (peek(p, 0) == '\\' && peek(p, 1) == END) {
        note_doubt(p, "the final \\ does not continue the line here; put the value in double "
                      "quotes to join the lines, or in single quotes to keep the \\");
    } else if (peek(p, 0) == '\\' && is_one_of(peek(p, 1), " \t\\'\"`$#&;|<>()!*?")) {
        note_doubt(p, "\\ escapes nothing here; put the value in single quotes, without the \\ if "
                      "it is not wanted");
    } else if (is_one_of(before, " \t") && begins_assignment(p)) {
        note_doubt(p, "a second NAME=VALUE is part of the first value here; give it a line of its "
                      "own, or put the whole value in quotes");
    } else {
        note_difference(p, shell_reading(p, before));
    }
}

/* Copies a character in a place where a shell would expand variables. */
static int take_unexpanded(struct parser *p, bool is_quoted)
{
    static const char DOLLAR[] =
        "$ is not expanded here; if you want it as it is, put the value in single quotes";
    const int next = peek(p, 0) == '$' ? peek(p, 1) : END;
    if (isalnum(next) || is_one_of(next, "{([_$?!#*@-") || (!is_quoted && is_one_of(next, "'\"")))
        note_difference(p, DOLLAR);
    if (is_in(p, BULK_DOTENV) && (is_one_of(next, "{(") || isupper(next)))
        bulk_warn_once(p->in, DOLLAR);
    if (peek(p, 0) == '`')
        note_doubt(p, "backticks neither quote nor run anything here; if you want them as they "
                      "are, put the value in single quotes");
    return buf_put_bytes(p->out, take(p, 1));
}

static int refuse_lone_cr(const struct parser *p)
{
    return CLI_INVALID(p->em, "a line ends with CR alone; convert it with `tr '\\r' '\\n'`");
}

static int take_bare(struct parser *p, int before)
{
    int rc = 0;
    for (const uint8_t *from = p->rest.data; rc == 0 && !at_end(p); from = p->rest.data) {
        const size_t blanks = (size_t)(p->rest.data - from);
        if (memchr(from, '\r', blanks) != NULL) return refuse_lone_cr(p);
        check_bare(p, blanks > 0 ? ' ' : before);
        before = peek(p, 0);
        rc = buf_put(p->out, from, blanks);
        if (rc == 0) rc = take_unexpanded(p, false);
    }
    return rc;
}

static int continue_line(struct parser *p)
{
    int rc = input_line(&p->in->input, &p->rest, p->em);
    p->in->continued++;
    if (rc == 0) return CLI_INVALID(p->em, "the quote is never closed");
    if (rc < 0) return rc;
    p->continued_bytes += p->rest.len + 1;
    if (p->continued_bytes > INPUT_REQUEST_BYTES_MAX)
        return CLI_INVALID(p->em, "the quote is not closed within %d MiB, the limit",
                           INPUT_REQUEST_BYTES_MAX / INPUT_MIB);
    return check_line(p);
}

/* Takes a character or an escape inside double quotes. An unknown escape keeps its backslash. */
static int take_escaped(struct parser *p)
{
    static const char FROM[] = "nrt\"\\$`";
    static const char TO[] = "\n\r\t\"\\$`";
    const int next = peek(p, 1);
    if (peek(p, 0) == '\\' && next == END) return continue_line(p);
    const bool escapes = peek(p, 0) == '\\' && is_one_of(next, FROM);
    if (is_in(p, BULK_SYSTEMD) && (!escapes || isalpha(next)))
        return buf_put_bytes(p->out, take(p, 1));
    if (!escapes) return take_unexpanded(p, true);
    if (isalpha(next))
        note_difference(p, "a shell would not take \\n, \\r or \\t for an escape; to keep the \\, "
                           "put the value in single quotes");
    (void)take(p, 2);
    return buf_put_u8(p->out, (uint8_t)TO[strchr(FROM, next) - FROM]);
}

/* Returns the number of characters from here that mean nothing special inside `quote`. */
static size_t plain_length(const struct parser *p, int quote)
{
    size_t len = 0;
    for (int c = peek(p, 0); c != END && c != quote; c = peek(p, ++len)) {
        if (quote == '"' && (c == '\\' || c == '$' || c == '`')) break;
    }
    return len;
}

static int take_string(struct parser *p)
{
    const int quote = take(p, 1).data[0];
    int rc = 0;
    while (rc == 0 && peek(p, 0) != quote) {
        const size_t plain = plain_length(p, quote);
        if (plain > 0) {
            rc = buf_put_bytes(p->out, take(p, plain));
        } else if (peek(p, 0) != END) {
            rc = take_escaped(p);
        } else {
            rc = buf_put_str(p->out, is_in(p, BULK_SYSTEMD) && p->in->input.had_cr ? "\r\n" : "\n");
            if (rc == 0) rc = continue_line(p);
        }
    }
    if (rc == 0) (void)take(p, 1);
    return rc;
}

/* Adjacent strings are joined, as in 'it'\''s', which is how a shell quotes an apostrophe. */
static int take_quoted(struct parser *p)
{
    int rc = 0;
    while (rc == 0) {
        if (is_one_of(peek(p, 0), "'\"")) {
            rc = take_string(p);
        } else if (peek(p, 0) == '\\' && peek(p, 1) == '\'') {
            rc = buf_put_u8(p->out, take(p, 2).data[1]);
        } else if (at_end(p)) {
            break;
        } else if (peek(p, 0) == '#') {
            note_difference(p, "a shell would take the # after the quote for a part of the value; "
                               "put a blank before a comment, or put the whole value in quotes");
            break;
        } else {
            rc = CLI_INVALID(p->em, "text follows the closing quote; quote the whole value");
        }
    }
    return rc;
}

/* Systemd has no comments after a value, and no quotes once it has begun without one. */
static int take_for_systemd(struct parser *p)
{
    int rc = 0;
    for ((void)skip_blanks(p); rc == 0 && is_one_of(peek(p, 0), "'\""); (void)skip_blanks(p))
        rc = take_string(p);
    size_t kept = p->out->len; /* without the final blanks */
    while (rc == 0 && peek(p, 0) != END) {
        if (peek(p, 0) == '\r') return refuse_lone_cr(p);
        const bool is_blank = is_one_of(peek(p, 0), " \t");
        (void)take(p, peek(p, 0) == '\\');
        rc = peek(p, 0) == END ? continue_line(p) : buf_put_bytes(p->out, take(p, 1));
        if (!is_blank) kept = p->out->len;
    }
    p->out->len = kept;
    return rc;
}

static int take_value(struct parser *p)
{
    if (is_in(p, BULK_DOCKER)) return buf_put_bytes(p->out, p->rest);
    if (is_in(p, BULK_SYSTEMD)) return take_for_systemd(p);
    const bool apart = is_one_of(peek(p, 0), " \t");
    if (at_end(p)) return 0;
    return is_one_of(peek(p, 0), "'\"") ? take_quoted(p) : take_bare(p, apart ? ' ' : END);
}

static int report_doubt(const struct parser *p)
{
    if (p->doubt == NULL) return 0;
    if (is_in(p, BULK_SHELL))
        return CLI_INVALID(p->em,
                           "it is ambiguous: %s; if the file is not for a shell, add --env-format "
                           "dotenv, systemd or docker",
                           p->doubt);
    bulk_warn(p->in, p->doubt);
    return 0;
}

int bulk_env_take(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    struct parser p = {.in = in, .rest = line, .out = &in->json.scratch, .em = em};
    int rc = check_line(&p);
    if (rc < 0 || at_end(&p) || is_one_of(peek(&p, 0), is_in(&p, BULK_SYSTEMD) ? "#;" : "#"))
        return rc;
    buf_reset(p.out);
    rc = take_name(&p);
    const size_t key_len = p.out->len;
    /* Export continues after a closing single quote, but never after a first double one. */
    const bool shows_end = peek(&p, 0) == '"' && !is_in(&p, BULK_DOCKER);
    if (rc == 0) rc = take_value(&p);
    if (rc == 0 && !shows_end) rc = bulk_check_end(in, line.len + p.continued_bytes, em);
    if (rc == 0) rc = report_doubt(&p);
    if (rc < 0) return rc;
    *out = (struct cli_pair){.key = bytes_of(p.out->data, key_len),
                             .value = bytes_of(p.out->data + key_len, p.out->len - key_len),
                             .has_value = true};
    return 1;
}

int bulk_env_dialect(struct bytes name, enum bulk_dialect *out, struct errmsg *em)
{
    static const char *const NAMES[] = {[BULK_DOTENV] = "dotenv",
                                        [BULK_SHELL] = "shell",
                                        [BULK_SYSTEMD] = "systemd",
                                        [BULK_DOCKER] = "docker"};
    for (size_t i = 0; i < sizeof NAMES / sizeof *NAMES; i++) {
        if (!bytes_eq(name, bytes_str(NAMES[i]))) continue;
        *out = (enum bulk_dialect)i;
        return CLI_OK;
    }
    return cli_fail(em, CLI_BAD_FEATURE, "`--env-format` must be shell, dotenv, systemd or docker");
}
