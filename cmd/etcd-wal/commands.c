/* The table of commands. */
#include <string.h>

#include "base/err.h"
#include "offline/wal_dump.h"
#include "offline/wal_store.h"
#include "os/disk.h"
#include "os/heap.h"
#include "wal.h"
#include "wal/wal.h"

const char *const wal_groups[WAL_GROUPS] = {"Commands"};

#define GLOBAL(field) offsetof(struct wal_globals, field)

const struct cli_flag wal_global_rows[WAL_GLOBAL_ROWS] = {
    {"null", CLI_BOOL, '0', GLOBAL(null), NULL, "end lines with a zero byte instead of a newline",
     NULL},
    {"store", CLI_STRING, 0, GLOBAL(store), NULL,
     "data directory or store that tells what is committed, when it is not beside the log", NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json (one object a line), simple or table",
     "fields json simple table"}};

#define DUMP(field) offsetof(struct wal_dump_values, field)

static const struct cli_flag DUMP_ROWS[] = {
    {"end-index", CLI_INT, 0, DUMP(end_index), NULL, "first index that is not shown", NULL},
    {"entry-type", CLI_STRING, 0, DUMP(entry_type), OFFLINE_ENTRY_TYPES_DEFAULT,
     "kinds of entries to show, separated by commas: ConfigChange, Normal, Request, "
     "InternalRaftRequest, IRRRange, IRRPut, IRRDeleteRange, IRRTxn, IRRCompaction, IRRLeaseGrant, "
     "IRRLeaseRevoke, IRRLeaseCheckpoint",
     "ConfigChange Normal Request InternalRaftRequest IRRRange IRRPut IRRDeleteRange IRRTxn "
     "IRRCompaction IRRLeaseGrant IRRLeaseRevoke IRRLeaseCheckpoint"},
    {"raw", CLI_BOOL, 0, DUMP(raw), NULL, "show all records as they lie in the files", NULL},
    {"start-index", CLI_INT, 0, DUMP(start_index), NULL,
     "first index to show; without it the log is shown from the newest snapshot on", NULL},
    {"start-snap", CLI_STRING, 0, DUMP(start_snap), NULL,
     "name of the .snap file to start from, instead of the newest", NULL},
    {"stream-decoder", CLI_STRING, 0, DUMP(decoder), NULL,
     "program that is given the data of each shown entry, a line of hexadecimal digits, and "
     "answers with a line STATUS|DATA",
     NULL},
    {"wal-dir", CLI_STRING, 0, DUMP(wal_dir), NULL,
     "folder of the segments, when it is not member/wal", NULL}};

#define REPAIR(field) offsetof(struct wal_repair_values, field)

static const struct cli_flag REPAIR_ROWS[] = {
    {"dry-run", CLI_BOOL, 0, REPAIR(dry_run), NULL, "only say what would be done", NULL},
    {"force", CLI_BOOL, 0, REPAIR(force), NULL,
     "cut at the fault even when it is no torn end, or committed entries go", NULL}};

#define TAIL(field) offsetof(struct wal_tail_values, field)

static const struct cli_flag TAIL_ROWS[] = {
    {"follow", CLI_BOOL, 'f', TAIL(follow), NULL, "wait for what is written next", NULL},
    {"lines", CLI_INT, 'n', TAIL(lines), "10", "how many records to begin with; -1 means all",
     NULL},
    {"timeout", CLI_DURATION, 0, TAIL(timeout_ns), NULL,
     "end after so long without a record; 0 means never", NULL}};

static const char DUMP_DETAILS[] =
    "Show the entries of the log of a data directory.\n\n"
    "The output is that of etcd-dump-logs 3.6: the newest .snap file, what the last hard state "
    "says, and a line for each entry behind the snapshot. In format json each entry is an object "
    "on "
    "a line of its own. With --raw all records are shown, "
    "from the first segment on.\n\n"
    "    etcd-wal dump -w json --start-index=0 DIR | jq -r "
    "'select(.kind==\"put\").request.put.key'";

