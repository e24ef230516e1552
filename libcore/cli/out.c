/* Output that is gathered and written in large pieces. */
#include "cli/out.h"

#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/digits.h"
#include "base/err.h"
#include "base/secret.h"
#include "base/text.h"
#include "base/unzeroed.h"
#include "cli/cut.h"
#include "cli/spool.h"
#include "os/file_util.h"

/* A large answer is written in pieces of about this size. */
enum { PIECE_BYTES = 64 * 1024, LINE_BYTES_MAX = 512 };

/* Pieces that are not written yet. Until the spool is drained, its thread owns `sink`. */
struct cli_backlog {
    struct cli_spool *spool;
    struct cli_out sink;
};

static void release(struct cli_out *o);

void cli_out_init(struct cli_out *o, const struct alloc *alloc, int fd)
{
    *o = (struct cli_out){
        .fd = fd, .is_terminal = fd >= 0 && isatty(fd) == 1, .hides_secrets = fd == STDERR_FILENO};
    buf_init(&o->buf, alloc, SIZE_MAX / 2);
}

void cli_out_deinit(struct cli_out *o)
{
    if (!cli_out_discard(o)) release(o);
    buf_deinit(&o->buf);
}

static int write_as_json(int fd, struct bytes line, struct buf *scratch)
{
    struct json_writer w = json_writer_of(scratch, JSON_ESCAPE_PLAIN);
    buf_reset(scratch);
    if (line.data[0] == '{') {
        json_put_raw(&w, NULL, line);
    } else {
        json_begin_object(&w, NULL);
        json_put_str(&w, "level", "warn");
        json_put_text(&w, "msg", line);
        json_end_object(&w);
    }
    json_end_line(&w);
    return w.rc < 0 ? w.rc : file_write_fd(fd, buf_bytes(scratch));
}

static int write_json_messages(const struct cli_out *o, struct bytes text)
{
    struct buf scratch;
    int rc = 0;
    buf_init(&scratch, o->buf.alloc, o->buf.bytes_max);
    for (size_t at = 0; at < text.len && rc == 0;) {
        const uint8_t *start = text.data + at;
        const uint8_t *end = memchr(start, '\n', text.len - at);
        size_t len = end == NULL ? text.len - at : (size_t)(end - start);
        struct bytes line = text_trim(bytes_of(start, len));
        if (line.len > 0) rc = write_as_json(o->fd, line, &scratch);
        at += len + 1;
    }
    buf_deinit(&scratch);
    return rc;
}

/* Returns the last closer among the `most` bytes after the first one of `rest`, or NULL. */
static const uint8_t *last_closer(const struct cli_out *o, struct bytes rest, size_t most)
{
    const uint8_t *last = memrchr(rest.data + 1, *o->closer, most);
    if (last == NULL || *o->closer != '=') return last;
    const uint8_t *line = memrchr(rest.data, '\n', (size_t)(last - rest.data));
    if (line == NULL && o->is_unclosed) return NULL;
    if (line == NULL) line = rest.data;
    return memchr(line + 1, '=', (size_t)(last - line));
}

/* Returns how many bytes of `rest` to write next: at most `most`, which is less than all. */
static size_t unclosed_length(const struct cli_out *o, struct bytes rest, size_t most)
{
    const uint8_t *last = last_closer(o, rest, most);
    if (last != NULL) return (size_t)(last - rest.data);
    /* A line of which too little would be written waits, with the last byte of the one before. */
    const uint8_t *newline = memrchr(rest.data + most - CLI_CUT_BYTES, '\n', CLI_CUT_BYTES + 1);
    return newline != NULL ? (size_t)(newline - rest.data) - 1 : most;
}

/* Returns the length of the whole lines in the first `most` bytes of `rest`, or else that of its
 * first line. Lines that end with NUL may contain newlines, so a NUL is preferred. */
