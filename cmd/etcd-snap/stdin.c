/* What commands begin with, and `-`: standard input, copied into a file without a name, since what is in a snapshot is found by
 * place, and a pipe has none. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "snap.h"

enum { PIECE_BYTES = 1 << 18 };

static void on_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct snap_tool *t = arg;
    cli_bar_tell(&t->bar, done_bytes, total_bytes);
}

void snap_begin(struct snap_tool *t, const struct cli_call *call)
{
    struct offline_opts *o = &t->tool.opts;
    struct cli_flags f = call->flags;
    struct cli_table *table = NULL;
    const struct cli_flag *flag = cli_flags_named(&f, bytes_str("timeout"), &table);
    const char *temp = getenv("TMPDIR");
    o->temp_dir = temp != NULL && *temp != '\0' ? temp : NULL;
    /* Unless somebody says how long, nobody wants to wait for a server to stop. */
    if (flag != NULL && cli_flag_changed(table, flag))
        o->lock_wait_ns = t->globals.timeout_ns <= 0 ? -1 : t->globals.timeout_ns;
    if (!t->globals.quiet && isatty(STDERR_FILENO) == 1) {
        o->progress = on_progress;
        o->progress_arg = t;
    }
}

/* A file without a name in `dir`; -1 with errno. */
static int nameless(const char *dir)
{
    int fd = open(dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (fd >= 0 || (errno != EOPNOTSUPP && errno != EISDIR)) return fd;
    /* A file system that cannot do that. */
    char path[4096];
    int n = snprintf(path, sizeof path, "%s/etcd-snap.XXXXXX", dir);
    if (n < 0 || (size_t)n >= sizeof path) {
        errno = ENAMETOOLONG;
        return -1;
    }
    fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0) (void)unlink(path);
    return fd;
}

static int copy_all(int from, int to)
{
    uint8_t *piece = alloc_new(&os_heap, PIECE_BYTES);
    if (piece == NULL) return E_NOMEM;
    int rc = 0;
    while (rc == 0) {
        ssize_t got = read(from, piece, PIECE_BYTES);
        if (got < 0 && errno == EINTR) continue;
        if (got < 0) rc = err_from_errno(errno);
        if (got <= 0) break;
        rc = file_write_fd(to, bytes_of(piece, (size_t)got));
    }
    alloc_free(&os_heap, piece, PIECE_BYTES);
    return rc;
}

static int spool(struct snap_tool *t, struct errmsg *em)
{
    if (t->spool > 0) return CLI_OK;
    const char *dir = t->tool.opts.temp_dir != NULL ? t->tool.opts.temp_dir : "/tmp";
    int fd = nameless(dir);
    if (fd < 0)
        return cli_fail(em, CLI_ERROR, "cannot create a temporary file in %s: %s", dir,
                        err_text(err_from_errno(errno)));
    int rc = copy_all(STDIN_FILENO, fd);
    if (rc < 0) {
        (void)close(fd);
        return cli_fail(em, CLI_ERROR, "cannot copy standard input to %s: %s", dir, err_text(rc));
    }
    t->spool = fd;
    (void)snprintf(t->spool_path, sizeof t->spool_path, "/proc/self/fd/%d", fd);
    return CLI_OK;
}

const char *snap_words(const char *path, const char *text)
{
    size_t n = strlen(path);
    if (strncmp(text, path, n) != 0) return text;
    text += n;
    return text + strspn(text, ": ");
}

int snap_path_of(struct snap_tool *t, struct bytes file, const char **out, struct errmsg *em)
{
    if (!bytes_eq(file, bytes_str("-"))) {
        *out = cli_text(file);
        return CLI_OK;
    }
    int status = spool(t, em);
    if (status == CLI_OK) *out = t->spool_path;
    return status;
}

int snap_open_stdin(struct offline_tool *tool, struct offline_db **out, struct errmsg *em)
{
    struct snap_tool *t = (struct snap_tool *)(void *)tool;
    if (spool(t, em) != CLI_OK) return E_IO;
    return offline_db_open_as(&tool->opts, t->spool_path, "standard input", out, em);
}
