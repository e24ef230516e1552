/* Reads the assignments of a .env file, in each dialect of --env-format. Errors never quote the
 * input, which often holds secrets. All functions borrow their arguments. Any thread. */
#ifndef KEYTEXT_ENV_READ_H
#define KEYTEXT_ENV_READ_H

#include "base/buf.h"
#include "base/errmsg.h"

enum keytext_dialect {
    KEYTEXT_DOTENV, /* our own grammar, which expands nothing */
    KEYTEXT_SHELL,  /* the same, without the lines from which a shell would take another value */
    KEYTEXT_SYSTEMD,
    KEYTEXT_DOCKER
};

struct keytext_line {
    struct bytes text; /* without its LF or CRLF */
    bool had_cr;
};

struct keytext_reader {
    enum keytext_dialect dialect;
    struct bytes prefix; /* precedes each name in its key */
    size_t bytes_max;    /* of the further lines of an assignment; a multiple of a MiB */
    struct buf *scratch; /* gets the key and the value */
    /* Takes a further line, and may invalidate the earlier ones. Returns 1, 0 at the end of the
     * input, or an error. */
    int (*next_line)(void *arg, struct keytext_line *out, struct errmsg *em);
    void *arg;
};

struct keytext_assignment {
    struct bytes key, value; /* valid until the scratch buffer changes */
    size_t further_lines;
    size_t text_bytes; /* of all its lines */
    bool shows_end;    /* no part of what export prints for it would be accepted too */
    /* Warnings of KEYTEXT_DOTENV, in static storage, or NULL: */
    const char *doubt;      /* other readers take the line differently */
    const char *unexpanded; /* they expand a variable in it */
};

/* Sets the dialect that --env-format names. Errors: E_INVAL, with the choices in `em`. */
int keytext_dialect_named(struct bytes name, enum keytext_dialect *out, struct errmsg *em);

/* Parses the assignment that begins with `line`, and takes its further lines. Returns 1, or 0 for a
 * blank line or a comment. Errors: E_INVAL, with the cause in `em`; those of the scratch buffer and
 * of `next_line`. */
int keytext_read_assignment(const struct keytext_reader *r, struct keytext_line line,
                            struct keytext_assignment *out, struct errmsg *em);

/* Borrows a name and its value. Returns 0, or an error that ends the reading. */
typedef int (*keytext_variable_fn)(void *arg, struct bytes name, struct bytes value);

/* Calls `each` for the assignments of `text`, as a unit gets them from EnvironmentFile=. That is
 * KEYTEXT_SYSTEMD, except that nothing is refused: a line without = is skipped, a name is all that
 * precedes the =, CR ends a line too, and NUL or the end of the text closes a quote.
 * Errors: those of `scratch` and of `each`. */
int keytext_read_as_unit(struct bytes text, struct buf *scratch, keytext_variable_fn each,
                         void *arg);

#endif
