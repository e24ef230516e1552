/* The output of --version. BUILD_VERSION and BUILD_COMMIT come from the Makefile. */
#include "version.h"

#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/upstream.h"
#include "os/file_util.h"

bool version_requested(int argc, char *const *argv)
{
    return argc == 2 && strcmp(argv[1], "--version") == 0;
}

const char *version_text(void)
{
    return BUILD_VERSION ", commit " BUILD_COMMIT;
}

const char *version_release(void)
{
    return BUILD_VERSION;
}

const char *version_commit(void)
{
    return BUILD_COMMIT;
}

int version_print(const char *name, const char *label)
{
    const int rc = file_printf(STDOUT_FILENO, "%s %s: %s\netcd in C: %s\nGit SHA: %s\n", name,
                               label, UPSTREAM_VERSION, BUILD_VERSION, BUILD_COMMIT);
    if (rc < 0) (void)file_printf(STDERR_FILENO, "cannot write the output: %s\n", err_text(rc));
    return rc < 0 ? 1 : 0;
}
