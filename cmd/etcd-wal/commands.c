/* The table of commands. */
#include <string.h>

#include "backup/archive.h"
#include "base/err.h"
#include "offline/dir/dir.h"
#include "os/disk.h"
#include "os/heap.h"
#include "tool/wal_dump.h"
#include "wal.h"
#include "wal/wal.h"

const char *const wal_groups[WAL_GROUPS] = {"Commands"};

#define GLOBAL(field) offsetof(struct wal_globals, field)

const struct cli_flag wal_global_rows[WAL_GLOBAL_ROWS] = {
    {"null", CLI_BOOL, '0', GLOBAL(null), NULL, "end lines with NUL instead of a newline", NULL},
    {"store", CLI_STRING, 0, GLOBAL(store), NULL,
     "the member's data directory or store, if it is not next to the WAL; it shows which entries "
     "are committed",
     NULL},
    {"wal-dir", CLI_STRING, 0, GLOBAL(wal_dir), NULL,
     "WAL directory, if it is not member/wal in the data directory", NULL},
    {"write-out", CLI_STRING, 'w', GLOBAL(write_out), "simple",
     "output format: fields, json (one object per line), simple or table",
     "fields json simple table"}};

#define DUMP(field) offsetof(struct wal_dump_values, field)

static const struct cli_flag DUMP_ROWS[] = {
    {"end-index", CLI_INT, 0, DUMP(end_index), NULL, "index to stop at (exclusive)", NULL},
    {"entry-type", CLI_STRING, 0, DUMP(entry_type), OFFLINE_ENTRY_TYPES_DEFAULT,
     "comma-separated entry types to show: ConfigChange, Normal, Request, InternalRaftRequest, "
     "IRRRange, IRRPut, IRRDeleteRange, IRRTxn, IRRCompaction, IRRLeaseGrant, IRRLeaseRevoke, "
     "IRRLeaseCheckpoint",
     "ConfigChange Normal Request InternalRaftRequest IRRRange IRRPut IRRDeleteRange IRRTxn "
     "IRRCompaction IRRLeaseGrant IRRLeaseRevoke IRRLeaseCheckpoint"},
    {"raw", CLI_BOOL, 0, DUMP(raw), NULL, "show all records in file order", NULL},
    {"show-secrets", CLI_BOOL, 0, DUMP(show_secrets), NULL,
     "show password hashes and tokens instead of asterisks (json has no hashes)", NULL},
    {"start-index", CLI_INT, 0, DUMP(start_index), NULL,
     "first index to show (default: after the newest snapshot)", NULL},
    {"start-snap", CLI_STRING, 0, DUMP(start_snap), NULL,
     "name of the .snap file to start from, instead of the newest", NULL},
    {"stream-decoder", CLI_STRING, 0, DUMP(decoder), NULL,
     "program that reads each entry's data as a line of hexadecimal digits and prints a line "
     "STATUS|DATA",
     NULL}};

#define REPAIR(field) offsetof(struct wal_repair_values, field)

static const struct cli_flag REPAIR_ROWS[] = {
    {"dry-run", CLI_BOOL, 0, REPAIR(dry_run), NULL, "report what would be done but change nothing",
     NULL},
    {"force", CLI_BOOL, 0, REPAIR(force), NULL,
     "truncate even if the damage is not a torn write, or committed entries are lost", NULL}};

#define TAIL(field) offsetof(struct wal_tail_values, field)

static const struct cli_flag TAIL_ROWS[] = {
    {"follow", CLI_BOOL, 'f', TAIL(follow), NULL, "wait for new records", NULL},
    {"lines", CLI_INT, 'n', TAIL(lines), "10", "number of existing records to show; -1 means all",
     NULL},
    {"timeout", CLI_DURATION, 0, TAIL(timeout_ns), NULL,
     "exit after this long without a new record; 0 means never", NULL}};

static const struct cli_flag ARCHIVE_ROWS[] = {
    {"follow", CLI_BOOL, 'f', offsetof(struct wal_archive_values, follow), NULL,
     "keep copying new records until SIGINT or SIGTERM", NULL},
    {"set-aside", CLI_BOOL, 0, offsetof(struct wal_archive_values, set_aside), NULL,
     "after a rejoin or restore, move the old archive into a subdirectory and start a new one",
     NULL}};

static const char ARCHIVE_DETAILS[] =
    "Copy the WAL of a running or stopped member to a directory, for `etcd-utl snapshot restore "
    "--replay`. A later run continues where the last one ended.\n\n"
    "Only complete records that are durable in the member's WAL are copied. Prints the name, size "
    "and last index of each segment that was extended.\n\n"
    "The exit status is 3 if a segment was purged before it was copied, if the destination holds a "
    "different lineage, or if a WAL is damaged, and 2 on any other error.\n\n"
    "Examples:\n"
    "  etcd-wal archive --follow /var/lib/etcd/default /backup/wal";

