/* The table of commands: what is not here does not exist. */
#include "snap.h"

enum group { FILES, KEYS, UTILITY };

const char *const snap_groups[SNAP_GROUPS] = {[FILES] = "Looking into snapshots",
                                              [KEYS] = "Keys in snapshots and stores",
                                              [UTILITY] = "Utility commands"};

#define GLOBAL(field) offsetof(struct snap_globals, field)

const struct cli_flag snap_global_rows[SNAP_GLOBAL_ROWS] = {
    {"quiet", CLI_BOOL, 'q', GLOBAL(quiet), NULL, "no bar for long jobs", NULL},
    {"timeout", CLI_DURATION, 0, GLOBAL(timeout_ns), "10s",
     "how long to wait for a store that a server holds, 0s: for ever; unless given nobody waits",
     NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json, simple or table", "fields json simple table"}};

static const struct cli_flag NULL_ROWS[] = {
    {"null", CLI_BOOL, '0', offsetof(struct snap_null_values, null), NULL,
     "end lines with a zero byte instead of a newline", NULL}};

static const struct cli_flag DUMP_ROWS[] = {
    {"null", CLI_BOOL, '0', offsetof(struct snap_null_values, null), NULL,
     "end lines with a zero byte instead of a newline", NULL},
    OFFLINE_SOURCE_ROWS(offsetof(struct snap_null_values, source))};

static const struct cli_flag EXTRACT_ROWS[] = {
    {"force", CLI_BOOL, 0, offsetof(struct snap_extract_values, force), NULL,
     "replace the output file when it is there", NULL},
    {"output", CLI_STRING, 'o', offsetof(struct snap_extract_values, output), NULL,
     "file to write, instead of standard output", NULL},
    OFFLINE_SOURCE_ROWS(offsetof(struct snap_extract_values, source))};

static const char LIST_DETAILS[] =
    "List the snapshots of a data directory or of a folder: .snap files, stores received from a "
    "leader (.snap.db), and the store itself.\n\n"
    "STATE is ok, or what is wrong; of stores only the head is looked at, see verify. RECORD tells "
    "whether the log beside them has a committed record of the snapshot, without which it is not "
    "used. A folder without snapshots is no error; words on standard error say that there are "
    "none.";

static const char DUMP_DETAILS[] =
    "Show what snapshots say of themselves: term and index, conf state, members; of stores also "
    "revisions, hash, and how many rows each table has.\n\n"
    "A data directory stands for its store. In format json each file is an object on a line of its "
    "own. In format simple a member is a line of id, name, peer URLs, client URLs, and whether it "
    "is a "
    "learner.";

static const char VERIFY_DETAILS[] = "Check snapshots as a whole: of a .snap file the crc, the "
                                     "content, the tree of members, that they "
                                     "are those of the conf state, and the name; of a store or a "
                                     "file of `snapshot save` the digest, "
                                     "every page, every row.\n\n"
                                     "A folder stands for all the snapshots in it. A line for each "
                                     "file; the exit status is 0 when all "
                                     "are sound, 3 when one is corrupt, 2 when one cannot be read.";

static const char EXTRACT_DETAILS[] =
    "Write out what a snapshot carries: of a file of `snapshot save` the store, without the digest "
    "behind it, which is checked first; of a .snap file the tree of members as JSON.\n\n"
    "The output file is written under another name, synced and renamed; one that is there is "
    "replaced "
    "with --force only.";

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
     .usage = "<data-dir>",
     .brief = "List the snapshots of a member",
     .details = LIST_DETAILS,
     .group = FILES,
     .rows = NULL_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct snap_null_values),
     .run = snap_list_command},
    {.name = "dump",
     .usage = "<file>...",
     .brief = "Show term, index, conf state and members of snapshots",
     .details = DUMP_DETAILS,
     .group = FILES,
     .rows = DUMP_ROWS,
     .row_count = sizeof DUMP_ROWS / sizeof *DUMP_ROWS,
     .values_bytes = sizeof(struct snap_null_values),
     .run = snap_dump_command},
    {.name = "verify",
     .usage = "<file>...",
     .brief = "Check snapshots as a whole",
     .details = VERIFY_DETAILS,
     .group = FILES,
     .rows = NULL_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct snap_null_values),
     .run = snap_verify_command},
    {.name = "extract",
     .usage = "[options] <file>",
     .brief = "Write out what a snapshot carries",
     .details = EXTRACT_DETAILS,
     .group = FILES,
     .rows = EXTRACT_ROWS,
     .row_count = sizeof EXTRACT_ROWS / sizeof *EXTRACT_ROWS,
     .values_bytes = sizeof(struct snap_extract_values),
     .run = snap_extract_command},
    {.name = "status",
     .usage = "<file>",
     .brief = "Print hash, revision, keys, size and storage version",
     .group = KEYS,
     .rows = offline_status_rows,
     .row_count = OFFLINE_STATUS_ROWS,
     .values_bytes = sizeof(struct offline_source),
     .run = run_status},
    {.name = "hashkv",
     .usage = "[options] <file>",
     .brief = "Print the hash of the history of keys",
     .group = KEYS,
     .rows = offline_hashkv_rows,
     .row_count = OFFLINE_HASHKV_ROWS,
     .values_bytes = sizeof(struct offline_hashkv_values),
     .run = run_hashkv},
    {.name = "get",
     .usage = "[options] <file> <key> [range_end]",
     .brief = "Print keys as they were at a revision",
     .group = KEYS,
     .rows = offline_get_rows,
     .row_count = OFFLINE_GET_ROWS,
     .values_bytes = sizeof(struct offline_get_values),
     .run = run_get},
    {.name = "export",
     .usage = "[options] <file>",
     .brief = "Print all keys as lines of JSON",
     .group = KEYS,
     .rows = offline_export_rows,
     .row_count = OFFLINE_EXPORT_ROWS,
     .values_bytes = sizeof(struct offline_export_values),
     .run = run_export},
    {.name = "diff",
     .usage = "[options] <file> <file>",
     .brief = "Compare the keys of two files; exit status as that of diff(1)",
     .group = KEYS,
     .rows = offline_diff_rows,
     .row_count = OFFLINE_DIFF_ROWS,
     .values_bytes = sizeof(struct offline_diff_values),
     .run = run_diff},
    {.name = "completion",
     .usage = "[bash|zsh|fish|powershell]",
     .brief = "Print the script that completes commands in a shell",
     .group = UTILITY,
     .choices = "bash zsh fish powershell",
     .run = cli_run_completion},
    {.name = "help",
     .usage = "[command]",
     .brief = "Help about any command",
     .group = UTILITY,
     .run = cli_run_help},
    {.name = "options",
     .brief = "Show the flags that every command takes",
     .group = UTILITY,
     .run = cli_run_options},
    {.name = "version", .brief = "Print the version", .group = UTILITY, .run = version},
    {.name = "__complete", .brief = "", .hidden = true, .raw = true, .run = cli_run_complete},
    {.name = "__completeNoDesc",
     .brief = "",
     .hidden = true,
     .raw = true,
     .run = cli_run_complete_bare},
    {.name = "__manual", .brief = "", .hidden = true, .run = cli_run_manual},
};

const struct cli_command snap_root = {
    .name = "",
    .brief = "snapshots of etcd, without a server",
    .details =
        "Looks into .snap files, files of `snapshot save`, and stores. FILE is one of these, a "
        "data directory, or - for standard input.",
    .subs = COMMANDS,
    .sub_count = sizeof COMMANDS / sizeof *COMMANDS};
