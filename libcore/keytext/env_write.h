/* Keys as variables: for a command, or in a file that a shell, systemd or Docker reads. All
 * functions borrow their arguments. Any thread. */
#ifndef KEYTEXT_ENV_WRITE_H
#define KEYTEXT_ENV_WRITE_H

#include "base/buf.h"
#include "base/errmsg.h"

struct keytext_format;

/* The strings of a process's environment. */
extern const struct keytext_format keytext_for_command;

/* Returns the format that --env-format names, in static storage, or NULL. */
const struct keytext_format *keytext_format_named(struct bytes name);

struct keytext_writer {
    const struct keytext_format *format;
    const struct bytes *allowed; /* the names of --allow-name */
    size_t allowed_count;
    bool skips_invalid; /* names that are not a variable's */
};

/* Returns 1 if the key becomes a variable, or 0 if it is skipped.
 * Errors: E_INVAL, with the cause in `em`: the name is not a variable's or can make a shell run
 * commands, or the reader would not get the value exactly. */
int keytext_check_variable(const struct keytext_writer *w, struct bytes name, struct bytes value,
                           struct errmsg *em);

/* Appends a variable that has passed that check, without the newline or NUL that ends it.
 * Errors: those of buf_put(), after which `out` may have a part of it. */
int keytext_put_variable(const struct keytext_writer *w, struct bytes name, struct bytes value,
                         struct buf *out);

#endif
