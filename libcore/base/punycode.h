/* The "xn--" form of host names that are not ASCII (RFC 3492).
 *
 * Thread: any. */
#ifndef BASE_PUNYCODE_H
#define BASE_PUNYCODE_H

#include <stdbool.h>

#include "base/bytes.h"

/* Writes the zero-terminated name to `out`, with each label that is not ASCII in that form. Only
 * ASCII letters in such a label are put in lower case, and nothing is normalized. Bytes that are
 * not UTF-8 give some other name. Returns false if a label or the result is too long. */
bool punycode_host(struct bytes host, char *out, size_t size);

#endif
