/* Asks the kernel for the permissions of a path, or of the directory in which it would be made. */
#include "os/writable.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"

static bool is_top(const char *path)
{
    return strcmp(path, ".") == 0 || strspn(path, "/") == strlen(path);
}

static int check_existing(const char *path, bool directory)
{
    struct stat st;
    if (stat(path, &st) != 0) {
        const int rc = err_from_errno(errno);
        /* No directory can be created in place of a dangling link, as to an unmounted volume. */
        return rc == E_NOENT && directory && lstat(path, &st) == 0 ? E_NOT_DIR : rc;
    }
    if (S_ISDIR(st.st_mode) != directory) return directory ? E_NOT_DIR : E_IS_DIR;
    return access(path, directory ? W_OK | X_OK : W_OK) == 0 ? 0 : err_from_errno(errno);
}

int writable_check(const char *path, enum writable_use use)
{
    char copy[PATH_MAX];
    int rc = check_existing(path, use == WRITABLE_DIRECTORY);
    if (rc != E_NOENT || snprintf(copy, sizeof copy, "%s", path) >= PATH_MAX) return rc;
    char *above = copy;
    do {
        above = dirname(above);
        rc = check_existing(above, true);
    } while (rc == E_NOENT && use != WRITABLE_FILE && !is_top(above));
    return rc;
}

/* Returns whether both paths have the same names below the same directory that exists. */
static bool is_same(const char *one, const char *other)
{
    char copies[2][PATH_MAX];
    struct stat x, y;
    char *a = copies[0], *b = copies[1];
    (void)snprintf(a, PATH_MAX, "%s", one);
    (void)snprintf(b, PATH_MAX, "%s", other);
    for (; stat(a, &x) != 0 || stat(b, &y) != 0; a = dirname(a), b = dirname(b)) {
        if (is_top(a) || is_top(b) || strcmp(basename(a), basename(b)) != 0) return false;
    }
    return x.st_dev == y.st_dev && x.st_ino == y.st_ino;
}

bool writable_comes_with(const char *file, const char *directory)
{
    char copies[2][PATH_MAX];
    if (snprintf(copies[0], PATH_MAX, "%s", file) >= PATH_MAX ||
        snprintf(copies[1], PATH_MAX, "%s", directory) >= PATH_MAX)
        return false;
    const char *parent = dirname(copies[0]);
    char *made = copies[1];
    for (; !is_top(made) && check_existing(made, true) == E_NOENT; made = dirname(made)) {
        if (is_same(parent, made)) return true;
    }
    return false;
}