static const char DUMP_DETAILS[] =
    "Show the WAL entries of a data directory.\n\n"
    "The output is that of etcd-dump-logs 3.6: the newest .snap file, the last hard state, and one "
    "line for each entry after the snapshot. The json format prints one object per entry.\n\n"
    "Examples:\n"
    "  etcd-wal dump --entry-type IRRPut /var/lib/etcd/default\n"
    "  etcd-wal dump -w json --start-index 0 /var/lib/etcd/default | jq 'select(.kind == \"put\")'";

static const char VERIFY_DETAILS[] =
    "Verify a WAL: the CRC chain, the sequence of segments, their headers, indexes, terms, commit "
    "indexes and snapshot records.\n\n"
    "Reports the file, offset and kind of the first fault. Unless a server has the store open, "
    "also checks that the WAL has every entry that the store has applied. Takes no lock and writes "
    "nothing.\n\n"
    "The exit status is 0 if the WAL is clean, 1 if it only ends in a torn write (as after a power "
    "loss), 3 if it is corrupt and 2 if it cannot be read.\n\n"
    "These are the kinds of fault:\n"
    "  torn       the last write is incomplete\n"
    "  lost       damage hides committed entries\n"
    "  crc        a record fails its checksum\n"
    "  short      an earlier segment ends inside a record\n"
    "  zeros      an earlier segment ends in zeros\n"
    "  sequence   a segment is missing\n"
    "  start      the first segments are missing\n"
    "  hole       entries are missing\n"
    "  metadata   the segments belong to different members\n"
    "The kinds parse, size, head, term, vote, commit and snapshot mean that a record is malformed, "
    "or contradicts the records before it.\n\n"
    "Examples:\n"
    "  etcd-wal verify /var/lib/etcd/default";

static const char STAT_DETAILS[] =
    "Show statistics for each WAL segment: record counts by type, index and term ranges, and "
    "sizes. Also verifies the WAL, with the same exit status as verify.\n\n"
    "Examples:\n"
    "  etcd-wal stat -w table /var/lib/etcd/default";

static const char REPAIR_DETAILS[] =
    "Truncate a torn write at the end of a WAL. The server must be stopped.\n\n"
    "The original segment is kept as NAME.broken (an older copy becomes NAME.broken.1, and so on). "
    "If the damage is not a torn write, or the truncation would drop committed entries, you must "
    "give --force. In a cluster of several voters, --force is refused; replace the member instead. "
    "Only the last segment can be repaired.\n\n"
    "With --dry-run, nothing is locked or written, and the exit status is that of verify.\n\n"
    "Examples:\n"
    "  etcd-wal repair --dry-run /var/lib/etcd/default";

static const char TAIL_DETAILS[] =
    "Show the last records of a WAL as JSON lines. The server may be running.\n\n"
    "With --follow, wait for new records, across segments. A record that is shown may not be "
    "synced yet, so a power loss can still remove it.\n\n"
    "Examples:\n"
    "  etcd-wal tail -f /var/lib/etcd/default | jq 'select(.kind == \"put\")'";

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
     .brief = "Show the entries of a WAL",
     .details = DUMP_DETAILS,
     .rows = DUMP_ROWS,
     .row_count = sizeof DUMP_ROWS / sizeof *DUMP_ROWS,
     .values_bytes = sizeof(struct wal_dump_values),
     .run = wal_dump},
    {.name = "verify",
     .usage = "<data-dir>",
     .brief = "Verify a WAL and report the first fault",
     .details = VERIFY_DETAILS,
     .run = wal_verify_command},
    {.name = "stat",
     .usage = "<data-dir>",
     .brief = "Show statistics for each WAL segment",
     .details = STAT_DETAILS,
     .run = wal_stat_command},
    {.name = "repair",
     .usage = "[options] <data-dir>",
     .brief = "Truncate a torn write at the end of a WAL",
     .details = REPAIR_DETAILS,
     .rows = REPAIR_ROWS,
     .row_count = sizeof REPAIR_ROWS / sizeof *REPAIR_ROWS,
     .values_bytes = sizeof(struct wal_repair_values),
     .run = wal_repair_command},
    {.name = "tail",
     .usage = "[options] <data-dir>",
     .brief = "Show or follow the last records of a WAL",
     .details = TAIL_DETAILS,
     .rows = TAIL_ROWS,
     .row_count = sizeof TAIL_ROWS / sizeof *TAIL_ROWS,
     .values_bytes = sizeof(struct wal_tail_values),
     .run = wal_tail},
    {.name = "archive",
     .usage = "[options] <data-dir> <destination>",
     .brief = "Copy a WAL continuously, for point-in-time recovery",
     .details = ARCHIVE_DETAILS,
     .rows = ARCHIVE_ROWS,
     .row_count = sizeof ARCHIVE_ROWS / sizeof *ARCHIVE_ROWS,
     .values_bytes = sizeof(struct wal_archive_values),
     .run = wal_archive},
    CLI_COMPLETION_COMMAND("etcd-wal", 0),
    CLI_HELP_COMMAND(0),
    CLI_OPTIONS_COMMAND(0),
    {.name = "version", .brief = "Print the version", .run = version},
    CLI_COMPLETE_COMMAND,
    CLI_COMPLETE_BARE_COMMAND,
    CLI_MANUAL_COMMAND,
};

