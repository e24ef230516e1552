/* etcd-wal: the write-ahead log of a member, offline. Everything it can do stands in the table of commands.c; called
 * etcd-dump-logs it is upstream's program of that name. */
#include <string.h>
#include <unistd.h>

#include "../start.h"
#include "../version.h"
#include "os/heap.h"
#include "os/signal.h"
#include "wal.h"

static const char *name_of(const char *path)
{
    const char *slash = path == NULL ? NULL : strrchr(path, '/');
    return slash == NULL ? path : slash + 1;
}

int main(int argc, char **argv)
{
    static struct wal_tool tool;
    start_program("etcd-wal");
    if (version_requested(argc, argv)) return version_print("etcd-wal", "version");
    const char *name = name_of(argc > 0 ? argv[0] : NULL);
    /* Whoever stops reading is answered by an end without words. */
    signals_ignore_pipe();
    arena_init(&tool.arena, &os_heap, SIZE_MAX / 2);
    cli_out_init(&tool.out, &os_heap, STDOUT_FILENO);
    cli_out_init(&tool.err, &os_heap, STDERR_FILENO);
    struct cli_program program = {.name = "etcd-wal",
                                  .root = &wal_root,
                                  .groups = wal_groups,
                                  .group_count = WAL_GROUPS,
                                  .rows = wal_global_rows,
                                  .row_count = WAL_GLOBAL_ROWS,
                                  .values = &tool.globals,
                                  .strict = true,
                                  .arg = &tool,
                                  .arena = &tool.arena,
                                  .out = &tool.out,
                                  .err = &tool.err};
    int status;
    if (name != NULL && strcmp(name, "etcd-dump-logs") == 0) {
        status = wal_dump_logs(&tool, argc, argv);
    } else {
        status = cli_run(&program, argc > 0 ? (size_t)argc - 1 : 0, argv + 1);
    }
    (void)cli_out_flush(&tool.err);
    cli_out_deinit(&tool.out);
    cli_out_deinit(&tool.err);
    arena_deinit(&tool.arena);
    return status;
}
