/* etcd-snap: .snap files, snapshots and stores, looked into without a server. Everything it can do stands in the table of
 * commands.c. */
#include <unistd.h>

#include "../start.h"
#include "../version.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/rand.h"
#include "os/signal.h"
#include "snap.h"

int main(int argc, char **argv)
{
    static struct snap_tool t;
    start_program("etcd-snap");
    if (version_requested(argc, argv)) return version_print("etcd-snap", "version");
    signals_ignore_pipe();
    if (os_rand_init() < 0) return CLI_ERROR;
    arena_init(&t.arena, &os_heap, SIZE_MAX / 2);
    cli_out_init(&t.out, &os_heap, STDOUT_FILENO);
    cli_out_init(&t.err, &os_heap, STDERR_FILENO);
    t.bar.to = &t.err;
    t.tool = (struct offline_tool){.opts = {.disk = os_disk(), .alloc = &os_heap},
                                   .out = &t.out,
                                   .err = &t.err,
                                   .write_out = &t.globals.write_out};
    struct cli_program program = {.name = "etcd-snap",
                                  .root = &snap_root,
                                  .groups = snap_groups,
                                  .group_count = SNAP_GROUPS,
                                  .rows = snap_global_rows,
                                  .row_count = SNAP_GLOBAL_ROWS,
                                  .values = &t.globals,
                                  .strict = true,
                                  .arg = &t,
                                  .arena = &t.arena,
                                  .out = &t.out,
                                  .err = &t.err};
    int status = cli_run(&program, argc > 0 ? (size_t)argc - 1 : 0, argv + 1);
    cli_bar_end(&t.bar);
    (void)cli_out_flush(&t.err);
    cli_out_deinit(&t.out);
    cli_out_deinit(&t.err);
    arena_deinit(&t.arena);
    return status;
}
