/* Where the output of a killed program can end, if it has a `closer` (see out.h). */
#ifndef CLI_CUT_H
#define CLI_CUT_H

#include <limits.h>

/* A write that cannot stop before a closer stops a multiple of this many bytes after the last one,
 * and at least as many before the next. So a reader can recognize a long value that was cut. */
enum { CLI_CUT_BYTES = PIPE_BUF / 2 };

#endif
