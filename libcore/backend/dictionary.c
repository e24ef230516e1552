/* Compiles dictionary.inc, which is one long string, into the programs (backend/dictionary.h). */
#include "backend/dictionary.h"

/* ISO C promises strings of only 4,095 bytes. Neither gcc nor clang has such a limit. */
#pragma GCC diagnostic ignored "-Woverlength-strings"

static const char TEXT[] =
#include "backend/dictionary.inc"
    ;

_Static_assert(sizeof TEXT - 1 == 65536, "the size of LZ4's window");

struct bytes backend__dictionary(void)
{
    return bytes_of(TEXT, sizeof TEXT - 1);
}
