/* Standard input as lines or NUL-terminated fields, with a size limit and a check of its encoding.
 * One thread. */
#ifndef ETCD_CTL_INPUT_H
#define ETCD_CTL_INPUT_H

#include "base/buf.h"
#include "base/errmsg.h"
#include "cli/out.h"
#include "keytext/env_read.h"

enum {
    INPUT_MIB = 1024 * 1024,
    INPUT_REQUEST_BYTES_MAX = 64 * INPUT_MIB, /* of one request; servers accept less */
    INPUT_RECORD_BYTES_MAX = 256 * INPUT_MIB  /* of a bulk record, which escapes make longer */
};

struct input {
    int fd;          /* standard input, unless the caller sets another after input_init() */
    struct buf have; /* read; consumed up to `at` */
    size_t at;
    size_t record_bytes_max;
    bool ended;        /* end of file was seen */
    bool checked;      /* the encoding has been checked */
    bool unterminated; /* the last line returned had no newline */
    bool had_cr;       /* it ended with CR, which was removed */
    uint64_t read_bytes;
    /* Called before each read; false makes the caller fail with E_INTR. May be NULL. */
    bool (*wait)(void *arg);
    void *wait_arg;
};

void input_init(struct input *in, size_t record_bytes_max);
void input_deinit(struct input *in);

/* Takes the next line, without its LF or CRLF; it is valid until the next call. A UTF-8 byte order
 * mark is skipped. Returns 1, or 0 at the end of the input.
 * Errors, with the cause in `em`: E_INVAL the input is UTF-16, an archive, or has CR line
 * endings; E_TOOBIG; E_INTR, after which the call may be repeated;
 * E_NOMEM; those of read(). */
int input_line(struct input *in, struct bytes *out, struct errmsg *em);

/* Takes the next `count` (1 or 2) NUL-terminated fields; otherwise as input_line(). E_INVAL also
 * stands for a last field without its NUL, and for a byte order mark. */
int input_fields(struct input *in, size_t count, struct bytes *out, struct errmsg *em);

enum { INPUT_WARNINGS_MAX = 20 /* for one input */ };

struct input_warnings {
    struct cli_out *out;
    const char *file; /* that they name; may be NULL */
    unsigned count;
    bool had_once; /* input_warn_once() has been called */
};

/* Prints a warning about the line `number`. Only the first call counts. */
void input_warn_once(struct input_warnings *w, uint64_t number, const char *text);

struct input_env {
    enum keytext_dialect dialect;
    struct bytes prefix;
    struct buf *scratch;
    struct input_warnings *warnings;
    uint64_t number; /* of the line */
};

/* As keytext_read_assignment(), for the `line` that was taken last. Prints its warnings. */
int input_assignment(struct input *in, const struct input_env *env, struct bytes line,
                     struct keytext_assignment *out, struct errmsg *em);

/* Returns whether a read would not block, after waiting at most `timeout_ms` (-1: no limit). */
bool input_ready(int fd, int timeout_ms);

/* A `wait` callback with which reading never blocks. */
bool input_never_wait(void *arg);

#endif
