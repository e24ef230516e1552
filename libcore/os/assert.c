/* A failed assertion: one line on stderr, then abort. In a file of its own, so that tests can bring
 * theirs. */
#include "base/assert.h"

#include <stdio.h>

#include "os/fault.h"

enum { LINE_BYTES_MAX = 1024 };

_Noreturn void assert_failed(const char *file, int line, const char *condition)
{
    char text[LINE_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%.200s:%d: assertion failed: %.700s\n", file, line,
                   condition);
    fault_abort(text);
}