const struct cli_command wal_root = {
    .name = "",
    .brief = "inspect and repair etcd's write-ahead log",
    .details =
        "Show, verify, repair, follow and archive the write-ahead log (WAL) of an etcd member. "
        "A <data-dir> can also be an archive, or a directory of backups with an archive in wal.",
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

static int read_store(const struct offline_opts *o, const char *store, const char *wal_dir,
                      struct storage_state *out, struct errmsg *em)
{
    char root[DATADIR_PATH_BYTES_MAX];
    struct offline_db *db = NULL;
    struct offline_dir dir;
    int rc = 0;
    if (offline_dir_of(o->disk, store, root)) {
        rc = offline_dir_open(&dir, o, root, wal_dir, OFFLINE_DIR_STORE, em);
        if (rc == 0) db = offline_dir_take(&dir);
        offline_dir_close(&dir);
    } else {
        rc = offline_db_open(o, store, &db, em);
    }
    if (rc == 0) rc = offline_dir_read_state(db, out, em);
    offline_db_close(db);
    return rc;
}

/* A running server knows best what is in its store, so that one is not asked. */
static void look_at_store(struct wal_tool *tool, const char *beside, const char *wal_dir,
                          struct storage_state *out)
{
    const struct offline_opts o = {.disk = os_disk(), .alloc = &os_heap};
    struct errmsg why = {""};
    struct disk_stat st;
    const char *store = tool->globals.store.len > 0 ? cli_text(tool->globals.store) : beside;
    if (o.disk->stat(o.disk->arg, store, &st) == E_NOENT)
        cli_put(&tool->err,
                "no store found, so only the WAL is checked: give its path with --store\n");
    int rc = read_store(&o, store, wal_dir, out, &why);
    if (rc < 0 && rc != E_LOCKED && rc != E_NOENT) {
        cli_put(&tool->err, "the store cannot be read, so only the WAL is checked: ");
        cli_put_visible(&tool->err, bytes_str(why.text));
        cli_put(&tool->err, "\n");
    }
}

bool wal_is_archive(const char *dir)
{
    return backup_is_archive(&(struct backup_dir){os_disk(), &os_heap, dir});
}

/* As wal_dir_of(), for a directory without member/wal. */
static int bare_dir_of(struct wal_tool *tool, const char *dir, struct wal_path *out,
                       struct storage_state *store, struct errmsg *em)
{
    const struct disk *d = os_disk();
    const struct wal_opts o = {.disk = d, .alloc = &os_heap};
    const size_t len = strlen(dir);
    bool here = false;
    if (wal_exists(&o, dir, &here, em) < 0) return WAL_EXIT_TROUBLE;
    if (!here && backup_archive_beside(&(struct backup_dir){d, &os_heap, dir}, out)) {
        cli_printf_visible(&tool->err, "note: reading the archive %s\n", out->text);
        return CLI_OK;
    }
    if (!here)
        return trouble(em, "no WAL found in", dir,
                       " or in its member/wal; give --wal-dir if the member has it");
    if (wal_fs_join(dir, "../snap/db", out, em) < 0) return WAL_EXIT_TROUBLE;
    if (store != NULL && (!wal_is_archive(dir) || tool->globals.store.len > 0))
        look_at_store(tool, out->text, dir, store);
    memcpy(out->text, dir, len + 1);
    return CLI_OK;
}

int wal_dir_of(struct wal_tool *tool, const char *dir, struct wal_path *out,
               struct storage_state *store, struct errmsg *em)
{
    const struct disk *d = os_disk();
    const char *apart = cli_text(tool->globals.wal_dir);
    struct disk_stat st;
    if (d->stat(d->arg, dir, &st) < 0) return trouble(em, "no such directory:", dir, "");
    if (!st.is_dir) return trouble(em, "not a directory:", dir, "");
    struct datadir paths;
    if (offline_dir_paths(d, dir, apart, &paths, em) < 0) return WAL_EXIT_TROUBLE;
    memcpy(out->text, paths.wal, sizeof paths.wal);
    if (d->stat(d->arg, out->text, &st) == 0 && st.is_dir) {
        if (store != NULL) look_at_store(tool, dir, out->text, store);
        return CLI_OK;
    }
    if (apart[0] != '\0') return trouble(em, "no such directory:", out->text, "");
    return bare_dir_of(tool, dir, out, store, em);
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