static const char VERIFY_DETAILS[] =
    "Check a log: crc chain, sequence of segments, heads, indexes, terms, commit indexes, snapshot "
    "records.\n\n"
    "Names file, offset and kind of the first fault. The store beside the log is asked which "
    "entries it has "
    "applied, unless a server holds it. Nothing is written, no lock is taken. The "
    "exit "
    "status is 0 for a clean log, 1 when only the end of the last segment is torn, as a power cut "
    "leaves it, 3 when the log is corrupt, 2 when it cannot be read.\n\n"
    "Kinds of faults: torn, lost (a damaged record hides committed entries), crc, short (a segment "
    "that is not the last ends inside a record), zeros (such a segment ends in zeros), parse, "
    "size, sequence (a segment is missing), head, metadata (segments of two members), hole "
    "(entries "
    "are missing), term, vote, commit, snapshot, start (what came before the first segment is "
    "missing).";

static const char STAT_DETAILS[] = "Show what the segments of a log hold: records of each type, "
                                   "ranges of indexes and terms, sizes, "
                                   "and what verify says of them. Exit status as that of verify.";

static const char REPAIR_DETAILS[] =
    "Cut a torn record off the end of a log.\n\n"
    "The last segment is kept as it was beside it, as NAME.broken (an older one becomes "
    "NAME.broken.1, ...); everything is synced before and after the cut. A log that a server holds "
    "is "
    "refused at once. What is not a torn end is refused, too, and so are entries that the log "
    "itself or the store shows to be committed: they are named, and dropped only with --force. A "
    "fault in "
    "another segment than the last cannot be repaired.\n\n"
    "With --dry-run nothing is locked or written, and the exit status is that of verify.";

static const char TAIL_DETAILS[] =
    "Show the last records of a log as JSON lines, also while a server writes it.\n\n"
    "With --follow it waits for more and goes on across segments. No lock is taken. Records that "
    "are "
    "shown need not be synced yet, so a power cut may take them back.";

static int version(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct wal_tool *tool = arg;
    (void)em;
    cli_printf(&tool->out, "%s version: %s\n", call->program->name, WAL_TOOL_VERSION);
    return CLI_OK;
}

static const struct cli_command COMMANDS[] = {
    {.name = "dump",
     .usage = "[options] <data-dir>",
     .brief = "Show the entries of a log",
     .details = DUMP_DETAILS,
     .rows = DUMP_ROWS,
     .row_count = sizeof DUMP_ROWS / sizeof *DUMP_ROWS,
     .values_bytes = sizeof(struct wal_dump_values),
     .run = wal_dump},
    {.name = "verify",
     .usage = "<data-dir>",
     .brief = "Check a log and name its first fault",
     .details = VERIFY_DETAILS,
     .run = wal_verify_command},
    {.name = "stat",
     .usage = "<data-dir>",
     .brief = "Show what the segments of a log hold",
     .details = STAT_DETAILS,
     .run = wal_stat_command},
    {.name = "repair",
     .usage = "[options] <data-dir>",
     .brief = "Cut a torn record off the end of a log",
     .details = REPAIR_DETAILS,
     .rows = REPAIR_ROWS,
     .row_count = sizeof REPAIR_ROWS / sizeof *REPAIR_ROWS,
     .values_bytes = sizeof(struct wal_repair_values),
     .run = wal_repair_command},
    {.name = "tail",
     .usage = "[options] <data-dir>",
     .brief = "Show the last records of a log, and what comes",
     .details = TAIL_DETAILS,
     .rows = TAIL_ROWS,
     .row_count = sizeof TAIL_ROWS / sizeof *TAIL_ROWS,
     .values_bytes = sizeof(struct wal_tail_values),
     .run = wal_tail},
    {.name = "completion",
     .usage = "[bash|zsh|fish|powershell]",
     .brief = "Print the script that completes commands in a shell",
     .choices = "bash zsh fish powershell",
     .run = cli_run_completion},
    {.name = "help", .usage = "[command]", .brief = "Help about any command", .run = cli_run_help},
    {.name = "options", .brief = "Show the flags that every command takes", .run = cli_run_options},
    {.name = "version", .brief = "Print the version", .run = version},
    {.name = "__complete", .brief = "", .hidden = true, .raw = true, .run = cli_run_complete},
    {.name = "__completeNoDesc",
     .brief = "",
     .hidden = true,
     .raw = true,
     .run = cli_run_complete_bare},
    {.name = "__manual", .brief = "", .hidden = true, .run = cli_run_manual},
};

const struct cli_command wal_root = {
    .name = "",
    .brief = "the write-ahead log of an etcd member, offline",
    .details = "Shows, checks, repairs and follows the write-ahead log of an etcd member.",
    .subs = COMMANDS,
    .sub_count = sizeof COMMANDS / sizeof *COMMANDS};

