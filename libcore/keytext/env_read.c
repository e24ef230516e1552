/* Reads the assignments of a .env file. There is no standard. KEYTEXT_DOTENV is what shells, Docker
 * Compose and the dotenv libraries have in common, without any expansion. KEYTEXT_SHELL gives the
 * same values, but refuses a line from which a shell would take another. The other two dialects are
 * those of `export --env-format`. See env_read.h. */
#include "keytext/env_read.h"

#include "keytext/keytext_int.h"

struct parser {
    const struct keytext_reader *r;
    struct bytes rest; /* of the current line */
    bool had_cr;       /* which was removed from its end */
    struct buf *out;   /* the key, and then the value */
    struct errmsg *em;
    size_t further_lines, further_bytes; /* after the first line */
    const char *doubt;      /* the first place that a shell takes differently; NULL: none */
    const char *unexpanded; /* as in struct keytext_assignment */
    bool is_command;        /* the line begins with "export NAME=", as only a shell's would */
    bool is_unit;           /* see keytext_read_as_unit(); the lines keep their CR */
};

enum { END = -1, MIB = 1024 * 1024 };

/* --- characters and names --------------------------------------------------------------------- */

static bool is_in(const struct parser *p, enum keytext_dialect dialect)
{
    return p->r->dialect == dialect;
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
    while (is_one_of(peek(p, len), p->is_unit ? " \t" : " \t\r"))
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
    return KEYTEXT__INVALID(p->em, "a variable cannot contain NUL; is this a .env file?");
}

static struct bytes take_word(struct parser *p)
{
    size_t len = 0;
    while (keytext__is_alnum(peek(p, len)) || is_one_of(peek(p, len), "_.-"))
        len++;
    const struct bytes word = take(p, len);
    if (!is_in(p, KEYTEXT_DOCKER)) (void)skip_blanks(p);
    return word;
}

static int take_name(struct parser *p)
{
    struct bytes name = take_word(p);
    if (bytes_eq(name, bytes_str("export")) && peek(p, 0) != '=' && !is_in(p, KEYTEXT_SYSTEMD)) {
        name = take_word(p);
        p->is_command = name.data + name.len == p->rest.data;
    }
    if (name.len == 0 || peek(p, 0) != '=')
        return KEYTEXT__INVALID(p->em,
                                "expected NAME=VALUE, with a name of letters, digits and _ . -");
    (void)take(p, 1);
    int rc = buf_put_bytes(p->out, p->r->prefix);
    return rc < 0 ? rc : buf_put_bytes(p->out, name);
}

/* --- values without quotes -------------------------------------------------------------------- */

static void note_doubt(struct parser *p, const char *text)
{
    if (p->doubt == NULL) p->doubt = text;
}

/* For what KEYTEXT_DOTENV defines, and so takes without a warning. */
static void note_difference(struct parser *p, const char *text)
{
    if (is_in(p, KEYTEXT_SHELL)) note_doubt(p, text);
}

static bool begins_assignment(const struct parser *p)
{
    size_t len = 0;
    while (keytext__is_alnum(peek(p, len)) || peek(p, len) == '_')
        len++;
    return len > 0 && !keytext__is_digit(peek(p, 0)) && peek(p, len) == '=';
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
    if (c == '~' && (before == END || before == ':') && !keytext__is_digit(peek(p, 1)))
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
    if (keytext__is_alnum(next) || is_one_of(next, "{([_$?!#*@-") ||
        (!is_quoted && is_one_of(next, "'\"")))
        note_difference(p, DOLLAR);
    if (is_in(p, KEYTEXT_DOTENV) && (is_one_of(next, "{(") || keytext__is_upper(next)))
        p->unexpanded = DOLLAR;
    if (peek(p, 0) == '`')
        note_doubt(p, "backticks neither quote nor run anything here; if you want them as they "
                      "are, put the value in single quotes");
    return buf_put_bytes(p->out, take(p, 1));
}

static int refuse_lone_cr(const struct parser *p)
{
    return KEYTEXT__INVALID(p->em, "a line ends with CR alone; convert it with `tr '\\r' '\\n'`");
}

