/* The dump, with flags of ours or those of etcd-dump-logs. */
#include <getopt.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/err.h"
#include "base/text.h"
#include "offline/dir/paths.h"
#include "os/disk.h"
#include "os/heap.h"
#include "tool/wal_dump.h"
#include "wal.h"

enum { DUMP_LOGS_USAGE = 2 };

/* A line on standard error, as upstream's log package puts it. */
static void say_stamped(void *arg, const char *text)
{
    struct wal_tool *tool = arg;
    char stamp[32];
    time_t now = time(NULL);
    struct tm tm;
    if (localtime_r(&now, &tm) == NULL || strftime(stamp, sizeof stamp, "%Y/%m/%d %T", &tm) == 0)
        stamp[0] = '\0';
    cli_printf(&tool->err, "%s ", stamp);
    cli_put(&tool->err, text);
    cli_put(&tool->err, "\n");
}

static void say_plain(void *arg, const char *text)
{
    struct wal_tool *tool = arg;
    cli_put(&tool->err, text);
    cli_put(&tool->err, "\n");
}

/* Runs the job, with its decoder. Returns an exit code. */
static int run(struct wal_tool *tool, struct offline_wal_dump *o, const char *decoder,
               struct errmsg *em)
{
    struct wal_decoder *d = NULL;
    struct errmsg after = {""};
    if (*decoder != '\0') {
        int status = wal_decoder_open(tool, decoder, &d, em);
        if (status != CLI_OK) return status;
        o->decode = wal_decoder_ask;
        o->decode_arg = d;
    }
    int rc = offline_wal_dump(o, &tool->out, em);
    int ended = wal_decoder_close(d, &after);
    if (rc == 0 && ended != CLI_OK) {
        *em = after;
        return ended;
    }
    if (rc < 0) wal_words(tool, rc, em);
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

static const char RAW_ALONE[] =
    "Flags --entry-type, --stream-decoder, --entrytype not supported in the RAW mode.";
static const char SNAP_OR_INDEX[] = "start-snap and start-index flags cannot be used together.";

static bool raw_conflict(const struct wal_dump_values *v)
{
    return v->raw && (v->start_snap.len > 0 || v->decoder.len > 0 ||
                      !bytes_eq(v->entry_type, bytes_str(OFFLINE_ENTRY_TYPES_DEFAULT)));
}

static bool given(const struct cli_call *call, const char *name)
{
    struct cli_flags f = call->flags;
    struct cli_table *t;
    const struct cli_flag *flag = cli_flags_named(&f, bytes_str(name), &t);
    return flag != NULL && cli_flag_changed(t, flag);
}

/* Has `o` read `dir`, or its archive, if that holds segments outside a data directory. Any other
 * path is left to the dump, whose errors upstream has worded. Returns an exit code. */
static int use_bare_wal(struct wal_tool *tool, const char *dir, struct wal_path *wal,
                        struct offline_wal_dump *o, struct errmsg *em)
{
    struct errmsg ignored = {""};
    struct disk_stat st;
    if (o->disk->stat(o->disk->arg, o->snap_dir, &st) == 0 ||
        wal_dir_of(tool, dir, wal, NULL, &ignored) != CLI_OK)
        return CLI_OK;
    if (strcmp(wal->text, o->wal_dir) == 0 && !wal_is_archive(wal->text)) return CLI_OK;
    if (o->start_snap != NULL)
        return cli_fail(em, CLI_BAD_ARGS, "%s has no .snap files; give --start-index", dir);
    o->wal_dir = wal->text;
    o->from_index = o->from_first = true;
    return CLI_OK;
}

/* Returns an exit code. */
static int check_flags(const struct wal_dump_values *v, const struct cli_call *call,
                       struct errmsg *em)
{
    if (given(call, "start-index") && v->start_snap.len > 0)
        return cli_fail(em, CLI_BAD_ARGS, "%s", SNAP_OR_INDEX);
    if (v->start_index < 0 || v->end_index < 0)
        return cli_fail(em, CLI_BAD_ARGS, "an index cannot be negative");
    if (raw_conflict(v)) return cli_fail(em, CLI_BAD_ARGS, "%s", RAW_ALONE);
    const struct bytes unknown = offline_wal_unknown_type(cli_text(v->entry_type));
    if (unknown.len > 0)
        return cli_fail(em, CLI_BAD_ARGS, "\"%.*s\" is not an entry type; --help lists the types",
                        (int)unknown.len, (const char *)unknown.data);
    if (v->raw && given(call, "end-index"))
        return cli_fail(em, CLI_BAD_ARGS, "--raw shows all later records, so omit --end-index");
    return CLI_OK;
}

int wal_dump(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct wal_tool *tool = arg;
    const struct wal_dump_values *v = call->values;
    const char *dir;
    enum wal_format format;
    struct datadir p;
    int status = wal_format_get(tool, 1u << WAL_SIMPLE | 1u << WAL_JSON, &format, em);
    if (status == CLI_OK) status = wal_one_argument(call, &dir, em);
    if (status == CLI_OK) status = check_flags(v, call, em);
    if (status != CLI_OK) return status;
    bool from_index = given(call, "start-index");
    if (offline_dir_paths(os_disk(), dir, cli_text(tool->globals.wal_dir), &p, em) < 0)
        return CLI_ERROR;
    struct offline_wal_dump o = {
        .disk = os_disk(),
        .alloc = &os_heap,
        .wal_dir = p.wal,
        .snap_dir = p.snap,
        .start_snap = v->start_snap.len > 0 ? cli_text(v->start_snap) : NULL,
        .from_index = from_index,
        .start_index = (uint64_t)v->start_index,
        .end_index = given(call, "end-index") ? (uint64_t)v->end_index : UINT64_MAX,
        .entry_types = cli_text(v->entry_type),
        .raw = v->raw,
        .show_secrets = v->show_secrets,
        .json = format == WAL_JSON,
        .line_end = wal_line_end(tool),
        .say = say_plain,
        .say_arg = tool};
    struct wal_path bare;
    status = use_bare_wal(tool, dir, &bare, &o, em);
    if (status != CLI_OK) return status;
    return run(tool, &o, format == WAL_JSON ? "" : cli_text(v->decoder), em);
}

/* --- etcd-dump-logs ------------------------------------------------------------------------------------- */

static const char USAGE[] =
    "  -end-index uint\n"
    "    \tThe index to stop dumping (exclusive)\n"
    "  -entry-type string\n"
    "    \tComma-separated entry types to show: ConfigChange, Normal, Request,\n"
    "    \tInternalRaftRequest, IRRRange, IRRPut, IRRDeleteRange, IRRTxn, IRRCompaction,\n"
    "    \tIRRLeaseGrant, IRRLeaseRevoke, IRRLeaseCheckpoint (default \"Normal,ConfigChange\")\n"
    "  -raw\n"
    "    \tShow all records in file order\n"
    "  -start-index uint\n"
    "    \tThe index to start dumping (inclusive); defaults to the newest snapshot's\n"
    "  -start-snap string\n"
    "    \tThe name of the .snap file to start from\n"
    "  -stream-decoder string\n"
    "    \tProgram that decodes the data of entries, line by line\n"
    "  -wal-dir string\n"
    "    \tThe WAL directory, if it is not member/wal\n";

struct old_flags {
    const char *start_snap, *wal_dir, *start_index, *end_index, *entry_type, *decoder;
    bool raw;
};

static int bad_flag(struct wal_tool *tool, const char *why, const char *what)
{
    cli_put(&tool->err, why);
    cli_put(&tool->err, what);
    cli_put(&tool->err, "\nUsage of etcd-dump-logs:\n");
    cli_put(&tool->err, USAGE);
    return DUMP_LOGS_USAGE;
}

enum { START_SNAP, WAL_DIR, START_INDEX, END_INDEX, ENTRY_TYPE, DECODER, RAW, HELP, SHORT_HELP };

/* Each row stands at the index that is its value. */
static const struct option OPTIONS[] = {{"start-snap", required_argument, NULL, START_SNAP},
                                        {"wal-dir", required_argument, NULL, WAL_DIR},
                                        {"start-index", required_argument, NULL, START_INDEX},
                                        {"end-index", required_argument, NULL, END_INDEX},
                                        {"entry-type", required_argument, NULL, ENTRY_TYPE},
                                        {"stream-decoder", required_argument, NULL, DECODER},
                                        {"raw", optional_argument, NULL, RAW},
                                        {"help", optional_argument, NULL, HELP},
                                        {"h", optional_argument, NULL, SHORT_HELP},
                                        {NULL, 0, NULL, 0}};

static int old_raw(struct wal_tool *tool, struct old_flags *f, const char *value)
{
    f->raw = true;
    if (value == NULL || text_parse_bool(bytes_str(value), &f->raw, NULL) == 0) return 0;
    return bad_flag(tool, "parse error: invalid boolean value for -raw: ", value);
}

/* Takes the flags in front of the arguments, which then begin at `optind`. Unlike getopt, Go takes
 * no abbreviation. Returns 0, an exit code, or -1 for help. */
static int old_flags_parse(struct wal_tool *tool, struct old_flags *f, int argc, char **argv)
{
    const char **const values[] = {&f->start_snap, &f->wal_dir,    &f->start_index,
                                   &f->end_index,  &f->entry_type, &f->decoder};
    int c = 0;
    for (int at = 1; (c = getopt_long_only(argc, argv, "+:", OPTIONS, NULL)) != -1; at = optind) {
        const int id = c == ':' ? optopt : c;
        const char *word = argv[at] + (argv[at][1] == '-' ? 2 : 1);
        const char *name = cli_text(arena_copy(&tool->arena, bytes_of(word, strcspn(word, "="))));
        if (c == '?' || strcmp(name, OPTIONS[id].name) != 0)
            return bad_flag(tool, "flag provided but not defined: -", name);
        if (c == ':') return bad_flag(tool, "flag needs an argument: -", name);
        if (id >= HELP) return -1;
        if (id < RAW) *values[id] = optarg;
        if (id == RAW && old_raw(tool, f, optarg) != 0) return DUMP_LOGS_USAGE;
    }
    return 0;
}

static int old_number(struct wal_tool *tool, const char *name, const char *text, uint64_t *out)
{
    if (text == NULL || text_parse_uint(bytes_str(text), 0, out, NULL) == 0) return 0;
    cli_printf_visible(&tool->err, "invalid value \"%s\" for flag -%s: ", text, name);
    return bad_flag(tool, "parse error", "");
}

static int die(struct wal_tool *tool, const char *text)
{
    (void)cli_out_flush(&tool->out);
    say_stamped(tool, text);
    return CLI_ERROR;
}

static int die_of_arguments(struct wal_tool *tool, int count, char **words)
{
    struct buf text;
    buf_init(&text, &os_heap, SIZE_MAX / 2);
    int rc = buf_put_str(&text, "Must provide data-dir argument (got [");
    for (int i = 0; i < count && rc == 0; i++)
        rc = buf_printf(&text, "%s%s", i == 0 ? "" : " ", words[i]);
    if (rc == 0) rc = buf_put(&text, "])", 3);
    (void)die(tool, rc == 0 ? (const char *)text.data : err_text(rc));
    buf_deinit(&text);
    return CLI_ERROR;
}

static int old_run(struct wal_tool *tool, const struct old_flags *f, uint64_t start, uint64_t end,
                   const char *dir)
{
    struct errmsg em = {""};
    struct datadir p;
    if (f->start_snap != NULL && *f->start_snap != '\0' && start != 0)
        return die(tool, SNAP_OR_INDEX);
    if (offline_dir_paths(os_disk(), dir, f->wal_dir == NULL ? "" : f->wal_dir, &p, &em) < 0)
        return die(tool, em.text);
    struct offline_wal_dump o = {
        .disk = os_disk(),
        .alloc = &os_heap,
        .wal_dir = p.wal,
        .snap_dir = p.snap,
        .start_snap = f->start_snap != NULL && *f->start_snap != '\0' ? f->start_snap : NULL,
        .from_index = f->start_index != NULL,
        .start_index = start,
        .as_upstream = true,
        .show_secrets = true,
        .end_index = end,
        .entry_types = f->entry_type,
        .raw = f->raw,
        .line_end = '\n',
        .say = say_stamped,
        .say_arg = tool};
    int status = run(tool, &o, f->decoder == NULL ? "" : f->decoder, &em);
    if (status != CLI_OK) return die(tool, em.text);
    int rc = cli_out_flush(&tool->out);
    return rc == 0 || rc == E_CLOSED ? CLI_OK : die(tool, err_text(rc));
}

int wal_dump_logs(struct wal_tool *tool, int argc, char **argv)
{
    struct old_flags f = {0};
    uint64_t start = 0;
    uint64_t end = UINT64_MAX;
    int status = old_flags_parse(tool, &f, argc, argv);
    if (status < 0) {
        cli_put(&tool->err, "Usage of etcd-dump-logs:\n");
        cli_put(&tool->err, USAGE);
        return CLI_OK;
    }
    if (status == 0) status = old_number(tool, "start-index", f.start_index, &start);
    if (status == 0) status = old_number(tool, "end-index", f.end_index, &end);
    if (status != 0) return status;
    if (argc - optind != 1) return die_of_arguments(tool, argc - optind, argv + optind);
    const struct wal_dump_values v = {
        .raw = f.raw,
        .start_snap = bytes_str(f.start_snap == NULL ? "" : f.start_snap),
        .decoder = bytes_str(f.decoder == NULL ? "" : f.decoder),
        .entry_type = bytes_str(f.entry_type == NULL ? OFFLINE_ENTRY_TYPES_DEFAULT : f.entry_type)};
    if (raw_conflict(&v)) return die(tool, RAW_ALONE);
    return old_run(tool, &f, start, end, argv[optind]);
}