static size_t lines_length(struct bytes rest, size_t most)
{
    const uint8_t *end = memrchr(rest.data, '\0', most);
    if (end == NULL) end = memrchr(rest.data, '\n', most);
    if (end != NULL) return (size_t)(end - rest.data) + 1;
    end = memchr(rest.data, '\n', rest.len);
    const size_t len = end != NULL ? (size_t)(end - rest.data) : rest.len - 1;
    return strnlen((const char *)rest.data, len) + 1;
}

static void write_bytes(struct cli_out *o, struct bytes s)
{
    const int rc = o->json_messages ? write_json_messages(o, s) : file_write_fd(o->fd, s);
    if (o->rc == 0) o->rc = rc;
}

/* Writes most of what was gathered, in parts that do not mislead a reader if the program is killed:
 * whole lines, or unclosed records. A signal can cut a write to a pipe at any place, unless it has
 * at most PIPE_BUF bytes. */
static void write_most(struct cli_out *o)
{
    if (o->hides_secrets) secret_hide_in_urls((char *)o->buf.data, o->buf.len);
    if (o->buf.len <= PIPE_BUF) return;
    const size_t most = cli_out_is_pipe(o) ? PIPE_BUF : o->buf.len - 1;
    struct bytes rest = buf_bytes(&o->buf);
    while (rest.len > most) {
        const size_t len = o->closer != NULL ? unclosed_length(o, rest, most)
                                             : lines_length(rest, most);
        o->is_unclosed = true;
        /* The start of a long line goes alone, so that a reader has enough to suspect a cut. */
        const size_t start = len > most && !o->json_messages ? most : 0;
        if (o->rc == 0 && start > 0) write_bytes(o, bytes_of(rest.data, start));
        if (o->rc == 0) write_bytes(o, bytes_of(rest.data + start, len - start));
        rest = bytes_of(rest.data + len, rest.len - len);
    }
    buf_consume(&o->buf, o->buf.len - rest.len);
}

bool cli_out_is_pipe(const struct cli_out *o)
{
    struct stat st;
    return fstat(o->fd, &st) == 0 && (S_ISFIFO(st.st_mode) || S_ISSOCK(st.st_mode));
}

bool cli_out_may_block(const struct cli_out *o)
{
    return cli_out_is_pipe(o) || o->is_terminal;
}

void cli_out_spool(struct cli_out *o)
{
    o->spools = cli_out_may_block(o);
}

void cli_out_hold(struct cli_out *o)
{
    o->holds = o->spools = true;
}

static int deliver_piece(void *arg, struct bytes piece)
{
    struct cli_out *sink = arg;
    sink->rc = buf_put_bytes(&sink->buf, piece);
    write_most(sink);
    return sink->rc;
}

static void backlog_free(struct cli_out *o)
{
    if (o->backlog == NULL) return;
    cli_spool_free(o->backlog->spool);
    buf_deinit(&o->backlog->sink.buf);
    alloc_free(o->buf.alloc, o->backlog, sizeof *o->backlog);
    o->backlog = NULL;
}

static void backlog_new(struct cli_out *o)
{
    struct cli_backlog *b = alloc_new(o->buf.alloc, sizeof *b);
    if (b == NULL) return;
    cli_out_init(&b->sink, o->buf.alloc, o->fd);
    b->sink.closer = o->closer;
    b->sink.is_unclosed = o->is_unclosed;
    b->spool = cli_spool_new(o->buf.alloc, deliver_piece, &b->sink);
    o->backlog = b;
    if (b->spool == NULL) backlog_free(o);
}

bool cli_out_discard(struct cli_out *o)
{
    if (!o->holds) return false;
    backlog_free(o);
    o->holds = false;
    buf_reset(&o->buf);
    return true;
}

/* Moves what was gathered to the spool. The last byte stays, for cli_out_break_off(). */
static void spool_piece(struct cli_out *o)
{
    const uint8_t last = o->buf.data[--o->buf.len];
    o->holds = o->holds && cli_spool_hold(o->backlog->spool, buf_bytes(&o->buf));
    if (!o->holds && o->rc == 0) o->rc = cli_spool_put(o->backlog->spool, &o->buf);
    buf_reset(&o->buf);
    if (o->rc == 0) o->rc = buf_reserve(&o->buf, PIECE_BYTES);
    if (o->rc == 0) o->rc = buf_put_u8(&o->buf, last);
}