static int take_bare(struct parser *p, int before)
{
    int rc = 0;
    for (const uint8_t *from = p->rest.data; rc == 0 && !at_end(p); from = p->rest.data) {
        const size_t blanks = (size_t)(p->rest.data - from);
        if (memchr(from, '\r', blanks) != NULL) return refuse_lone_cr(p);
        if (p->doubt == NULL) check_bare(p, blanks > 0 ? ' ' : before);
        before = peek(p, 0);
        rc = buf_put(p->out, from, blanks);
        if (rc == 0) rc = take_unexpanded(p, false);
    }
    return rc;
}

/* --- values in quotes ------------------------------------------------------------------------- */

/* Errors: E_EOF the text of a unit has ended; others. */
static int continue_line(struct parser *p)
{
    struct keytext_line line;
    const int rc = p->r->next_line(p->r->arg, &line, p->em);
    if (rc == 0) return p->is_unit ? E_EOF : KEYTEXT__INVALID(p->em, "the quote is never closed");
    if (rc < 0) return rc;
    p->rest = line.text;
    p->had_cr = line.had_cr;
    p->further_lines++;
    p->further_bytes += p->rest.len + 1;
    if (p->further_bytes > p->r->bytes_max)
        return KEYTEXT__INVALID(p->em, "the quote is not closed within %zu MiB, the limit",
                                p->r->bytes_max / MIB);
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
    if (is_in(p, KEYTEXT_SYSTEMD) && (!escapes || keytext__is_letter(next)))
        return buf_put_bytes(p->out, take(p, 1));
    if (!escapes) return take_unexpanded(p, true);
    if (keytext__is_letter(next))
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
            const char *line_end = is_in(p, KEYTEXT_SYSTEMD) && p->had_cr ? "\r\n" : "\n";
            rc = continue_line(p);
            if (rc == 0) rc = buf_put_str(p->out, line_end);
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
            rc = KEYTEXT__INVALID(p->em, "text follows the closing quote; quote the whole value");
        }
    }
    return rc;
}

/* --- assignments ------------------------------------------------------------------------------ */

/* Takes a character outside quotes, with the backslash before it. Drops an escaped line end. */
static int take_bare_for_systemd(struct parser *p)
{
    (void)take(p, peek(p, 0) == '\\');
    if (peek(p, 0) == END) return continue_line(p);
    const struct bytes c = take(p, 1);
    return p->is_unit && c.data[0] == '\r' ? 0 : buf_put_bytes(p->out, c);
}

/* Systemd has no comments after a value, and no quotes once it has begun without one. */
static int take_for_systemd(struct parser *p)
{
    int rc = 0;
    for ((void)skip_blanks(p); rc == 0 && is_one_of(peek(p, 0), "'\""); (void)skip_blanks(p))
        rc = take_string(p);
    size_t kept = p->out->len; /* without the final blanks */
    while (rc == 0 && peek(p, 0) != END && peek(p, 0) != '\r') {
        const bool is_blank = is_one_of(peek(p, 0), " \t");
        rc = take_bare_for_systemd(p);
        if (!is_blank) kept = p->out->len;
    }
    p->out->len = kept;
    return rc == 0 && peek(p, 0) == '\r' && !p->is_unit ? refuse_lone_cr(p) : rc;
}

static int take_value(struct parser *p)
{
    if (is_in(p, KEYTEXT_DOCKER)) return buf_put_bytes(p->out, p->rest);
    if (is_in(p, KEYTEXT_SYSTEMD)) return take_for_systemd(p);
    const bool apart = is_one_of(peek(p, 0), " \t");
    if (at_end(p)) return 0;
    return is_one_of(peek(p, 0), "'\"") ? take_quoted(p) : take_bare(p, apart ? ' ' : END);
}

static int check_doubt(const struct parser *p)
{
    if (p->doubt == NULL || !is_in(p, KEYTEXT_SHELL)) return 0;
    return KEYTEXT__INVALID(p->em,
                            "it is ambiguous: %s; if the file is not for a shell, add --env-format "
                            "dotenv, systemd or docker",
                            p->doubt);
}

