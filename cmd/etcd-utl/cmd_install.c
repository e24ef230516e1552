/* snapshot install and set-aside: find the member's directories, and exchange its files. */
#include <limits.h>
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "config/env_file.h"
#include "install_report.h"
#include "utl.h"

#define AT(field) offsetof(struct utl_install_values, field)

const struct cli_flag utl_install_rows[UTL_INSTALL_ROWS] = {
    {"data-dir", CLI_STRING, 0, AT(data_dir), NULL, "the member's data directory", NULL},
    {"wal-dir", CLI_STRING, 0, AT(wal_dir), NULL,
     "the member's WAL directory, if its server runs with --wal-dir", NULL},
    {"config-file", CLI_STRING, 0, AT(config_file), NULL,
     "read the member's name and directories from this configuration file of the server", NULL},
    {"env-file", CLI_STRING, 0, AT(env_file), NULL,
     "read the member's name and directories from this environment file of its systemd unit", NULL},
    {"empty", CLI_BOOL, 0, AT(empty), NULL,
     "continue although the member's data or WAL is missing, as on a new machine or volume", NULL},
    {"name", CLI_STRING, 0, AT(name), NULL,
     "the member's name (default: from --config-file or --env-file, or else from its store)", NULL},
    {"undo", CLI_STRING, 0, AT(undo), NULL,
     "bring back data that was set aside; give the name or number that was printed for it", NULL}};

/* What etcd.service sets unless its environment file does. */
static const char UNIT_DATA_DIR[] = "/var/lib/etcd/default";

/* Leaves `*number` at 0 for a name. Any other text gets the error of a numeric flag. */
static int parse_undo(const struct utl_install_values *v, struct cli_call *call, int64_t *number,
                      struct errmsg *em)
{
    if (!utl_given(call, "undo") || wal_fs_has_prefix(cli_text(v->undo), OFFLINE_DATA_PREFIX))
        return CLI_OK;
    if (text_parse_int(v->undo, 0, number, em) < 0) {
        errmsg_prefix(em, "invalid argument \"%s\" for \"--undo\" flag", cli_text(v->undo));
        call->show_usage = true;
        return CLI_ERROR;
    }
    if (*number >= 1 && *number <= INT_MAX) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "--undo must be 1 or more");
}

static int check_flags(const struct utl_install_values *v, const struct cli_call *call,
                       struct errmsg *em)
{
    if (v->config_file.len > 0 && v->env_file.len > 0)
        return cli_fail(em, CLI_BAD_ARGS, "give only one of --config-file and --env-file");
    if (v->data_dir.len + v->config_file.len + v->env_file.len == 0)
        return cli_fail(em, CLI_BAD_ARGS, "give --data-dir, --config-file or --env-file");
    if (call->args.count > 0 && strcmp(cli_text(call->args.items[0]), "-") == 0 &&
        isatty(STDIN_FILENO) == 1)
        return cli_fail(em, CLI_BAD_ARGS, "standard input is a terminal; pipe a tar archive in");
    return CLI_OK;
}

/* Returns "" if it depends on the server's working directory. Beside a configuration file, the
 * server ignores the unit's variables. */
static const char *data_dir_of(const struct config *c, bool by_unit)
{
    if (c->origin[CONFIG_data_dir] != CONFIG_FROM_DEFAULT) return c->data_dir;
    for (size_t i = 0; i < CONFIG_COUNT; i++)
        by_unit &= c->origin[i] != CONFIG_FROM_FILE;
    return by_unit ? UNIT_DATA_DIR : "";
}