/* Writes the backlog. Its unwritten end, and what was gathered after it, are left in `buf`. */
static void release(struct cli_out *o)
{
    o->holds = false;
    if (o->backlog == NULL) return;
    struct cli_out *sink = &o->backlog->sink;
    const struct buf later = o->buf;
    const int rc = cli_spool_drain(o->backlog->spool);
    o->buf = sink->buf;
    o->is_unclosed = sink->is_unclosed;
    sink->buf = later;
    if (o->rc == 0) o->rc = rc < 0 ? rc : buf_put_bytes(&o->buf, buf_bytes(&later));
    if (o->rc < 0) buf_reset(&o->buf);
    backlog_free(o);
}

int cli_out_flush(struct cli_out *o)
{
    if (o->fd < 0) return o->rc;
    release(o);
    write_most(o);
    if (o->buf.len > 0) write_bytes(o, buf_bytes(&o->buf));
    o->is_unclosed = false;
    buf_reset(&o->buf);
    return o->rc;
}

void cli_out_break_off(struct cli_out *o)
{
    if (o->closer != NULL && o->buf.len > 0 && o->buf.data[o->buf.len - 1] == (uint8_t)*o->closer)
        o->buf.len--;
}

/* Notes how an append went. */
static void note(struct cli_out *o, int rc)
{
    if (rc < 0 && o->rc == 0) o->rc = rc;
    if (o->buf.len < PIECE_BYTES) return;
    if (o->spools && o->backlog == NULL) backlog_new(o);
    if (o->backlog != NULL) {
        spool_piece(o);
    } else {
        o->holds = false;
        if (o->fd >= 0) write_most(o);
    }
}

void cli_put(struct cli_out *o, const char *text)
{
    note(o, buf_put_str(&o->buf, text));
}

void cli_put_bytes(struct cli_out *o, struct bytes s)
{
    note(o, buf_put_bytes(&o->buf, s));
}

__attribute__((format(printf, 2, 0))) static int put_formatted(struct buf *b, const char *format,
                                                               va_list args)
{
    char text[LINE_BYTES_MAX];
    va_list again;
    va_copy(again, args);
    int len = vsnprintf(text, sizeof text, format, args);
    size_t n = len < 0 ? 0 : (size_t)len;
    int rc = n < sizeof text ? buf_put(b, text, n) : buf_reserve(b, n + 1);
    if (rc == 0 && n >= sizeof text) {
        (void)vsnprintf((char *)b->data + b->len, n + 1, format, again);
        b->len += n;
    }
    va_end(again);
    return rc;
}

void cli_printf(struct cli_out *o, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    note(o, put_formatted(&o->buf, format, args));
    va_end(args);
}

__attribute__((format(printf, 2, 0))) static void put_visibly(struct cli_out *o, const char *format,
                                                              va_list args)
{
    struct buf text;
    buf_init(&text, o->buf.alloc, o->buf.bytes_max);
    note(o, put_formatted(&text, format, args));
    bool ends_line = text.len > 0 && format[strlen(format) - 1] == '\n';
    cli_put_visible(o, bytes_of(text.data, text.len - (ends_line ? 1 : 0)));
    cli_put(o, ends_line ? "\n" : "");
    buf_deinit(&text);
}

void cli_printf_visible(struct cli_out *o, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    put_visibly(o, format, args);
    va_end(args);
}

void cli_warn(struct cli_out *o, const char *format, ...)
{
    va_list args;
    cli_put(o, "Warning: ");
    va_start(args, format);
    put_visibly(o, format, args);
    va_end(args);
    CLI_SAY(o, "\n");
}

void cli_put_visible(struct cli_out *o, struct bytes s)
{
    note(o, text_put_visible(&o->buf, s));
}

