/* Reads the assignments of a .env file. There is no standard: this is what shells, Docker Compose
 * and the dotenv libraries have in common, without any expansion. Errors never quote the input,
 * which often holds secrets. */
#include <ctype.h>

#include "bulk.h"

struct parser {
    struct bulk_in *in;
    struct bytes rest; /* of the current line */
    struct buf *out;   /* the key, and then the value */
    struct errmsg *em;
    size_t continued_bytes; /* of the lines after the first */
    const char *doubt;      /* the first place that other readers take differently; NULL: none */
};

enum { END = -1 };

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
    (void)skip_blanks(p);
    return word;
}

static int take_name(struct parser *p)
{
    struct bytes name = take_word(p);
    if (bytes_eq(name, bytes_str("export")) && peek(p, 0) != '=') name = take_word(p);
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

static bool begins_assignment(const struct parser *p)
{
    size_t len = 0;
    while (isalnum(peek(p, len)) || peek(p, len) == '_')
        len++;
    return len > 0 && !isdigit(peek(p, 0)) && peek(p, len) == '=';
}

/* Checks the next character of a value without quotes. C:\dir is common, and meant as it is. */
static void check_bare(struct parser *p, bool after_blank)
{
    if (peek(p, 0) == '\\' && peek(p, 1) == END) {
        note_doubt(p, "the final \\ is stored, and does not continue the line; put the value in "
                      "double quotes to join the lines, or in single quotes to keep the \\");
    } else if (peek(p, 0) == '\\' && is_one_of(peek(p, 1), " \t\\'\"`$#&;|<>()!*?")) {
        note_doubt(p, "\\ is stored as it is, and escapes nothing; put the value in single quotes, "
                      "without the \\ if it is not wanted");
    } else if (after_blank && begins_assignment(p)) {
        note_doubt(p, "a second NAME=VALUE is stored as part of the first value; give it a line of "
                      "its own, or put the whole value in quotes");
    }
}

/* Copies a character in a place where other readers would expand variables. */
static int take_unexpanded(struct parser *p)
{
    if (peek(p, 0) == '$' && (is_one_of(peek(p, 1), "{(") || isupper(peek(p, 1))))
        bulk_warn_once(
            p->in,
            "$ is stored as it is, not expanded; if you want that, put the value in single quotes");
    if (peek(p, 0) == '`')
        note_doubt(p, "backticks are stored as they are, and neither quote nor run anything; if "
                      "you want that, put the value in single quotes");
    return buf_put_bytes(p->out, take(p, 1));
}

static int take_bare(struct parser *p)
{
    int rc = 0;
    for (const uint8_t *from = p->rest.data; rc == 0 && !at_end(p); from = p->rest.data) {
        const size_t blanks = (size_t)(p->rest.data - from);
        if (memchr(from, '\r', blanks) != NULL)
            return CLI_INVALID(p->em,
                               "a line ends with CR alone; convert it with `tr '\\r' '\\n'`");
        check_bare(p, blanks > 0);
        rc = buf_put(p->out, from, blanks);
        if (rc == 0) rc = take_unexpanded(p);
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
    if (peek(p, 0) != '\\' || !is_one_of(next, FROM)) return take_unexpanded(p);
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
            rc = buf_put_u8(p->out, '\n');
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
        } else if (at_end(p) || peek(p, 0) == '#') {
            break;
        } else {
            rc = CLI_INVALID(p->em, "text follows the closing quote; quote the whole value");
        }
    }
    return rc;
}

static int take_value(struct parser *p, struct bytes line)
{
    const bool apart = is_one_of(peek(p, 0), " \t");
    const bool empty = at_end(p);
    if (is_one_of(peek(p, 0), "'\"")) return take_quoted(p);
    bulk_check_end(p->in, line, '=');
    if (empty) return 0;
    check_bare(p, apart);
    return take_bare(p);
}

int bulk_env_take(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    struct parser p = {.in = in, .rest = line, .out = &in->json.scratch, .em = em};
    int rc = check_line(&p);
    if (rc < 0 || at_end(&p) || peek(&p, 0) == '#') return rc;
    buf_reset(p.out);
    rc = take_name(&p);
    const size_t key_len = p.out->len;
    if (rc == 0) rc = take_value(&p, line);
    if (rc < 0) return rc;
    if (p.doubt != NULL) bulk_warn(in, p.doubt);
    *out = (struct cli_pair){.key = bytes_of(p.out->data, key_len),
                             .value = bytes_of(p.out->data + key_len, p.out->len - key_len),
                             .has_value = true};
    return 1;
}
