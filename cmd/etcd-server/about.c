/* The output of --help and --version. */
#include "about.h"

#include <unistd.h>

#include "../version.h"
#include "base/buf.h"
#include "config/config.h"
#include "config/config_summary.h"
#include "os/file_util.h"
#include "os/heap.h"

enum { HELP_BYTES_MAX = 1024 * 1024 };

/* A terminal gets one screen. A pipe gets every flag, because scripts search the list. */
int show_help(void)
{
    struct buf text;
    buf_init(&text, &os_heap, HELP_BYTES_MAX);
    int rc = isatty(STDOUT_FILENO) ? config_summary(&text) : config_usage(&text);
    if (rc == 0) (void)file_write_fd(STDOUT_FILENO, buf_bytes(&text));
    buf_deinit(&text);
    return rc == 0 ? 0 : 1;
}

int show_version(void)
{
    return version_print("etcd", "Version");
}
