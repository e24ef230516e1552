/* repair. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "offline/advice.h"
#include "offline/wal_fix.h"
#include "os/disk.h"
#include "os/heap.h"
#include "storage/tables.h"
#include "wal.h"

/* Names what goes, for people. */
static void tell_lost(struct wal_tool *tool, const struct offline_wal_report *r)
{
    if (r->committed_index <= r->last_index) return;
    cli_printf(&tool->err, "truncation drops the committed entries %" PRIu64 " to %" PRIu64 "\n",
               r->last_index + 1, r->committed_index);
}

static int refuse(const struct offline_wal_report *r, struct errmsg *em)
{
    bool by_force = r->in_last && (r->fault == OFFLINE_WAL_LOST || r->fault == OFFLINE_WAL_CRC ||
                                   r->fault == OFFLINE_WAL_PARSE || r->fault == OFFLINE_WAL_SIZE);
    char lost[128] = "";
    if (by_force && r->committed_index > r->last_index)
        (void)snprintf(lost, sizeof lost,
                       ", which drops the committed entries %" PRIu64 " to %" PRIu64,
                       r->last_index + 1, r->committed_index);
    errmsg_set(em, "%s: offset %" PRIu64 ": %s: %s; %s%s", r->file, r->offset,
               offline_wal_fault_name(r->fault), r->words,
               by_force ? "use --force to truncate there"
                        : "this is not a torn write, and truncation cannot repair it",
               lost);
    return WAL_EXIT_CORRUPT;
}

static void tell_cut(struct wal_tool *tool, const struct offline_wal_report *r, const char *kept,
                     bool dry)
{
    const char *would = dry ? "would truncate" : "truncated";
    cli_printf(&tool->out, "%s %s at %" PRIu64 ", last index %" PRIu64, would, r->file, r->offset,
               r->last_index);
    cli_printf(&tool->out, dry ? ", and keep the original as %s" : "; original kept as %s", kept);
    const char end = wal_line_end(tool);
    cli_put_bytes(&tool->out, bytes_of(&end, 1));
}

static void tell_json(struct wal_tool *tool, const struct offline_wal_report *r,
                      enum offline_wal_fixed done, const char *kept, bool dry)
{
    static const char *const WORDS[] = {"nothing", "cut", "refused", "refused"};
    struct cli_out *o = &tool->out;
    struct json_writer w = cli_json_begin(o);
    json_put_str(&w, "action", WORDS[done]);
    json_put_bool(&w, "dry_run", dry);
    json_put_str(&w, "fault", offline_wal_fault_name(r->fault));
    if (r->fault != OFFLINE_WAL_SOUND) {
        json_put_str(&w, "file", r->file);
        json_put_uint(&w, "offset", r->offset);
    }
    if (done == OFFLINE_WAL_CUT) json_put_str(&w, "kept", kept);
    if (r->committed_index > r->last_index && r->fault != OFFLINE_WAL_SOUND) {
        json_put_uint(&w, "lost_from", r->last_index + 1);
        json_put_uint(&w, "lost_to", r->committed_index);
    }
    json_put_uint(&w, "last_index", r->last_index);
    json_end_object(&w);
    cli_json_done(o, &w);
    const char end = wal_line_end(tool);
    cli_put_bytes(o, bytes_of(&end, 1));
}

int wal_repair_command(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct wal_tool *tool = arg;
    const struct wal_repair_values *v = call->values;
    struct offline_wal_report r;
    enum offline_wal_fixed done = OFFLINE_WAL_NOTHING;
    enum wal_format format;
    struct wal_path dir;
    const char *given;
    struct storage_state store = {.members = NULL};
    char kept[OFFLINE_WAL_NAME_BYTES];
    int status = wal_format_get(tool, 1u << WAL_SIMPLE | 1u << WAL_JSON, &format, em);
    if (status == CLI_OK) status = wal_one_argument(call, &given, em);
    if (status == CLI_OK) status = wal_dir_of(tool, given, &dir, &store, em);
    if (status != CLI_OK) return status;
    const struct wal_opts o = {.disk = os_disk(), .alloc = &os_heap};
    const struct offline_wal_fix f = {.wal = &o,
                                      .dir = dir.text,
                                      .committed = store.consistent_index,
                                      .members = store.members,
                                      .dry_run = v->dry_run,
                                      .force = v->force};
    int rc = offline_wal_repair(&f, &r, &done, kept, em);
    storage_state_deinit(&store);
    if (rc < 0) offline_advise(rc, em);
    if (rc < 0) return WAL_EXIT_TROUBLE;
    if (done == OFFLINE_WAL_CUT) tell_lost(tool, &r);
    if (done == OFFLINE_WAL_CUT && f.committed > r.last_index)
        cli_put(&tool->err, "the store has applied dropped entries, so the server will not start; "
                            "restore what `etcd-utl snapshot save --store-only` saves\n");
    if (format == WAL_JSON) {
        tell_json(tool, &r, done, kept, v->dry_run);
    } else if (done == OFFLINE_WAL_NOTHING) {
        cli_put(&tool->out, "nothing to repair\n");
    } else if (done == OFFLINE_WAL_CUT) {
        tell_cut(tool, &r, kept, v->dry_run);
    }
    if (done == OFFLINE_WAL_REFUSED) return refuse(&r, em);
    if (done == OFFLINE_WAL_SHARED) {
        errmsg_set(em,
                   "this member's cluster has other voters, which rely on the entries that "
                   "truncation would drop; run `etcd-ctl member remove` and `member add` for it, "
                   "and start it with an empty data directory; see \"A damaged WAL or store\" in "
                   "recovery.md");
        return WAL_EXIT_CORRUPT;
    }
    return v->dry_run ? wal_report_exit(&r) : CLI_OK;
}