int keytext_read_assignment(const struct keytext_reader *r, struct keytext_line line,
                            struct keytext_assignment *out, struct errmsg *em)
{
    struct parser p = {
        .r = r, .rest = line.text, .had_cr = line.had_cr, .out = r->scratch, .em = em};
    if (line.text.len == 0) return 0;
    int rc = check_line(&p);
    if (rc < 0 || at_end(&p) || is_one_of(peek(&p, 0), is_in(&p, KEYTEXT_SYSTEMD) ? "#;" : "#"))
        return rc;
    buf_reset(p.out);
    rc = take_name(&p);
    const size_t key_len = p.out->len;
    /* Export continues after a closing single quote, but never after a first double one. */
    const bool shows_end = peek(&p, 0) == '"' && !is_in(&p, KEYTEXT_DOCKER);
    if (rc == 0) rc = take_value(&p);
    if (rc == 0) rc = check_doubt(&p);
    if (rc < 0) return rc;
    *out =
        (struct keytext_assignment){.key = bytes_of(p.out->data, key_len),
                                    .value = bytes_of(p.out->data + key_len, p.out->len - key_len),
                                    .further_lines = p.further_lines,
                                    .text_bytes = line.text.len + p.further_bytes,
                                    .shows_end = shows_end,
                                    .doubt = p.doubt,
                                    .unexpanded = p.unexpanded};
    return 1;
}

int keytext_dialect_named(struct bytes name, enum keytext_dialect *out, struct errmsg *em)
{
    static const char *const NAMES[] = {[KEYTEXT_DOTENV] = "dotenv",
                                        [KEYTEXT_SHELL] = "shell",
                                        [KEYTEXT_SYSTEMD] = "systemd",
                                        [KEYTEXT_DOCKER] = "docker"};
    for (size_t i = 0; i < sizeof NAMES / sizeof *NAMES; i++) {
        if (!bytes_eq(name, bytes_str(NAMES[i]))) continue;
        *out = (enum keytext_dialect)i;
        return 0;
    }
    return KEYTEXT__INVALID(em, "`--env-format` must be shell, dotenv, systemd or docker");
}

/* --- the file of a unit ----------------------------------------------------------------------- */

/* `arg` is the rest of the text, whose `data` is NULL after the last line. */
static int split_line(void *arg, struct keytext_line *out, struct errmsg *em)
{
    struct bytes *text = arg;
    if (text->data == NULL) return 0;
    const uint8_t *end = memchr(text->data, '\n', text->len);
    const size_t len = end != NULL ? (size_t)(end - text->data) : text->len;
    *out = (struct keytext_line){.text = bytes_of(text->data, len)};
    *text = end != NULL ? bytes_of(end + 1, text->len - len - 1) : BYTES_EMPTY;
    return 1;
}

/* Takes the line up to the first of `stops`, or to its end. */
static struct bytes take_until(struct parser *p, const char *stops)
{
    size_t len = 0;
    while (peek(p, len) != END && !is_one_of(peek(p, len), stops))
        len++;
    return take(p, len);
}

/* Takes what precedes the next CR or the end of the line, and the further lines of a value. */
static int take_for_unit(struct parser *p, keytext_variable_fn each, void *arg)
{
    (void)skip_blanks(p);
    struct bytes name = take_until(p, is_one_of(peek(p, 0), "#;=") ? "\r" : "=\r");
    if (peek(p, 0) != '=') return 0;
    (void)take(p, 1);
    while (is_one_of(name.data[name.len - 1], " \t"))
        name.len--;
    buf_reset(p->out);
    const int rc = take_for_systemd(p);
    return rc < 0 && rc != E_EOF ? rc : each(arg, name, buf_bytes(p->out));
}

int keytext_read_as_unit(struct bytes text, struct buf *scratch, keytext_variable_fn each,
                         void *arg)
{
    const struct keytext_reader r = {
        .dialect = KEYTEXT_SYSTEMD, .bytes_max = SIZE_MAX, .next_line = split_line, .arg = &text};
    struct parser p = {.r = &r, .out = scratch, .is_unit = true};
    int rc = 0;
    if (text.len > 0) text.len = strnlen((const char *)text.data, text.len);
    while (rc == 0) {
        if (peek(&p, 0) == '\r') (void)take(&p, 1);
        if (peek(&p, 0) == END && continue_line(&p) == E_EOF) break;
        rc = take_for_unit(&p, each, arg);
    }
    return rc;
}
