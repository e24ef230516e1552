/* Reads standard input record by record; see input.h. */
#include "input.h"

#include <poll.h>
#include <unistd.h>

#include "base/err.h"
#include "base/file_type.h"
#include "cli/cli.h"
#include "os/file_util.h"
#include "os/heap.h"

enum { READ_BYTES = 256 * 1024, WIDE_UNITS_MIN = 4 };

void input_init(struct input *in, size_t record_bytes_max)
{
    *in = (struct input){.fd = STDIN_FILENO, .record_bytes_max = record_bytes_max};
    buf_init(&in->have, &os_heap, record_bytes_max + READ_BYTES);
}

void input_deinit(struct input *in)
{
    buf_deinit(&in->have);
}

bool input_ready(int fd, int timeout_ms)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    return poll(&p, 1, timeout_ms) > 0;
}

bool input_never_wait(void *arg)
{
    return input_ready(STDIN_FILENO, 0);
}

/* --- encodings -------------------------------------------------------------------------------- */

static bool starts_with(const struct input *in, const char *mark)
{
    size_t len = strlen(mark);
    return in->have.len >= len && memcmp(in->have.data, mark, len) == 0;
}

static bool has_utf8_mark(const struct input *in)
{
    return starts_with(in, "\xef\xbb\xbf");
}

static bool has_utf16_mark(const struct input *in)
{
    return starts_with(in, "\xff\xfe") || starts_with(in, "\xfe\xff");
}

/* Returns whether every other one of the first four bytes is NUL, starting with byte `zero`. */
static bool begins_wide(const struct input *in, size_t zero)
{
    const uint8_t *d = in->have.data;
    return in->have.len >= 4 && d[zero] == 0 && d[zero + 2] == 0 && d[1 - zero] != 0 &&
           d[3 - zero] != 0;
}

/* Little-endian UTF-16 without a mark has the bytes of a list of one-byte fields. It is taken for
 * UTF-16 when a key would be a slash, a line end or empty, or when a list of keys repeats one. */
static bool fields_look_wide(const struct input *in, size_t count)
{
    const uint8_t *d = in->have.data;
    bool seen[UINT8_MAX + 1] = {false};
    bool odd = false;
    size_t units = 0;
    for (; 2 * units + 1 < in->have.len && d[2 * units + 1] == 0; units++) {
        uint8_t c = d[2 * units];
        if (units % count != 0) continue;
        odd |= strchr("/\r\n", c) != NULL || (count == 1 && seen[c]);
        seen[c] = true;
    }
    return odd && units >= WIDE_UNITS_MIN && begins_wide(in, 1);
}

static int refuse_utf16(struct errmsg *em)
{
    return CLI_INVALID(em, "the input is UTF-16; convert it first with `iconv -f UTF-16 -t UTF-8`");
}

/* --- records ---------------------------------------------------------------------------------- */

static int read_more(struct input *in)
{
    buf_consume(&in->have, in->at);
    in->at = 0;
    if (in->have.len > in->record_bytes_max) return E_TOOBIG;
    int rc = buf_reserve(&in->have, READ_BYTES);
    if (rc < 0) return rc;
    if (in->wait != NULL && !in->wait(in->wait_arg)) return E_INTR;
    const ssize_t n = file_read_some(in->fd, in->have.data + in->have.len, READ_BYTES);
    if (n < 0) return (int)n;
    in->ended = n == 0;
    in->have.len += (size_t)n;
    in->read_bytes += (size_t)n;
    return 0;
}

/* Advances `*offset`, which counts from `at`, to the next `mark`. Returns 1, or 0 with the offset
 * of the end of the input. */
static int find(struct input *in, uint8_t mark, size_t *offset, struct errmsg *em)
{
    int rc = 0;
    while (rc == 0) {
        size_t left = in->have.len - in->at - *offset;
        const uint8_t *from = left == 0 ? NULL : in->have.data + in->at + *offset;
        const uint8_t *found = left == 0 ? NULL : memchr(from, mark, left);
        *offset += found == NULL ? left : (size_t)(found - from);
        if (found != NULL) return 1;
        if (in->ended) return 0;
        rc = read_more(in);
    }
    if (rc == E_TOOBIG) {
        errmsg_set(em, "longer than %zu MiB, the limit", in->record_bytes_max / INPUT_MIB);
    } else {
        errmsg_set(em, "cannot read %s: %s", in->fd == STDIN_FILENO ? "standard input" : "it",
                   err_text(rc));
    }
    return rc;
}

