/* etcd-utl: jobs on stores and snapshots without a server. Everything it can do stands in the table of commands.c. */
#include <string.h>
#include <unistd.h>

#include "../start.h"
#include "../version.h"
#include "base/secret.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/interrupt.h"
#include "os/rand.h"
#include "os/signal.h"
#include "utl.h"

/* The name the user knows: the link's, when called by it. */
static const char *name_of(const char *path)
{
    const char *slash = path == NULL ? NULL : strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;
    return name != NULL && strcmp(name, "etcdutl") == 0 ? "etcdutl" : "etcd-utl";
}

int main(int argc, char **argv)
{
    static struct utl utl;
    start_program("etcd-utl");
    if (version_requested(argc, argv)) return version_print(name_of(argv[0]), "version");
    signals_ignore_pipe();
    if (os_rand_init() < 0) return CLI_ERROR;
    arena_init(&utl.arena, &os_heap, SIZE_MAX / 2);
    cli_out_init(&utl.out, &os_heap, STDOUT_FILENO);
    cli_out_init(&utl.err, &os_heap, STDERR_FILENO);
    utl.bar.to = &utl.err;
    utl.tool = (struct offline_tool){.opts = {.disk = os_disk(), .alloc = &os_heap},
                                     .out = &utl.out,
                                     .err = &utl.err,
                                     .write_out = &utl.globals.write_out};
    struct cli_program program = {.name = name_of(argc > 0 ? argv[0] : NULL),
                                  .root = &utl_root,
                                  .groups = utl_groups,
                                  .group_count = UTL_GROUPS,
                                  .rows = utl_global_rows,
                                  .row_count = UTL_GLOBAL_ROWS,
                                  .values = &utl.globals,
                                  .strict = true,
                                  .says_twice = true,
                                  .arg = &utl,
                                  .arena = &utl.arena,
                                  .out = &utl.out,
                                  .err = &utl.err};
    char **words = secret_hide_arguments(&utl.arena, argv);
    size_t count = argc > 0 ? (size_t)argc - 1 : 0;
    int status = words == NULL ? CLI_ERROR : cli_run(&program, count, words + 1);
    utl_progress_end(&utl);
    (void)cli_out_flush(&utl.err);
    cli_out_deinit(&utl.out);
    cli_out_deinit(&utl.err);
    arena_deinit(&utl.arena);
    interrupt_end();
    if (utl.log != NULL) os_log_close(utl.log);
    return status;
}
