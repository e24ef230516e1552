/* What a check found, in the output formats. */
#include <inttypes.h>

#include "base/text.h"
#include "offline/wal_check.h"
#include "wal.h"

static const char *verdict(const struct offline_wal_report *r)
{
    if (r->fault == OFFLINE_WAL_SOUND) return "clean";
    return r->fault == OFFLINE_WAL_TORN ? "torn" : "corrupt";
}

int wal_report_exit(const struct offline_wal_report *r)
{
    if (r->fault == OFFLINE_WAL_SOUND) return CLI_OK;
    return r->fault == OFFLINE_WAL_TORN ? WAL_EXIT_TORN : WAL_EXIT_CORRUPT;
}

static void end_line(struct wal_tool *tool)
{
    char end = wal_line_end(tool);
    cli_put_bytes(&tool->out, bytes_of(&end, 1));
}

/* ---- text ------------------------------------------------------------------------------------------- */

static void print_simple(struct wal_tool *tool, const struct offline_wal_report *r)
{
    struct cli_out *o = &tool->out;
    if (r->fault != OFFLINE_WAL_SOUND) {
        cli_printf_visible(o, "%s: %s: offset %" PRIu64 ": %s: ", verdict(r), r->file, r->offset,
                           offline_wal_fault_name(r->fault));
        cli_put_visible(o, bytes_str(r->words));
        end_line(tool);
        return;
    }
    cli_printf(o,
               "clean: %" PRIu64 " segments, %" PRIu64 " records, last index %" PRIu64
               ", term %" PRIu64 ", commit index %" PRIu64,
               r->segment_count, r->all.records, r->last_index, r->state.term, r->state.commit);
    if (r->behind_bytes > 0)
        cli_printf(o, "; %" PRIu64 " stray bytes after the last record", r->behind_bytes);
    end_line(tool);
}

/* ---- fields and JSON: the same values --------------------------------------------------------------- */

struct writer {
    struct wal_tool *tool;
    bool json;
    struct json_writer j;
};

/* Returns the name for the JSON writer; in format fields, prints the label and returns NULL. */
static const char *put_name(struct writer *w, const char *field, const char *name)
{
    if (w->json) return name;
    cli_printf(&w->tool->out, "\"%s\" : ", field);
    w->j.comma = false;
    return NULL;
}

static void put_u64(struct writer *w, const char *field, const char *name, uint64_t v)
{
    json_put_uint(&w->j, put_name(w, field, name), v);
    if (!w->json) end_line(w->tool);
}

static void put_text(struct writer *w, const char *field, const char *name, const char *v)
{
    json_put_str(&w->j, put_name(w, field, name), v);
    if (!w->json) end_line(w->tool);
}

static void put_id(struct writer *w, const char *field, const char *name, uint64_t v)
{
    json_put_hex(&w->j, put_name(w, field, name), v);
    if (!w->json) end_line(w->tool);
}

static void print_values(struct wal_tool *tool, const struct offline_wal_report *r, bool json)
{
    struct writer w = {tool, json, cli_json_writer(&tool->out)};
    if (json) json_begin_object(&w.j, NULL);
    put_text(&w, "Verdict", "verdict", verdict(r));
    put_text(&w, "Fault", "fault", offline_wal_fault_name(r->fault));
    if (r->fault != OFFLINE_WAL_SOUND) {
        put_text(&w, "File", "file", r->file);
        put_u64(&w, "Offset", "offset", r->offset);
        put_text(&w, "Message", "message", r->words);
    }
    put_u64(&w, "Segments", "segments", r->segment_count);
    put_u64(&w, "Records", "records", r->all.records);
    put_u64(&w, "Entries", "entries", r->all.by_type[WAL_ENTRY]);
    put_u64(&w, "States", "states", r->all.by_type[WAL_STATE]);
    put_u64(&w, "Snapshots", "snapshots", r->all.by_type[WAL_SNAPSHOT]);
    put_u64(&w, "FirstIndex", "first_index", r->all.first_index);
    put_u64(&w, "LastIndex", "last_index", r->last_index);
    put_u64(&w, "FirstTerm", "first_term", r->all.first_term);
    put_u64(&w, "LastTerm", "last_term", r->last_term);
    put_u64(&w, "CommitIndex", "commit", r->state.commit);
    put_id(&w, "Vote", "vote", r->state.vote);
    put_id(&w, "NodeID", "node_id", r->node_id);
    put_id(&w, "ClusterID", "cluster_id", r->cluster_id);
    put_u64(&w, "FileBytes", "file_bytes", r->all.file_bytes);
    put_u64(&w, "UsedBytes", "used_bytes", r->all.used_bytes);
    put_u64(&w, "RecordsBehind", "behind_records", r->behind_records);
    put_u64(&w, "BytesBehind", "behind_bytes", r->behind_bytes);
    if (json) json_end_object(&w.j);
    cli_json_done(&tool->out, &w.j);
    if (json) end_line(tool);
}

void wal_report_print(struct wal_tool *tool, const struct offline_wal_report *r,
                      enum wal_format format)
{
    switch (format) {
    case WAL_SIMPLE:
    case WAL_TABLE: print_simple(tool, r); break;
    case WAL_FIELDS: print_values(tool, r, false); break;
    case WAL_JSON: print_values(tool, r, true); break;
    }
}