static int check_text_encoding(const struct input *in, struct errmsg *em)
{
    if (has_utf16_mark(in) || begins_wide(in, 0) || begins_wide(in, 1)) return refuse_utf16(em);
    size_t len = in->have.len < FILE_TYPE_HEAD_BYTES ? in->have.len : FILE_TYPE_HEAD_BYTES;
    /* Only binary data is checked: a line of text may happen to contain a magic number. */
    bool binary = len > 0 && memchr(in->have.data, '\0', len) != NULL;
    const char *type = binary ? file_type_explain(bytes_of(in->have.data, len)) : NULL;
    if (type == NULL) return 0;
    return CLI_INVALID(em, "the input is %s", type);
}

/* Returns whether the whole input, which has no LF, is several lines that end with CR. */
static bool has_cr_lines(const struct input *in)
{
    return in->have.len > 1 && memchr(in->have.data, '\r', in->have.len - 1) != NULL;
}

int input_line(struct input *in, struct bytes *out, struct errmsg *em)
{
    size_t len = 0;
    int found = find(in, '\n', &len, em);
    if (found < 0) return found;
    if (!in->checked) {
        if (check_text_encoding(in, em) < 0) return E_INVAL;
        if (found == 0 && has_cr_lines(in))
            return CLI_INVALID(
                em, "the lines end with CR alone; convert them first with `tr '\\r' '\\n'`");
        in->at = has_utf8_mark(in) ? 3 : 0;
        len -= in->at;
        in->checked = true;
    }
    if (found == 0 && len == 0) return 0;
    *out = bytes_of(in->have.data + in->at, len);
    in->had_cr = len > 0 && out->data[len - 1] == '\r';
    out->len -= in->had_cr;
    in->at += len + (size_t)found;
    in->unterminated = found == 0;
    return 1;
}

static int check_fields_encoding(struct input *in, size_t count, struct errmsg *em)
{
    in->checked = true;
    if (has_utf16_mark(in) || begins_wide(in, 0) || fields_look_wide(in, count))
        return refuse_utf16(em);
    if (!has_utf8_mark(in)) return 0;
    return CLI_INVALID(
        em, "the input begins with a UTF-8 byte order mark; remove it, or use --jsonl if it "
            "is part of the key");
}

int input_fields(struct input *in, size_t count, struct bytes *out, struct errmsg *em)
{
    size_t key_len = 0;
    int found = find(in, '\0', &key_len, em);
    size_t end = key_len;
    if (found > 0 && count == 2) {
        end++;
        found = find(in, '\0', &end, em);
    }
    if (found < 0) return found;
    if (!in->checked && check_fields_encoding(in, count, em) < 0) return E_INVAL;
    if (found == 0 && end == 0) return 0;
    const uint8_t *data = in->have.data + in->at;
    if (found == 0) {
        /* Truncated input is not data: half a value must not be taken for the whole. */
        bool lines = count == 1 && memchr(data, '\n', end) != NULL;
        return CLI_INVALID(em, "is not terminated by NUL%s",
                           lines ? "; for one key per line use --lines" : "");
    }
    out[0] = bytes_of(data, key_len);
    if (count == 2) out[1] = bytes_of(data + key_len + 1, end - key_len - 1);
    in->at += end + 1;
    return 1;
}

/* --- warnings and .env files ------------------------------------------------------------------ */

static void warn(struct input_warnings *w, uint64_t number, const char *text)
{
    if (w->count > INPUT_WARNINGS_MAX) return;
    if (w->count++ == INPUT_WARNINGS_MAX) text = "further warnings are not shown";
    cli_warn(w->out, "%s%sline %llu: %s", w->file != NULL ? w->file : "",
             w->file != NULL ? ": " : "", (unsigned long long)number, text);
}

void input_warn_once(struct input_warnings *w, uint64_t number, const char *text)
{
    if (!w->had_once) warn(w, number, text);
    w->had_once = true;
}

static int next_line(void *arg, struct keytext_line *out, struct errmsg *em)
{
    struct input *in = arg;
    const int rc = input_line(in, &out->text, em);
    out->had_cr = in->had_cr;
    return rc;
}

int input_assignment(struct input *in, const struct input_env *env, struct bytes line,
                     struct keytext_assignment *out, struct errmsg *em)
{
    const struct keytext_reader reader = {.dialect = env->dialect,
                                          .prefix = env->prefix,
                                          .bytes_max = INPUT_REQUEST_BYTES_MAX,
                                          .scratch = env->scratch,
                                          .next_line = next_line,
                                          .arg = in};
    const int rc =
        keytext_read_assignment(&reader, (struct keytext_line){line, in->had_cr}, out, em);
    if (rc <= 0) return rc;
    if (out->unexpanded != NULL) input_warn_once(env->warnings, env->number, out->unexpanded);
    if (out->doubt != NULL) warn(env->warnings, env->number, out->doubt);
    return rc;
}
