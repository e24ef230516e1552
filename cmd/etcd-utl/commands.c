/* The table of commands: what is not here does not exist. Adding one is a row and its function. */
#include "utl.h"

enum group { FILES, DIRECTORIES, UTILITY };

const char *const utl_groups[UTL_GROUPS] = {[FILES] = "Looking into stores and snapshots",
                                            [DIRECTORIES] = "Changing data directories",
                                            [UTILITY] = "Utility commands"};

#define GLOBAL(field) offsetof(struct utl_globals, field)

const struct cli_flag utl_global_rows[UTL_GLOBAL_ROWS] = {
    {"timeout", CLI_DURATION, 0, GLOBAL(timeout_ns), "10s",
     "how long to wait for a store that a server holds, 0s: for ever; unless given nobody waits",
     NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json, protobuf, simple or table", "fields json protobuf simple table"},
    {"quiet", CLI_BOOL, 'q', GLOBAL(quiet), NULL,
     "no bar for long jobs, no lines about what was done", NULL}};

/* --- subcommands ------------------------------------------------------------------------------------ */

static const char RESTORE_DETAILS[] =
    "Make the data directory of a member of a new cluster from a snapshot, or with --all those of "
    "all\n"
    "members at once.\n\n"
    "Everything is checked before anything is written, and what a failed restore wrote is taken "
    "away.";

static const struct cli_command SNAPSHOT_SUBS[] = {
    {.name = "hashkv",
     .usage = "<filename>",
     .brief = "Print the hash of the history of keys of a snapshot or store",
     .rows = offline_hashkv_rows,
     .row_count = OFFLINE_HASHKV_ROWS,
     .values_bytes = sizeof(struct offline_hashkv_values),
     .run = utl_hashkv},
    {.name = "restore",
     .usage = "<filename> [options]",
     .brief = "Make data directories from a snapshot",
     .details = RESTORE_DETAILS,
     .rows = utl_restore_rows,
     .row_count = UTL_RESTORE_ROWS,
     .values_bytes = sizeof(struct utl_restore_values),
     .run = utl_restore},
    {.name = "save",
     .usage = "<filename> --data-dir <dir>",
     .brief = "Write a snapshot of a stopped data directory",
     .details =
         "Write a snapshot of a stopped data directory: the file that a running server would "
         "have sent,\nwith its SHA-256, for upstream's tools and ours. With - for the name it goes "
         "to standard output.",
     .rows = utl_save_rows,
     .row_count = UTL_SAVE_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_save},
    {.name = "status",
     .usage = "<filename>",
     .brief = "Check a snapshot or store, and print what it holds in sum",
     .details = "Check a snapshot or store as a whole, and print what it holds in sum.\n\n"
                "In format simple a line holds, between commas: hash, revision, number of keys, "
                "size, storage\n"
                "version.",
     .rows = offline_status_rows,
     .row_count = OFFLINE_STATUS_ROWS,
     .values_bytes = sizeof(struct offline_source),
     .run = utl_status},
};

static const char GET_DETAILS[] =
    "Print keys straight from a store, a snapshot or a data directory, as they were at a "
    "revision.\n\n"
    "Format simple is that of `etcdctl get`, json and jsonl are a line for each key.";

static const char EXPORT_DETAILS[] =
    "Print all keys as lines of JSON, the first line being revision and number of keys.\n\n"
    "What is not UTF-8 stands as base64 in key_b64 and value_b64. `etcd-ctl import` reads it.";

static const char DIFF_DETAILS[] =
    "Compare the keys of two stores, snapshots or data directories.\n\n"
    "A line for each key that differs: `+ key` only in the second, `- key` only in the first, "
    "`! key`\n"
    "different; with -w json objects with both sides. Exit code 0: equal, 1: different, 2: "
    "trouble.";

static const char CHECK_DETAILS[] =
    "Verify a stopped data directory as a whole, or a store or snapshot alone: pages, rows, the "
    "history of\n"
    "each key, leases; the log record by record; .snap files; and that store and log fit each "
    "other.\n\n"
    "A line for each finding: info, warning or fault. Exit code 0: no fault, 3: faults.";

static const char COMPACT_DETAILS[] =
    "Drop the history of keys up to a revision from a snapshot, or from the stopped data directory "
    "of a\n"
    "cluster's only member. A member of a larger cluster is refused: its store would differ from "
    "the others'.\n\n"
    "Prints, between commas: revision, rows, rows dropped, bytes before and after.";

static const char MIGRATE_DETAILS[] =
    "Change the storage version of a stopped data directory (--target-version), or its kind of "
    "store\n"
    "(--to-storage): with bbolt upstream starts from it, with lmdb this project's server does.\n\n"
    "For upstream 3.6 give both, --to-storage bbolt --target-version 3.6: that lowers the version "
    "of the\ncluster, too, which must have this one member.";

/* --- the commands, in the order of suggestions --------------------------------------------------------- */

static const struct cli_command COMMANDS[] = {
    {.name = "defrag",
     .usage = "--data-dir <dir>",
     .brief = "Write the store of a stopped data directory anew, without free space",
     .group = DIRECTORIES,
     .rows = utl_defrag_rows,
     .row_count = UTL_DEFRAG_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_defrag},
    {.name = "migrate",
     .usage = "--data-dir <dir> [--target-version X.Y] [--to-storage bbolt|lmdb]",
     .brief = "Change storage version or kind of store of a stopped data directory",
     .details = MIGRATE_DETAILS,
     .group = DIRECTORIES,
     .rows = utl_migrate_rows,
     .row_count = UTL_MIGRATE_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_migrate},
    {.name = "compact",
     .usage = "<file> --rev <revision>",
     .brief = "Drop old history of keys from a snapshot or a single member's directory",
     .details = COMPACT_DETAILS,
     .group = DIRECTORIES,
     .rows = utl_compact_rows,
     .row_count = UTL_COMPACT_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_compact},
    {.name = "check",
     .usage = "[options] <file or dir>",
     .brief = "Verify a data directory, a store or a snapshot",
     .details = CHECK_DETAILS,
     .group = FILES,
     .rows = utl_check_rows,
     .row_count = UTL_CHECK_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_check},
    {.name = "hashkv",
     .usage = "<filename>",
     .brief = "Print the hash of the history of keys of a snapshot or store",
     .group = FILES,
     .rows = offline_hashkv_rows,
     .row_count = OFFLINE_HASHKV_ROWS,
     .values_bytes = sizeof(struct offline_hashkv_values),
     .run = utl_hashkv},
    {.name = "snapshot",
     .brief = "Snapshots: what is in them, to and from data directories",
     .group = FILES,
     .subs = SNAPSHOT_SUBS,
     .sub_count = sizeof SNAPSHOT_SUBS / sizeof *SNAPSHOT_SUBS},
    {.name = "get",
     .usage = "[options] <file> <key> [range_end]",
     .brief = "Print keys straight from a file",
     .details = GET_DETAILS,
     .group = FILES,
     .rows = offline_get_rows,
     .row_count = OFFLINE_GET_ROWS,
     .values_bytes = sizeof(struct offline_get_values),
     .run = utl_get},
    {.name = "export",
     .usage = "[options] <file>",
     .brief = "Print all keys as lines of JSON",
     .details = EXPORT_DETAILS,
     .group = FILES,
     .rows = offline_export_rows,
     .row_count = OFFLINE_EXPORT_ROWS,
     .values_bytes = sizeof(struct offline_export_values),
     .run = utl_export},
    {.name = "diff",
     .usage = "[options] <file> <file>",
     .brief = "Compare the keys of two files",
     .details = DIFF_DETAILS,
     .group = FILES,
     .rows = offline_diff_rows,
     .row_count = OFFLINE_DIFF_ROWS,
     .values_bytes = sizeof(struct offline_diff_values),
     .run = utl_diff},
    {.name = "options",
     .brief = "Show the flags that every command takes",
     .group = UTILITY,
     .run = cli_run_options},
    {.name = "version", .brief = "Print the version", .group = UTILITY, .run = utl_version},
    {.name = "completion",
     .usage = "[bash|zsh|fish|powershell]",
     .brief = "Print the script that completes commands in a shell",
     .details = "Print the script that completes commands in a shell. For bash:\n\n"
                "    source <(etcdutl completion bash)",
     .group = UTILITY,
     .choices = "bash zsh fish powershell",
     .run = cli_run_completion},
    {.name = "help",
     .usage = "[command]",
     .brief = "Help about any command",
     .group = UTILITY,
     .run = cli_run_help},
    {.name = "__complete", .brief = "", .hidden = true, .raw = true, .run = cli_run_complete},
    {.name = "__completeNoDesc",
     .brief = "",
     .hidden = true,
     .raw = true,
     .run = cli_run_complete_bare},
    {.name = "__manual", .brief = "", .hidden = true, .run = cli_run_manual},
};

const struct cli_command utl_root = {.name = "",
                                     .brief = "jobs on stores and snapshots of etcd, without a "
                                              "server",
                                     .details = "Jobs on stores and snapshots of etcd, without a "
                                                "server.",
                                     .subs = COMMANDS,
                                     .sub_count = sizeof COMMANDS / sizeof *COMMANDS};
