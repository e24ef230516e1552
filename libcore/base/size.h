/* Sizes with units, as flags and settings give them. */
#ifndef BASE_SIZE_H
#define BASE_SIZE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* What an error about a size says of the accepted forms. */
#define SIZE_FORMS "expected a number of bytes, optionally followed by KiB, MiB or GiB"

/* Reads a decimal number of bytes, KiB, MiB or GiB, below 2^63 bytes. Any thread.
 * Errors: E_INVAL. */
int size_parse(struct bytes text, uint64_t *out);

/* Returns whether the flag `name` is a size: its name ends with "-bytes" or "-size". Any thread. */
bool size_is_flag(const char *name);

#endif
