/* The difference between two values of a key, as a unified diff for a person to review.
 *
 * The program `diff` computes it, from files in memory, because values can be secrets.
 * Thread: one at a time for each output. SIGCHLD must not be ignored. */
#ifndef PRINT_VALUE_DIFF_H
#define PRINT_VALUE_DIFF_H

#include "base/errmsg.h"
#include "cli/out.h"

struct cli_value_change {
    struct bytes key;
    const struct bytes *before, *after; /* NULL where the key does not exist */
};

/* Prints the diff with the key as the file name, and /dev/null for a side without the key. Equal
 * values print nothing, and a binary value makes it one line with the sizes. On a terminal, control
 * codes are escaped, and the lines have git's colours unless NO_COLOR is set.
 *
 * Owner:  borrows `change` for the call.
 * Errors: E_IO `diff` is missing or has failed, E_NOMEM, ...; `em` names the program, and nothing
 *         is printed. An error of the output stays in `o`. */
int cli_put_value_diff(struct cli_out *o, const struct cli_value_change *change, struct errmsg *em);

/* Returns whether `value` has a NUL or is not UTF-8. */
bool cli_value_is_binary(struct bytes value);

#endif
