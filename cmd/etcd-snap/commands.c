/* The table of commands: what is not here does not exist. */
#include "snap.h"

enum group { FILES, KEYS, UTILITY };

const char *const snap_groups[SNAP_GROUPS] = {
    [FILES] = "Inspecting snapshots", [KEYS] = "Reading keys", [UTILITY] = "Utility commands"};

#define GLOBAL(field) offsetof(struct snap_globals, field)

const struct cli_flag snap_global_rows[SNAP_GLOBAL_ROWS] = {
    {"quiet", CLI_BOOL, 'q', GLOBAL(quiet), NULL, "do not show a progress bar", NULL},
    {"timeout", CLI_DURATION, 0, GLOBAL(timeout_ns), "10s",
     "wait this long for a store that a server has open (0s: forever); unless this flag is given, "
     "the command fails at once",
     NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json, simple or table", "fields json simple table"}};

static const struct cli_flag NULL_ROWS[] = {{"null", CLI_BOOL, '0',
                                             offsetof(struct snap_null_values, null), NULL,
                                             "end lines with NUL instead of a newline", NULL}};

static const struct cli_flag DUMP_ROWS[] = {
    {"null", CLI_BOOL, '0', offsetof(struct snap_null_values, null), NULL,
     "end lines with NUL instead of a newline", NULL},
    OFFLINE_SOURCE_ROWS(offsetof(struct snap_null_values, source))};

static const struct cli_flag EXTRACT_ROWS[] = {
    {"force", CLI_BOOL, 0, offsetof(struct snap_extract_values, force), NULL,
     "replace the output file if it exists", NULL},
    {"output", CLI_STRING, 'o', offsetof(struct snap_extract_values, output), NULL,
     "write to this file instead of standard output", NULL},
    OFFLINE_SOURCE_ROWS(offsetof(struct snap_extract_values, source))};

static const char LIST_DETAILS[] =
    "List the snapshots in a directory: .snap files, stores received from a leader (.snap.db), and "
    "the store itself.\n\n"
    "STATE is ok or describes the problem; for stores, only the header is checked (see verify). "
    "RECORD shows whether the WAL has a committed record of the snapshot, without which the server "
    "does not use it.\n\n"
    "For a directory of `etcd-ctl backup`, list the backups as their manifests describe them, the "
    "oldest first. CLUSTER has the IDs of the cluster and its lineage. STATE is `confirmed` if the "
    "backup was cross-checked with a second member's hash, and `unconfirmed` otherwise.\n\n"
    "Examples:\n"
    "  etcd-snap list -w table /var/lib/etcd/default";

static const char DUMP_DETAILS[] =
    "Show the term, index, conf state and members of snapshots. For stores, also show the "
    "revisions, the hash and the number of rows in each table.\n\n"
    "For a data directory, the store is shown. The json format prints one object per file. The "
    "simple format prints each member's ID, name, peer URLs, client URLs and whether it is a "
    "learner.\n\n"
    "Examples:\n"
    "  etcd-snap dump backup.db";

static const char VERIFY_DETAILS[] =
    "Verify snapshots. For a .snap file, check the CRC, the content, the members and the file "
    "name. For a store or a file from `snapshot save`, check the SHA-256, every page and every "
    "row.\n\n"
    "For a directory, all snapshots in it are verified. Backups of `etcd-ctl backup` are also "
    "compared with the checksum in their manifest, which is the only check of a backup that went "
    "through --filter. A WAL archive in the subdirectory wal is verified too.\n\n"
    "The exit status is 0 if all are valid, 3 if one is corrupt and 2 if one cannot be read.\n\n"
    "Examples:\n"
    "  etcd-snap verify backup.db\n"
    "  etcd-ctl snapshot save - | tee backup.db | etcd-snap verify -";

static const char EXTRACT_DETAILS[] =
    "Extract the content of a snapshot. For a file from `snapshot save`, verify the SHA-256 and "
    "write the store without it. For a .snap file, write the membership as JSON.\n\n"
    "The output file is written under a temporary name, synced and renamed.\n\n"
    "Examples:\n"
    "  etcd-snap extract -o db backup.db";

static int version(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct snap_tool *t = arg;
    (void)em;
    cli_printf(&t->out, "%s version: %s\n", call->program->name, SNAP_TOOL_VERSION);
    return CLI_OK;
}

/* ---- commands that libcore has ----------------------------------------------------------------------- */

/* Takes the bar away before words come. */
static int end(struct snap_tool *t, int status)
{
    cli_bar_end(&t->bar);
    return status;
}

static int run_status(void *arg, struct cli_call *call, struct errmsg *em)
{
    snap_begin(arg, call);
    return end(arg, offline_run_status(arg, call, em));
}

static int run_hashkv(void *arg, struct cli_call *call, struct errmsg *em)
{
    snap_begin(arg, call);
    return end(arg, offline_run_hashkv(arg, call, em));
}

static int run_get(void *arg, struct cli_call *call, struct errmsg *em)
{
    snap_begin(arg, call);
    return end(arg, offline_run_get(arg, call, em));
}

static int run_export(void *arg, struct cli_call *call, struct errmsg *em)
{
    snap_begin(arg, call);
    return end(arg, offline_run_export(arg, call, em));
}

static int run_diff(void *arg, struct cli_call *call, struct errmsg *em)
{
    snap_begin(arg, call);
    return end(arg, offline_run_diff(arg, call, em));
}

/* ---- the table ---------------------------------------------------------------------------------------- */

static const struct cli_command COMMANDS[] = {
    {.name = "list",
     .usage = "<directory>",
     .brief = "List the snapshots of a member, or backups",
     .details = LIST_DETAILS,
     .group = FILES,
     .rows = NULL_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct snap_null_values),
     .run = snap_list_command},
    {.name = "dump",
     .usage = "<file>...",
     .brief = "Show the term, index, conf state and members of snapshots",
     .details = DUMP_DETAILS,
     .group = FILES,
     .rows = DUMP_ROWS,
     .row_count = sizeof DUMP_ROWS / sizeof *DUMP_ROWS,
     .values_bytes = sizeof(struct snap_null_values),
     .run = snap_dump_command},
    {.name = "verify",
     .usage = "<file>...",
     .brief = "Verify snapshots",
     .details = VERIFY_DETAILS,
     .group = FILES,
     .rows = NULL_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct snap_null_values),
     .run = snap_verify_command},
    {.name = "extract",
     .usage = "[options] <file>",
     .brief = "Extract the content of a snapshot",
     .details = EXTRACT_DETAILS,
     .group = FILES,
     .rows = EXTRACT_ROWS,
     .row_count = sizeof EXTRACT_ROWS / sizeof *EXTRACT_ROWS,
     .values_bytes = sizeof(struct snap_extract_values),
     .run = snap_extract_command},
    {.name = "status",
     .usage = "<file>",
     .brief = "Print the hash, revision, key count, size and storage version",
     .details = "Print the hash, revision, key count, size and storage version.\n\n"
                "Examples:\n"
                "  etcd-snap status -w table backup.db",
     .group = KEYS,
     .rows = offline_status_rows,
     .row_count = OFFLINE_STATUS_ROWS,
     .values_bytes = sizeof(struct offline_source),
     .run = run_status},
    {.name = "hashkv",
     .usage = "[options] <file>",
     .brief = "Print the hash of the key history",
     .details = "Print the hash of the key history.\n\n"
                "Examples:\n"
                "  etcd-snap hashkv backup.db --rev 4711",
     .group = KEYS,
     .rows = offline_hashkv_rows,
     .row_count = OFFLINE_HASHKV_ROWS,
     .values_bytes = sizeof(struct offline_hashkv_values),
     .run = run_hashkv},
    {.name = "get",
     .usage = "[options] <file> <key> [range_end]",
     .brief = "Print keys at a revision",
     .details = "Print keys at a revision.\n\n"
                "Examples:\n"
                "  etcd-snap get backup.db /config/ --prefix --rev 4711",
     .group = KEYS,
     .rows = offline_get_rows,
     .row_count = OFFLINE_GET_ROWS,
     .values_bytes = sizeof(struct offline_get_values),
     .run = run_get},
    {.name = "export",
     .usage = "[options] <file> [prefix]",
     .brief = "Print all keys as JSON lines",
     .details = "Print all keys as JSON lines.\n\n"
                "Examples:\n"
                "  etcd-snap export backup.db | etcd-ctl import",
     .group = KEYS,
     .rows = offline_export_rows,
     .row_count = OFFLINE_EXPORT_ROWS,
     .values_bytes = sizeof(struct offline_export_values),
     .run = run_export},
    {.name = "diff",
     .usage = "[options] <file> <file>",
     .brief = "Compare the keys of two files",
     .details = "Compare the keys of two files. The exit status is 0 if they are equal, 1 if they "
                "differ and 2 on an error.\n\n"
                "Examples:\n"
                "  etcd-snap diff --prefix /registry/ monday.db tuesday.db",
     .group = KEYS,
     .rows = offline_diff_rows,
     .row_count = OFFLINE_DIFF_ROWS,
     .values_bytes = sizeof(struct offline_diff_values),
     .run = run_diff},
    CLI_COMPLETION_COMMAND("etcd-snap", UTILITY),
    CLI_HELP_COMMAND(UTILITY),
    CLI_OPTIONS_COMMAND(UTILITY),
    {.name = "version", .brief = "Print the version", .group = UTILITY, .run = version},
    CLI_COMPLETE_COMMAND,
    CLI_COMPLETE_BARE_COMMAND,
    CLI_MANUAL_COMMAND,
};

const struct cli_command snap_root = {
    .name = "",
    .brief = "inspect etcd snapshots without a server",
    .details = "Inspect .snap files, files from `snapshot save`, and stores. A <file> argument can "
               "also be zstd-compressed, a data directory, a directory of `etcd-ctl backup`, or - "
               "for standard input.",
    .subs = COMMANDS,
    .sub_count = sizeof COMMANDS / sizeof *COMMANDS};
