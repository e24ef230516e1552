/* What commands begin with, and `-`: standard input, copied into a file without a name, since what is in a snapshot is found by
 * place, and a pipe has none. */
#include <string.h>
#include <unistd.h>

#include "os/disk.h"
#include "os/file_util.h"
#include "snap.h"
#include "snap/datadir.h"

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
    o->temp_dir = file_temp_dir(NULL);
    /* Unless somebody says how long, nobody wants to wait for a server to stop. */
    if (flag != NULL && cli_flag_changed(table, flag))
        o->lock_wait_ns = t->globals.timeout_ns <= 0 ? -1 : t->globals.timeout_ns;
    if (!t->globals.quiet && isatty(STDERR_FILENO) == 1) {
        o->progress = on_progress;
        o->progress_arg = t;
    }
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
    if (offline_spool_stdin(&t->tool.opts, &t->tool.input, em) < 0) return CLI_ERROR;
    *out = t->tool.input.path;
    return CLI_OK;
}

int snap_is_snap_file(const char *path, bool *out, struct errmsg *em)
{
    const struct disk *d = os_disk();
    char real[DATADIR_PATH_BYTES_MAX];
    enum offline_file_kind kind;
    struct disk_stat st;
    *out = false;
    if (d->stat(d->arg, path, &st) == 0 && st.is_dir) return 0;
    int rc = offline_db_path(d, path, real, em);
    if (rc == 0) rc = offline_file_kind(d, real, &kind, em);
    if (rc == 0) *out = kind == OFFLINE_FILE_SNAP;
    return rc;
}
