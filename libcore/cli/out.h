/* An output stream of a program: gathers text and writes it in large pieces.
 *
 * Each write ends with a newline or NUL, so a program that is killed leaves whole lines, as long as
 * they have at most PIPE_BUF bytes. See also `closer`.
 *
 * Printing never fails at once: the first error is kept and told by cli_out_flush(), so that printers read like what they
 * print. With descriptor -1 everything stays in `buf`. */
#ifndef CLI_OUT_H
#define CLI_OUT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/json_write.h"

struct cli_out {
    struct buf buf;
    int fd;
    int rc; /* the first error, E_... */
    bool is_terminal;
    bool hex_ids; /* format json prints cluster, member and lease IDs as hexadecimal strings */
    bool json_messages; /* each line that is not a JSON object is written as the "msg" of one */
    bool hides_secrets; /* passwords in URLs are overwritten; at first only on standard error */
    /* NULL, or the byte that closes a record or a key. Each write but the last of cli_out_flush()
     * then stops before it, so that a reader is not misled if the program is killed. A value
     * may contain "=", so only the first one of a line counts. */
    const char *closer;
    bool is_unclosed;            /* private: the last write has stopped inside a record */
    bool holds, spools;          /* private: see cli_out_hold() and cli_out_spool() */
    struct cli_backlog *backlog; /* private: what precedes `buf`; may be NULL */
};

/* `alloc` must outlive it. The descriptor stays the caller's. */
void cli_out_init(struct cli_out *o, const struct alloc *alloc, int fd);
void cli_out_deinit(struct cli_out *o);

/* Writes what was gathered. Returns 0 or the first error of all the printing so far. */
int cli_out_flush(struct cli_out *o);
/* After a failure: drops the `closer` if it is the last byte, so that a reader notices. */
void cli_out_break_off(struct cli_out *o);

/* Returns whether the descriptor is a pipe or a socket. */
bool cli_out_is_pipe(const struct cli_out *o);
/* Returns whether a write may wait for a reader: that of a pipe, a socket or a terminal. */
bool cli_out_may_block(const struct cli_out *o);
/* From now on, printing does not wait for such a reader while a spool (cli/spool.h) has space.
 * cli_out_flush() still does. The allocator must be thread-safe. */
void cli_out_spool(struct cli_out *o);
/* Holds back what is printed until cli_out_flush(), in a spool. When that is full, writing begins
 * anyway, as after cli_out_spool(). */
void cli_out_hold(struct cli_out *o);
/* Forgets what is held back. Returns false, and does nothing, if writing has begun. */
bool cli_out_discard(struct cli_out *o);

void cli_put(struct cli_out *o, const char *text);
void cli_put_bytes(struct cli_out *o, struct bytes s);
void cli_printf(struct cli_out *o, const char *format, ...) __attribute__((format(printf, 2, 3)));

void cli_put_visible(struct cli_out *o, struct bytes s); /* as text_put_visible() */
void cli_put_shown(struct cli_out *o, struct bytes s);   /* the same, but only on a terminal */
void cli_put_quoted(struct cli_out *o, struct bytes s);  /* as Go's %q */
void cli_put_json(struct cli_out *o, struct bytes s);    /* a JSON string */
void cli_put_escaped(struct cli_out *o, struct bytes s); /* \xHH for every byte */
/* \n \r \t \\, and \xHH for other control bytes, U+FEFF and invalid UTF-8; all else as it is.
 * On a terminal, the characters that change the direction of text are escaped too. */
void cli_put_plain(struct cli_out *o, struct bytes s);

/* Prints one line or part of one, with control characters escaped as by cli_put_visible(), except
 * for a newline that ends `format`. */
void cli_printf_visible(struct cli_out *o, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* As cli_printf(), and flushes. */
#define CLI_SAY(o, ...) (cli_printf(o, __VA_ARGS__), (void)cli_out_flush(o))
/* Prints a warning at once, as one line with control characters escaped. */
void cli_warn(struct cli_out *o, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Returns a writer of JSON into `o`. cli_json_done() passes on its error, and may flush. */
struct json_writer cli_json_writer(struct cli_out *o);
void cli_json_done(struct cli_out *o, const struct json_writer *w);
/* The same for an object that is a line of its own: these also write the braces and the newline. */
struct json_writer cli_json_begin(struct cli_out *o);
void cli_json_end(struct cli_out *o, struct json_writer *w);

#endif