/* --- what the commands share ---------------------------------------------------------------------------- */

int wal_format_get(const struct wal_tool *tool, unsigned allowed, enum wal_format *out,
                   struct errmsg *em)
{
    static const char *const NAMES[] = {[WAL_SIMPLE] = "simple",
                                        [WAL_TABLE] = "table",
                                        [WAL_JSON] = "json",
                                        [WAL_FIELDS] = "fields"};
    /* JSON is one object a line here; the other tools have a name of its own for that. */
    bool lines = bytes_eq(tool->globals.write_out, bytes_str("jsonl"));
    struct bytes name = lines ? bytes_str("json") : tool->globals.write_out;
    for (unsigned i = 0; i < sizeof NAMES / sizeof *NAMES; i++) {
        if (!bytes_eq(name, bytes_str(NAMES[i]))) continue;
        if ((allowed & 1u << i) == 0)
            return cli_fail(em, CLI_BAD_FEATURE,
                            "output format %s is not supported by this command", NAMES[i]);
        *out = (enum wal_format)i;
        return CLI_OK;
    }
    return cli_fail(em, CLI_BAD_FEATURE, "unsupported output format");
}

void wal_words(const struct wal_tool *tool, int rc, struct errmsg *em)
{
    if (em->text[0] != '\0') return;
    errmsg_set(em, tool->out.rc < 0 ? "cannot write the output: %s" : "%s", err_text(rc));
}

char wal_line_end(const struct wal_tool *tool)
{
    return tool->globals.null ? '\0' : '\n';
}

static int trouble(struct errmsg *em, const char *what, const char *path, const char *more)
{
    errmsg_set(em, "%s \"%s\"%s", what, path, more);
    return WAL_EXIT_TROUBLE;
}

/* A running server knows best what is in its store, so that one is not asked. */
static uint64_t look_at_store(struct wal_tool *tool, const char *beside)
{
    const struct offline_opts o = {.disk = os_disk(), .alloc = &os_heap};
    struct errmsg why = {""};
    uint64_t index = 0;
    struct disk_stat st;
    const char *store = tool->globals.store.len > 0 ? cli_text(tool->globals.store) : beside;
    if (o.disk->stat(o.disk->arg, store, &st) == E_NOENT)
        cli_put(&tool->err,
                "no store found, so only the WAL is checked: give its path with --store\n");
    int rc = offline_store_applied(&o, store, &index, NULL, &why);
    if (rc < 0 && rc != E_LOCKED) {
        cli_put(&tool->err, "the store cannot be read, so only the WAL is checked: ");
        cli_put(&tool->err, why.text);
        cli_put(&tool->err, "\n");
    }
    return index;
}

int wal_dir_of(struct wal_tool *tool, const char *dir, struct wal_path *out, uint64_t *committed,
               struct errmsg *em)
{
    const struct disk *d = os_disk();
    const struct wal_opts o = {.disk = d, .alloc = &os_heap};
    struct disk_stat st;
    bool here = false;
    size_t len = strlen(dir);
    if (d->stat(d->arg, dir, &st) < 0) return trouble(em, "no such directory:", dir, "");
    if (!st.is_dir) return trouble(em, "not a directory:", dir, "");
    if (wal_fs_join(dir, "member/wal", out, em) < 0) return WAL_EXIT_TROUBLE;
    if (d->stat(d->arg, out->text, &st) == 0 && st.is_dir) {
        if (committed != NULL) *committed = look_at_store(tool, dir);
        return CLI_OK;
    }
    if (wal_exists(&o, dir, &here, em) < 0) return WAL_EXIT_TROUBLE;
    if (!here) return trouble(em, "no WAL found in", dir, " or in its member/wal");
    if (wal_fs_join(dir, "../snap/db", out, em) < 0) return WAL_EXIT_TROUBLE;
    if (committed != NULL) *committed = look_at_store(tool, out->text);
    memcpy(out->text, dir, len + 1);
    return CLI_OK;
}

int wal_one_argument(struct cli_call *call, const char **out, struct errmsg *em)
{
    if (call->args.count == 1) {
        *out = cli_text(call->args.items[0]);
        return CLI_OK;
    }
    return cli_fail(em, CLI_BAD_ARGS, "%s needs exactly one argument, a data directory",
                    call->command->name);
}
