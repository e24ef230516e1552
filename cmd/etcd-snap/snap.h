/* What the commands of etcd-snap share. */
#ifndef ETCD_SNAP_SNAP_H
#define ETCD_SNAP_SNAP_H

#include <stdbool.h>
#include <stdint.h>

#include "backup/catalog.h"
#include "base/arena.h"
#include "base/upstream.h"
#include "cli/bar.h"
#include "cli/command.h"
#include "offline/snap_look.h"
#include "print/rows.h"
#include "tool/db_tool.h"

#define SNAP_TOOL_VERSION UPSTREAM_VERSION

/* Exit codes beside those of cli/cli.h. */
enum { SNAP_EXIT_TROUBLE = 2, SNAP_EXIT_CORRUPT = 3 };

struct snap_globals {
    int64_t timeout_ns;
    struct bytes write_out;
    bool quiet;
};

struct snap_tool {
    struct offline_tool tool; /* the first: commands of libcore take it for their argument */
    struct snap_globals globals;
    struct arena arena;
    struct cli_out out, err;
    struct cli_bar bar;
};

struct snap_extract_values {
    struct bytes output;
    bool force;
    struct offline_source source;
};

enum { SNAP_GROUPS = 3, SNAP_GLOBAL_ROWS = 3 };
extern const char *const snap_groups[SNAP_GROUPS];
extern const struct cli_flag snap_global_rows[SNAP_GLOBAL_ROWS];
extern const struct cli_command snap_root;

/* Takes the flags of all commands over into the tool. To be called first. */
void snap_begin(struct snap_tool *t, const struct cli_call *call);

struct snap_null_values {
    bool null;
    struct offline_source source; /* of dump */
};

/* The words about a file without the path at their beginning, for where it stands already. */
const char *snap_words(const char *path, const char *text);

/* The path of FILE; `-` is standard input, which is first copied into a file without a name. Returns an exit code. */
int snap_path_of(struct snap_tool *t, struct bytes file, const char **out, struct errmsg *em);

/* Reads the backups of `dir`. A data directory, or one that cannot be read, has none. Call
 * backup_catalog_deinit() afterwards. */
void snap_find_backups(const struct backup_dir *dir, struct backup_catalog *out);
/* Prints them in the format of `like`. Errors: those of cli_rows_put(). */
int snap_list_backups(struct snap_tool *t, const struct backup_dir *dir,
                      const struct backup_catalog *c, const struct cli_rows *like);

int snap_list_command(void *arg, struct cli_call *call, struct errmsg *em);
int snap_dump_command(void *arg, struct cli_call *call, struct errmsg *em);
int snap_verify_command(void *arg, struct cli_call *call, struct errmsg *em);
int snap_extract_command(void *arg, struct cli_call *call, struct errmsg *em);

/* Finds out whether `path` is a .snap file, and not a store or a data directory.
 * Errors: as offline_file_kind(). */
int snap_is_snap_file(const char *path, bool *out, struct errmsg *em);

#endif
