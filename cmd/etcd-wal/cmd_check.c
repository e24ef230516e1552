/* verify and stat: one pass, shown with its verdict or with its figures in front. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "offline/wal_check.h"
#include "os/disk.h"
#include "os/heap.h"
#include "print/print.h"
#include "storage/tables.h"
#include "wal.h"

enum { COLUMNS = 11, CELL_BYTES_MAX = 64 };

static const char *const HEADINGS[COLUMNS] = {"SEGMENT",   "RECORDS",  "ENTRIES", "STATES",
                                              "SNAPSHOTS", "METADATA", "CRC",     "INDEX",
                                              "TERM",      "USED",     "SIZE"};

/* Prints segments as they come, or keeps them as cells of a table. */
struct lister {
    struct wal_tool *tool;
    enum wal_format format;
    struct buf cells; /* struct bytes, their text in the tool's arena */
};

/* ---- one segment ------------------------------------------------------------------------------------ */

static void span(char out[CELL_BYTES_MAX], uint64_t first, uint64_t last)
{
    if (last == 0) {
        (void)snprintf(out, CELL_BYTES_MAX, "-");
    } else {
        (void)snprintf(out, CELL_BYTES_MAX, "%" PRIu64 "-%" PRIu64, first, last);
    }
}

static void end_line(struct wal_tool *tool)
{
    char end = wal_line_end(tool);
    cli_put_bytes(&tool->out, bytes_of(&end, 1));
}

static void print_simple(struct wal_tool *tool, const struct offline_wal_segment *s)
{
    char index[CELL_BYTES_MAX];
    char term[CELL_BYTES_MAX];
    const struct offline_wal_sum *m = &s->sum;
    span(index, m->first_index, m->last_index);
    span(term, m->first_term, m->last_term);
    cli_printf(&tool->out,
               "%s: %" PRIu64 " records: %" PRIu64 " entries, %" PRIu64 " states, %" PRIu64
               " snapshots, %" PRIu64 " metadata, %" PRIu64 " crc; index %s, term %s, %" PRIu64
               " of %" PRIu64 " bytes",
               s->name, m->records, m->by_type[WAL_ENTRY], m->by_type[WAL_STATE],
               m->by_type[WAL_SNAPSHOT], m->by_type[WAL_METADATA], m->by_type[WAL_CRC], index, term,
               m->used_bytes, m->file_bytes);
    end_line(tool);
}

static void print_json(struct wal_tool *tool, const struct offline_wal_segment *s)
{
    const struct offline_wal_sum *m = &s->sum;
    struct json_writer w = cli_json_begin(&tool->out);
    json_put_str(&w, "segment", s->name);
    json_put_uint(&w, "seq", s->seq);
    json_put_uint(&w, "records", m->records);
    json_put_uint(&w, "entries", m->by_type[WAL_ENTRY]);
    json_put_uint(&w, "states", m->by_type[WAL_STATE]);
    json_put_uint(&w, "snapshots", m->by_type[WAL_SNAPSHOT]);
    json_put_uint(&w, "metadata", m->by_type[WAL_METADATA]);
    json_put_uint(&w, "crcs", m->by_type[WAL_CRC]);
    json_put_uint(&w, "first_index", m->first_index);
    json_put_uint(&w, "last_index", m->last_index);
    json_put_uint(&w, "first_term", m->first_term);
    json_put_uint(&w, "last_term", m->last_term);
    json_put_uint(&w, "used_bytes", m->used_bytes);
    json_put_uint(&w, "file_bytes", m->file_bytes);
    json_end_object(&w);
    cli_json_done(&tool->out, &w);
    end_line(tool);
}

static void print_fields(struct wal_tool *tool, const struct offline_wal_segment *s)
{
    const struct offline_wal_sum *m = &s->sum;
    const struct {
        const char *name;
        uint64_t value;
    } rows[] = {{"Seq", s->seq},
                {"Records", m->records},
                {"Entries", m->by_type[WAL_ENTRY]},
                {"States", m->by_type[WAL_STATE]},
                {"Snapshots", m->by_type[WAL_SNAPSHOT]},
                {"FirstIndex", m->first_index},
                {"LastIndex", m->last_index},
                {"FirstTerm", m->first_term},
                {"LastTerm", m->last_term},
                {"UsedBytes", m->used_bytes},
                {"FileBytes", m->file_bytes}};
    cli_put(&tool->out, "\"Segment\" : ");
    cli_put_json(&tool->out, bytes_str(s->name));
    end_line(tool);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        cli_printf(&tool->out, "\"%s\" : %" PRIu64, rows[i].name, rows[i].value);
        end_line(tool);
    }
}

