/* The golden data in $SHARED: read at run time, never copied, and not there in every clone. */
#ifndef TEST_LIB_SHARED_H
#define TEST_LIB_SHARED_H

#include <stdbool.h>
#include <stddef.h>

/* Whether `relative` ("spec/enums.tsv") is there; then `out` is its path. It is below $SHARED,
 * which test/rules.mk sets. Files under "spec/" are in test/ of the working directory. */
enum { SHARED_PATH_BYTES_MAX = 4096 };
bool shared_find(const char *relative, char out[SHARED_PATH_BYTES_MAX]);

/* Selects cases by $KINDS (kinds.py). main() calls it if only some cases need the golden data,
 * which are those with "golden" in their name. */
void shared_select_cases(void);

/* The content of a file with a zero behind it; NULL when it cannot be read. free() frees it. */
char *shared_read(const char *path, size_t *len);

/* Leaves the running test as skipped, saying why as printf would. */
#define SKIP_FOR(...)                                                                              \
    do {                                                                                           \
        print_message("SKIP: " __VA_ARGS__);                                                       \
        print_message("\n");                                                                       \
        skip();                                                                                    \
    } while (0)

/* The same when `relative` is not there. */
#define SHARED_OR_SKIP(relative, out)                                                              \
    do {                                                                                           \
        if (!shared_find((relative), (out))) SKIP_FOR("no %s in $SHARED", (relative));             \
    } while (0)

#endif
