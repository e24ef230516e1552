/* The range of the keys that begin with a prefix. Pure; arguments are borrowed for the call. */
#ifndef BASE_PREFIX_H
#define BASE_PREFIX_H

#include "base/buf.h"

/* Appends the end of that range: the first key after it, or one zero byte if there is none.
 * Errors: as buf_put(). */
int prefix_put_end(struct buf *out, struct bytes prefix);

#endif
