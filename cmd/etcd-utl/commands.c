/* The table of commands: what is not here does not exist. Adding one is a row and its function. */
#include "utl.h"

enum group { FILES, DIRECTORIES, UTILITY };

const char *const utl_groups[UTL_GROUPS] = {[FILES] = "Inspecting stores and snapshots",
                                            [DIRECTORIES] = "Changing data directories",
                                            [UTILITY] = "Utility commands"};

#define GLOBAL(field) offsetof(struct utl_globals, field)

const struct cli_flag utl_global_rows[UTL_GLOBAL_ROWS] = {
    {"timeout", CLI_DURATION, 0, GLOBAL(timeout_ns), "10s",
     "wait this long for a store that a server has open (0s: forever)", NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json, protobuf, simple or table", "fields json protobuf simple table"},
    {"quiet", CLI_BOOL, 'q', GLOBAL(quiet), NULL, "do not show a progress bar or log output",
     NULL}};

/* --- subcommands ------------------------------------------------------------------------------------ */

static const char RESTORE_DETAILS[] =
    "Create the data directory of a new cluster's member from a snapshot, or with --all those of "
    "all members. This contacts no server. Every member must be restored from the same "
    "snapshot.\n\n"
    "<filename> can be a snapshot, which may be zstd-compressed; - for standard input; a directory "
    "of `etcd-ctl backup`; or the data directory of a stopped member, or its member/snap/db, with "
    "the writes in its WAL. The source is verified, and "
    "a failed restore removes its output.\n\n"
    "If one run makes the whole cluster, with --all or a single member, it begins a new history. "
    "It raises the revision above all earlier ones and marks those as compacted, so that clients "
    "read the keys again, and it takes a new cluster token, so that members with the old data "
    "cannot join. A number in --bump-revision turns both off, and 0 keeps the revisions and their "
    "history. If you restore each member in a run of its own, give all runs the same number, "
    "--mark-compacted and a new --initial-cluster-token.\n\n"
    "To restore a whole cluster, run this command once with --all, then `etcd-utl snapshot "
    "install` on each machine, start the members, and run `etcd-ctl snapshot confirm`.\n\n"
    "For upstream's server, give --to-storage bbolt.\n\n"
    "Examples:\n"
    "  etcd-utl snapshot restore backups --all --output-dir out\n"
    "  etcd-utl snapshot restore backup.db --replay /backup/wal --to-revision 4711";

static const char INSTALL_DETAILS[] =
    "Replace the data of a stopped member with the result of a restore. Stop all members first, "
    "and then run this command on each member's machine.\n\n"
    "<restored member> is the directory OUT/NAME that `snapshot restore --all --output-dir OUT` "
    "has written for this member, or - for a tar archive of that directory on standard input. Name "
    "the member's own directories with --data-dir and --wal-dir, or let --env-file or "
    "--config-file supply them.\n\n"
    "Nothing is deleted: the old store and WAL are set aside, in directories whose names end in "
    ".replaced.N. The command lists all data that is set aside, with its revision, its "
    "date and the --undo command that brings it back.\n\n"
    "The command refuses if the member is running, has another name, or has already run on this "
    "restore. If the command is interrupted, run it again.\n\n"
    "Examples:\n"
    "  etcd-utl snapshot install out/a --data-dir /var/lib/etcd/default\n"
    "  tar -cC out/a . | ssh root@a etcd-utl snapshot install - --env-file /etc/default/etcd";

static const struct cli_command SNAPSHOT_SUBS[] = {
    {.name = "hashkv",
     .usage = "<filename>",
     .brief = "Print the hash of the key history of a snapshot or store",
     .details = "Print the hash of the key history of a snapshot or store.\n\n"
                "Examples:\n"
                "  etcd-utl snapshot hashkv backup.db --rev 4711",
     .rows = offline_hashkv_rows,
     .row_count = OFFLINE_HASHKV_ROWS,
     .values_bytes = sizeof(struct offline_hashkv_values),
     .run = utl_hashkv},
    {.name = "install",
     .usage = "<restored member> [options]",
     .brief = "Replace a stopped member's data by a restored member",
     .details = INSTALL_DETAILS,
     .rows = utl_install_rows,
     .row_count = UTL_INSTALL_ROWS,
     .values_bytes = sizeof(struct utl_install_values),
     .exact = true,
     .run = utl_install},
    {.name = "restore",
     .usage = "<filename> [options]",
     .brief = "Restore a snapshot to a data directory",
     .details = RESTORE_DETAILS,
     .rows = utl_restore_rows,
     .row_count = UTL_RESTORE_ROWS,
     .values_bytes = sizeof(struct utl_restore_values),
     .run = utl_restore},
    {.name = "save",
     .usage = "<filename> --data-dir <dir>",
     .brief = "Save a snapshot of a stopped member",
     .details = "Save a snapshot of a stopped member, in the format that a running server sends. "
                "If the name is -, write to standard output.\n\n"
                "Examples:\n"
                "  etcd-utl snapshot save backup.db --data-dir /var/lib/etcd/default",
     .rows = utl_save_rows,
     .row_count = UTL_SAVE_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_save},
    {.name = "status",
     .usage = "<filename>",
     .brief = "Verify a snapshot or store and print a summary",
     .details = "Verify a snapshot or store and print a summary.\n\n"
                "The simple format prints these fields, separated by commas: hash, revision, "
                "number of keys, size, storage version.\n\n"
                "The command fails if the file ends with a wrong SHA-256. Of a directory of "
                "backups, it judges the newest. `etcd-utl check` verifies more.\n\n"
                "Examples:\n"
                "  etcd-utl snapshot status backup.db -w table",
     .rows = offline_status_rows,
     .row_count = OFFLINE_STATUS_ROWS,
     .values_bytes = sizeof(struct offline_source),
     .run = utl_status},
};

static const char GET_DETAILS[] =
    "Print keys from a store, a snapshot or a data directory, at any revision that it contains.\n\n"
    "The simple format is that of `etcd-ctl get`. The json and jsonl formats print one line per "
    "key.\n\n"
    "Examples:\n"
    "  etcd-utl get backup.db /config/ --prefix\n"
    "  etcd-utl get backup.db /config/main --rev 4711 --print-value-only";

static const char EXPORT_DETAILS[] =
    "Print all keys as JSON lines, after a line with the revision and the number of keys.\n\n"
    "Data that is not UTF-8 is base64-encoded in key_b64 and value_b64.\n\n"
    "Examples:\n"
    "  etcd-utl export backup.db /app/ | etcd-ctl import";

static const char DIFF_DETAILS[] =
    "Compare the keys of two stores, snapshots or data directories.\n\n"
    "Prints `+ key` for a key that is only in the second, `- key` for one that is only in the "
    "first, and `! key` for one that differs. With -w json, prints both versions. The exit status "
    "is 0 if they are equal, 1 if they differ and 2 on an error.\n\n"
    "Examples:\n"
    "  etcd-utl diff monday.db tuesday.db\n"
    "  etcd-utl diff monday.db tuesday.db --prefix /app/ -p";

static const char DU_DETAILS[] =
    "Show the space that the keys of a store, a snapshot or a data directory take, by prefix, "
    "largest first.\n\n"
    "Prints these fields, separated by tabs: bytes of keys and values, number of keys, bytes and "
    "rows of the history that a compaction would free, prefix. A prefix includes those below "
    "it.\n\n"
    "Examples:\n"
    "  etcd-utl du backup.db --depth 2 -w table\n"
    "  etcd-utl du backup.db /registry/";

static const char HISTORY_DETAILS[] =
    "Show the changes of a key that a store, a snapshot or a data directory still has, oldest "
    "first, as `etcd-ctl history` does.\n\n"
    "With --replay, a WAL is applied to a temporary copy of a backup, which adds the later "
    "changes, even those that the cluster has compacted. Only they have a USER, and for a "
    "deletion a CAUSE: key, range or lease. To read such a revision, give it to `etcd-utl snapshot "
    "restore --replay --to-revision`.\n\n"
    "A directory of backups needs no --replay if it has an archive in its subdirectory wal. A "
    "replay begins at the oldest backup that the WAL continues.\n\n"
    "Examples:\n"
    "  etcd-utl history backup.db /app/port -p\n"
    "  etcd-utl history backups /jobs/ --prefix\n"
    "  etcd-utl history backup.db /jobs/7 --replay default.etcd";

static const char CHECK_DETAILS[] =
    "Verify the data directory of a stopped member, or a single store or snapshot. This checks "
    "pages, rows, key history, leases, every WAL record, the .snap files, and that the server "
    "would start. It also reports a fault if the member has recorded that its data differs from "
    "the cluster's. Of a directory of backups, it judges the newest.\n\n"
    "Each finding is an info, a warning or a fault. The exit status is 3 if there is a fault, and "
    "0 otherwise.\n\n"
    "Examples:\n"
    "  etcd-utl check /var/lib/etcd/default";

static const char COMPACT_DETAILS[] =
    "Discard the key history before a revision, in a snapshot or in the data directory of a "
    "stopped single-member cluster. A member of a larger cluster is rejected, because its store "
    "would differ from the others. Writes that only the WAL holds are applied first. A file "
    "that is not a snapshot is rejected too, unless its path shows its data directory.\n\n"
    "Prints these fields, separated by commas: revision, rows, rows dropped, bytes before, bytes "
    "after.\n\n"
    "Examples:\n"
    "  etcd-utl compact backup.db --rev 4711";

static const char MIGRATE_DETAILS[] =
    "Change the storage version (--target-version) or the storage engine (--to-storage) of a "
    "stopped member. Upstream etcd needs bbolt; etcd-server uses lmdb.\n\n"
    "To hand the member to upstream etcd 3.6, give both flags. This also lowers the cluster "
    "version, and requires a single-member cluster.\n\n"
    "Examples:\n"
    "  etcd-utl migrate --data-dir /var/lib/etcd/default --to-storage bbolt\n"
    "  etcd-utl migrate --data-dir /var/lib/etcd/default --to-storage bbolt --target-version 3.6";

/* --- the commands, in the order of suggestions --------------------------------------------------------- */

static const struct cli_command COMMANDS[] = {
    {.name = "defrag",
     .usage = "--data-dir <dir>",
     .brief = "Defragment the store of a stopped member",
     .details =
         "Defragment the store of a stopped member, returning its free space to the file system. "
         "In an LMDB store, it also compresses every value again, and keeps the smaller form.\n\n"
         "Examples:\n"
         "  etcd-utl defrag --data-dir /var/lib/etcd/default",
     .group = DIRECTORIES,
     .rows = utl_defrag_rows,
     .row_count = UTL_DEFRAG_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_defrag},
    {.name = "migrate",
     .usage = "--data-dir <dir> [--target-version X.Y] [--to-storage bbolt|lmdb]",
     .brief = "Change the storage version or engine of a stopped member",
     .details = MIGRATE_DETAILS,
     .group = DIRECTORIES,
     .rows = utl_migrate_rows,
     .row_count = UTL_MIGRATE_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_migrate},
    {.name = "compact",
     .usage = "<file> --rev <revision>",
     .brief = "Discard old key history in a snapshot or a stopped member",
     .details = COMPACT_DETAILS,
     .group = DIRECTORIES,
     .rows = utl_compact_rows,
     .row_count = UTL_COMPACT_ROWS,
     .values_bytes = sizeof(struct utl_dir_values),
     .run = utl_compact},
    {.name = "import-v2",
     .usage = "--data-dir <dir> [--output <file>]",
     .brief = "Import the v2 keys of etcd 3.5 or older into the store",
     .details = "Import the v2 keys of a stopped member of etcd 3.5 or older into its store, where "
                "`etcd-server --enable-v2` serves them. Values and expiry times are kept, but the "
                "v2 indexes change.\n\n"
                "Only a single-member cluster is changed in place. For a larger one, give --output "
                "and restore every member from that snapshot.\n\n"
                "Examples:\n"
                "  etcd-utl import-v2 --data-dir /var/lib/etcd/default\n"
                "  etcd-utl import-v2 --data-dir /var/lib/etcd/default --output with-v2.db",
     .group = DIRECTORIES,
     .exact = true,
     .rows = utl_import_rows,
     .row_count = UTL_IMPORT_ROWS,
     .values_bytes = sizeof(struct utl_import_values),
     .run = utl_import_v2},
    {.name = "set-aside",
     .usage = "--data-dir <dir> [options]",
     .brief = "Move a stopped member's files aside, so that it starts empty",
     .details = "Move the store and the WAL of a stopped member aside, so that it can be added to "
                "its cluster again. Nothing is deleted, and the command that brings the files back "
                "is printed. The directories may be mount points.\n\n"
                "Examples:\n"
                "  etcd-utl set-aside --data-dir /var/lib/etcd/default\n"
                "  etcd-utl set-aside --env-file /etc/default/etcd",
     .group = DIRECTORIES,
     .exact = true,
     .rows = utl_install_rows,
     .row_count = UTL_SET_ASIDE_ROWS,
     .values_bytes = sizeof(struct utl_install_values),
     .run = utl_set_aside},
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
     .brief = "Print the hash of the key history of a snapshot or store",
     .details = "Print the hash of the key history of a snapshot or store.\n\n"
                "Examples:\n"
                "  etcd-utl hashkv backup.db --rev 4711",
     .group = FILES,
     .rows = offline_hashkv_rows,
     .row_count = OFFLINE_HASHKV_ROWS,
     .values_bytes = sizeof(struct offline_hashkv_values),
     .run = utl_hashkv},
    {.name = "snapshot",
     .brief = "Save, inspect and restore snapshots",
     .group = FILES,
     .subs = SNAPSHOT_SUBS,
     .sub_count = sizeof SNAPSHOT_SUBS / sizeof *SNAPSHOT_SUBS},
    {.name = "get",
     .usage = "[options] <file> <key> [range_end]",
     .brief = "Print keys from a file",
     .details = GET_DETAILS,
     .group = FILES,
     .rows = offline_get_rows,
     .row_count = OFFLINE_GET_ROWS,
     .values_bytes = sizeof(struct offline_get_values),
     .run = utl_get},
    {.name = "export",
     .usage = "[options] <file> [prefix]",
     .brief = "Print all keys as JSON lines",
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
    {.name = "du",
     .usage = "[options] <file> [prefix]",
     .brief = "Show the size of keys and their history by prefix",
     .details = DU_DETAILS,
     .group = FILES,
     .rows = utl_du_rows,
     .row_count = UTL_DU_ROWS,
     .values_bytes = sizeof(struct utl_du_values),
     .exact = true,
     .run = utl_du},
    {.name = "history",
     .usage = "[options] <file> <key>",
     .brief = "Show the past changes of a key or prefix, and who made them",
     .details = HISTORY_DETAILS,
     .group = FILES,
     .rows = utl_history_rows,
     .row_count = UTL_HISTORY_ROWS,
     .values_bytes = sizeof(struct utl_history_values),
     .exact = true,
     .run = utl_history},
    CLI_OPTIONS_COMMAND(UTILITY),
    {.name = "version", .brief = "Print the version", .group = UTILITY, .run = utl_version},
    CLI_COMPLETION_COMMAND("etcd-utl", UTILITY),
    CLI_HELP_COMMAND(UTILITY),
    CLI_COMPLETE_COMMAND,
    CLI_COMPLETE_BARE_COMMAND,
    {.name = "__inspect", .brief = "", .hidden = true, .exact = true, .run = utl_inspect},
    {.name = "__compress", .brief = "", .hidden = true, .exact = true, .run = utl_compress},
    CLI_MANUAL_COMMAND,
};

const struct cli_command utl_root = {
    .name = "",
    .brief = "work on etcd stores and snapshots without a server",
    .details = "Work on etcd stores and snapshots without a server. A command that reads a <file> "
               "also takes a data directory, or a directory of `etcd-ctl backup`.",
    .subs = COMMANDS,
    .sub_count = sizeof COMMANDS / sizeof *COMMANDS};