/* ---- tables ----------------------------------------------------------------------------------------- */

static int add_cell(struct lister *l, const char *text)
{
    struct bytes cell = arena_copy(&l->tool->arena, bytes_str(text));
    return cell.data == NULL ? E_NOMEM : buf_put(&l->cells, &cell, sizeof cell);
}

static int add_row(struct lister *l, const struct offline_wal_segment *s)
{
    const struct offline_wal_sum *m = &s->sum;
    const uint64_t counts[] = {m->records,
                               m->by_type[WAL_ENTRY],
                               m->by_type[WAL_STATE],
                               m->by_type[WAL_SNAPSHOT],
                               m->by_type[WAL_METADATA],
                               m->by_type[WAL_CRC]};
    char text[CELL_BYTES_MAX];
    int rc = add_cell(l, s->name);
    for (size_t i = 0; i < sizeof counts / sizeof *counts && rc == 0; i++) {
        (void)snprintf(text, sizeof text, "%" PRIu64, counts[i]);
        rc = add_cell(l, text);
    }
    span(text, m->first_index, m->last_index);
    if (rc == 0) rc = add_cell(l, text);
    span(text, m->first_term, m->last_term);
    if (rc == 0) rc = add_cell(l, text);
    (void)snprintf(text, sizeof text, "%" PRIu64, m->used_bytes);
    if (rc == 0) rc = add_cell(l, text);
    (void)snprintf(text, sizeof text, "%" PRIu64, m->file_bytes);
    return rc == 0 ? add_cell(l, text) : rc;
}

static int on_segment(void *arg, const struct offline_wal_segment *s)
{
    struct lister *l = arg;
    switch (l->format) {
    case WAL_SIMPLE: print_simple(l->tool, s); break;
    case WAL_TABLE: return add_row(l, s);
    case WAL_JSON: print_json(l->tool, s); break;
    case WAL_FIELDS: print_fields(l->tool, s); break;
    }
    return l->tool->out.rc;
}

/* ---- the commands ----------------------------------------------------------------------------------- */

static const unsigned ALL_FORMATS = 1u << WAL_SIMPLE | 1u << WAL_TABLE | 1u << WAL_JSON |
                                    1u << WAL_FIELDS;

static void show(struct lister *l, const struct offline_wal_report *r)
{
    if (l->format == WAL_TABLE)
        cli_print_table(&l->tool->out, HEADINGS, COLUMNS,
                        (const struct bytes *)(const void *)l->cells.data,
                        l->cells.len / sizeof(struct bytes) / COLUMNS);
    wal_report_print(l->tool, r, l->format);
}

/* `figures`: the segments are shown, too. */
static int check(struct wal_tool *tool, struct cli_call *call, bool figures, struct errmsg *em)
{
    struct lister l = {.tool = tool};
    struct offline_wal_report report;
    struct wal_path dir;
    const char *given;
    struct storage_state store = {.members = NULL};
    int status = wal_format_get(tool, ALL_FORMATS, &l.format, em);
    if (status == CLI_OK) status = wal_one_argument(call, &given, em);
    if (status == CLI_OK) status = wal_dir_of(tool, given, &dir, &store, em);
    const uint64_t committed = store.consistent_index;
    storage_state_deinit(&store);
    if (status != CLI_OK) return status;
    buf_init(&l.cells, &os_heap, SIZE_MAX / 2);
    const struct wal_opts o = {.disk = os_disk(), .alloc = &os_heap};
    int rc =
        offline_wal_check(&o, dir.text, committed, figures ? on_segment : NULL, &l, &report, em);
    /* A pruned archive begins at a backup, which need not be at a raft snapshot. */
    if (rc == 0 && report.fault == OFFLINE_WAL_START && wal_is_archive(dir.text)) {
        report.fault = OFFLINE_WAL_SOUND;
        report.words[0] = report.file[0] = '\0';
    }
    if (rc == 0) show(&l, &report);
    buf_deinit(&l.cells);
    if (rc == E_CLOSED) return CLI_OK;
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc < 0 ? WAL_EXIT_TROUBLE : wal_report_exit(&report);
}

int wal_verify_command(void *arg, struct cli_call *call, struct errmsg *em)
{
    return check(arg, call, false, em);
}

int wal_stat_command(void *arg, struct cli_call *call, struct errmsg *em)
{
    return check(arg, call, true, em);
}