void cli_put_shown(struct cli_out *o, struct bytes s)
{
    (o->is_terminal ? cli_put_visible : cli_put_bytes)(o, s);
}

void cli_put_quoted(struct cli_out *o, struct bytes s)
{
    note(o, text_put_quoted(&o->buf, s));
}

void cli_put_json(struct cli_out *o, struct bytes s)
{
    note(o, (o->is_terminal ? text_put_json_visible : text_put_json)(&o->buf, s));
}

/* Escapes are gathered in pieces, since an append for each byte would take most of the time. */
enum { ESCAPE_BYTES = 4, ESCAPED_PIECE_BYTES = 1024, RUNE_BYTES_MAX = 4 };

static uint8_t *write_escaped(uint8_t *at, struct bytes s)
{
    for (size_t i = 0; i < s.len; i++, at += ESCAPE_BYTES) {
        const uint8_t four[] = {'\\', 'x', digits_one(s.data[i] >> 4), digits_one(s.data[i] & 15)};
        memcpy(at, four, ESCAPE_BYTES);
    }
    return at;
}

void cli_put_escaped(struct cli_out *o, struct bytes s)
{
    uint8_t piece[ESCAPE_BYTES * ESCAPED_PIECE_BYTES] UNZEROED;
    for (size_t done = 0, n = 0; done < s.len; done += n) {
        n = s.len - done < ESCAPED_PIECE_BYTES ? s.len - done : ESCAPED_PIECE_BYTES;
        (void)write_escaped(piece, bytes_of(s.data + done, n));
        cli_put_bytes(o, bytes_of(piece, ESCAPE_BYTES * n));
    }
}

/* Writes the first rune of `s`, whose length is given as `*used`, and returns the end. */
static uint8_t *write_special(const struct cli_out *o, uint8_t *at, struct bytes s, size_t *used)
{
    static const uint8_t LETTERS[UINT8_MAX + 1] = {
        ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't', ['\\'] = '\\'};
    const uint32_t rune = text_rune(s, used);
    if (LETTERS[s.data[0]] != 0) return mempcpy(at, (const uint8_t[]){'\\', LETTERS[s.data[0]]}, 2);
    /* C0, DEL, C1, not UTF-8, or a byte order mark, which readers drop from the first key. */
    if (rune < 0xA0 || *used == 1 || rune == 0xFEFF ||
        (o->is_terminal && text_rune_is_control(rune)))
        return write_escaped(at, bytes_of(s.data, *used));
    return mempcpy(at, s.data, *used);
}

void cli_put_plain(struct cli_out *o, struct bytes s)
{
    uint8_t piece[ESCAPED_PIECE_BYTES + ESCAPE_BYTES * RUNE_BYTES_MAX] UNZEROED;
    while (s.len > 0) {
        uint8_t *at = piece;
        while (s.len > 0 && at < piece + ESCAPED_PIECE_BYTES) {
            size_t n = 1;
            if (s.data[0] >= ' ' && s.data[0] < 0x7f && s.data[0] != '\\') {
                *at++ = s.data[0];
            } else {
                at = write_special(o, at, s, &n);
            }
            s = bytes_of(s.data + n, s.len - n);
        }
        cli_put_bytes(o, bytes_of(piece, (size_t)(at - piece)));
    }
}

struct json_writer cli_json_writer(struct cli_out *o)
{
    return json_writer_of(&o->buf, o->is_terminal ? JSON_ESCAPE_VISIBLE : JSON_ESCAPE_HTML);
}

void cli_json_done(struct cli_out *o, const struct json_writer *w)
{
    note(o, w->rc);
}

struct json_writer cli_json_begin(struct cli_out *o)
{
    struct json_writer w = cli_json_writer(o);
    json_begin_object(&w, NULL);
    return w;
}

void cli_json_end(struct cli_out *o, struct json_writer *w)
{
    json_end_object(w);
    json_end_line(w);
    cli_json_done(o, w);
}
