/* Whether this process could write somewhere, as the permissions and mounts show it. Nothing is
 * opened or created. Any thread. */
#ifndef OS_WRITABLE_H
#define OS_WRITABLE_H

#include <stdbool.h>

enum writable_use {
    WRITABLE_FILE,             /* is appended to, or created in a directory that exists */
    WRITABLE_FILE_AND_PARENTS, /* likewise, but missing directories are created too */
    WRITABLE_DIRECTORY         /* gets files, and is created with its parents if it is missing */
};

/* Returns 0 if `path` could be used in that way.
 * Errors: E_ACCES, E_READ_ONLY, E_NOENT, E_IS_DIR, E_NOT_DIR, and the others of stat(). */
int writable_check(const char *path, enum writable_use use);

/* Returns whether the parent of `file` is missing, but would exist once `directory` has been
 * created with its own parents. */
bool writable_comes_with(const char *file, const char *directory);

#endif