/* Fills in what the flags have left open. `c` owns those strings. */
static int take_settings(const struct utl_install_values *v, const struct config *c,
                         struct offline_install *job, struct errmsg *em)
{
    const char *file = cli_text(v->env_file.len > 0 ? v->env_file : v->config_file);
    if (v->data_dir.len == 0) job->data_dir = data_dir_of(c, v->env_file.len > 0);
    if (v->wal_dir.len == 0) job->wal_dir = c->wal_dir;
    if (v->name.len == 0 && c->origin[CONFIG_name] != CONFIG_FROM_DEFAULT) job->name = c->name;
    const bool data_known = v->data_dir.len > 0 || job->data_dir[0] == '/';
    const bool wal_known = v->wal_dir.len > 0 || job->wal_dir[0] == '/' || job->wal_dir[0] == '\0';
    if (data_known && wal_known) return 0;
    errmsg_set(em, "%s has no absolute path for the %s directory; give --%s-dir too", file,
               data_known ? "WAL" : "data", data_known ? "wal" : "data");
    return E_CONFIG;
}

static int read_settings(struct utl *u, const struct utl_install_values *v, struct config *c,
                         struct errmsg *em)
{
    char *const argv[] = {(char[]){"etcd"}, (char[]){"--config-file"},
                          (char *)(uintptr_t)cli_text(v->config_file), NULL};
    enum config_result result;
    const struct alloc *alloc = u->tool.opts.alloc;
    const int rc = v->env_file.len > 0
                       ? config_parse_env_file(c, alloc, cli_text(v->env_file), &u->arena, em)
                       : config_parse(c, alloc, 3, argv, argv + 3, &result, em);
    if (rc < 0) errmsg_advise(em, rc, "or give --data-dir and --wal-dir instead");
    return rc;
}

/* `undo_number` is 0 for a name, and negative if this is not an undo. */
static int run(struct utl *u, struct cli_call *call, const struct utl_install_values *v,
               int64_t undo_number, struct errmsg *em)
{
    const int status = check_flags(v, call, em);
    if (status != CLI_OK) return status;
    /* Unlike other jobs it is not taken back at a signal, since a repeat finishes it. */
    utl_begin(u, call);
    offline_use_source(&u->tool, &(struct offline_source){.wal_dir = bytes_str("")});
    struct offline_install job = {.opts = &u->tool.opts,
                                  .source = call->args.count > 0 ? cli_text(call->args.items[0])
                                                                 : NULL,
                                  .undoes = undo_number >= 0,
                                  .undo_number = undo_number > 0 ? (unsigned)undo_number : 0,
                                  .undo_name = cli_text(v->undo),
                                  .data_dir = cli_text(v->data_dir),
                                  .wal_dir = cli_text(v->wal_dir),
                                  .name = cli_text(v->name),
                                  .empty = v->empty};
    struct offline_installed done;
    struct config settings;
    const bool has_file = v->config_file.len + v->env_file.len > 0;
    int rc = has_file ? read_settings(u, v, &settings, em) : 0;
    if (rc == 0 && has_file) rc = take_settings(v, &settings, &job, em);
    if (rc == 0) rc = offline_install(&job, &done, em);
    utl_progress_end(u);
    if (rc == 0) {
        const struct install_report report = {u, call->program->name, &job, &done,
                                              has_file ? &settings : NULL};
        install_report_print(&report);
        membership_unref(done.members);
    }
    if (has_file) config_deinit(&settings);
    return utl_job_end(u, rc, em);
}

int utl_install(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct utl_install_values *v = call->values;
    const bool undoes = utl_given(call, "undo");
    int64_t undo_number = undoes ? 0 : -1;
    const int status = parse_undo(v, call, &undo_number, em);
    if (status != CLI_OK) return status;
    if (call->args.count + undoes != 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "snapshot install needs either a restored member's directory or --undo");
    return run(arg, call, v, undo_number, em);
}

int utl_set_aside(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl_install_values v = *(const struct utl_install_values *)call->values;
    (void)utl_take_data_dir(call, 0, &v.data_dir);
    if (call->args.count > 0)
        return cli_fail(em, CLI_BAD_ARGS, "set-aside takes one data directory");
    return run(arg, call, &v, -1, em);
}
