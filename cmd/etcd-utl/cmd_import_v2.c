/* `import-v2`: the flags and the report of offline/import_v2.h. */
#include "base/err.h"
#include "offline/dir/paths.h"
#include "offline/import_v2.h"
#include "utl.h"

#define IMPORT(field) offsetof(struct utl_import_values, field)

const struct cli_flag utl_import_rows[UTL_IMPORT_ROWS] = {
    {"data-dir", CLI_STRING, 0, IMPORT(data_dir), NULL, "data directory, unless it is the argument",
     NULL},
    {"wal-dir", CLI_STRING, 0, IMPORT(wal_dir), NULL,
     "WAL directory, if it is not member/wal in the data directory", NULL},
    {"output", CLI_STRING, 0, IMPORT(output), NULL,
     "write a new snapshot file instead of changing the directory", NULL},
    {"force", CLI_BOOL, 0, IMPORT(force), NULL,
     "leave out keys with more than 64 levels or 4096 bytes", NULL}};

static void report(struct utl *u, const struct offline_imported *r)
{
    cli_printf(&u->out, "Imported %zu of %zu v2 keys and directories\n", r->carried, r->found);
    if (r->carried < r->found) {
        cli_put(&u->err, "warning: the others exceed a limit, or conflict with keys that were "
                         "written with --enable-v2\n");
    }
    if (r->had_users) {
        cli_put(&u->err, "warning: v2 users and roles are not imported; protect the keys with v3 "
                         "users before you serve them\n");
    }
}

int utl_import_v2(void *arg, struct cli_call *call, struct errmsg *em)
{
    static const char *const needed[] = {"data-dir", NULL};
    struct utl *u = arg;
    const struct utl_import_values *v = call->values;
    struct datadir dir;
    struct bytes root = v->data_dir;
    int status = utl_take_data_dir(call, 0, &root) ? CLI_OK : utl_required(call, needed, em);
    if (status == CLI_OK) status = offline_wrong_count(call, 0, em);
    if (status != CLI_OK) return status;
    if (root.len == 0 || (utl_given(call, "output") && v->output.len == 0)) {
        return cli_fail(em, CLI_BAD_ARGS, "--data-dir and --output must not be empty");
    }
    if (offline_dir_paths(u->tool.opts.disk, cli_text(root), cli_text(v->wal_dir), &dir, em) < 0)
        return CLI_ERROR;
    utl_begin_job(u, call);
    offline_use_source(&u->tool, &(struct offline_source){.wal_dir = v->wal_dir});
    const struct offline_import what = {&dir, v->output.len > 0 ? cli_text(v->output) : NULL,
                                        v->force};
    struct offline_imported result;
    status = utl_job_end(u, offline_import_v2(&u->tool.opts, &what, &result, em), em);
    if (status == CLI_OK) report(u, &result);
    return status;
}
