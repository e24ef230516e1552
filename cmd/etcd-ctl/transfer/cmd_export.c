/* export: the keys of a prefix at one revision, in a form that import reads. */
#include "../keys/call.h"
#include "../keys/get_show.h"
#include "bulk.h"
#include "exclude.h"
#include "export.h"

/* `export $UNSET --env -- ./server` would otherwise succeed without a word. */
static void warn_of_lone_command(struct export_job *job)
{
    if (job->prefix_may_be_command && job->keys.total == 0)
        cli_warn(&job->ctl->err, "the word after -- is taken as the prefix, and has no "
                                 "keys; to run it as a command, put a prefix before --");
    job->prefix_may_be_command = false;
}

static int check_patterns(struct export_job *job, struct errmsg *em)
{
    const struct exclude_scope scope = {job->v->dir.len > 0 ? cli_text(job->v->dir) : NULL,
                                        job->keys.prefix, &job->keys};
    const int status = job->has_checked_patterns ? CLI_OK
                                                 : exclude_check(&job->v->filter, &scope, em);
    job->has_checked_patterns = status == CLI_OK;
    return status;
}

int export_pass(struct export_job *job, struct errmsg *em, export_fn each, void *arg)
{
    const struct bytes prefix = job->keys.prefix;
    struct key_pager pass = job->keys;
    struct pb_kv kv;
    const int status = check_patterns(job, em);
    if (status != CLI_OK) return status;
    int rc = key_pager_open(&pass, em);
    int failure = 0;
    while (rc == 0 && failure == 0 && (rc = key_pager_next(&pass, &kv, em)) == 0) {
        if (!key_has_prefix(kv.key, prefix)) {
            failure = E_PROTO;
        } else if (!keytext_excludes(&job->v->filter, keytext_name(prefix, kv.key))) {
            failure = each(arg, keytext_name(prefix, kv.key), kv.value, em);
        }
        if (failure < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(failure));
        if (failure < 0) key_blame(em, kv.key);
    }
    job->keys.revision = pass.revision;
    job->keys.total = pass.total;
    key_pager_close(&pass);
    if (rc != E_NOTFOUND) return CLI_ERROR;
    warn_of_lone_command(job);
    return CLI_OK;
}

void export_hold_output(struct ctl *ctl)
{
    if (cli_out_is_pipe(&ctl->out)) cli_out_hold(&ctl->out);
}

static int export_stream(struct ctl *ctl, struct cli_call *call, const struct cli_get_values *v,
                         const Etcdserverpb__RangeRequest *request, struct errmsg *em)
{
    struct cli_printer *p = &ctl->printer;
    uint64_t count = 0;
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK && (v->null || v->escape) && p->format != CLI_SIMPLE)
        return cli_fail(em, CLI_BAD_ARGS, "`--%s` is only for `--write-out=simple`",
                        v->null ? "null" : "escape");
    p->keys_only = v->keys_only;
    p->style = v->null ? CLI_NULS : v->escape ? CLI_ESCAPED : CLI_LINES;
    if (p->format == CLI_SIMPLE && p->style == CLI_LINES) p->format = CLI_JSONL;
    export_hold_output(ctl);
    if (status == CLI_OK) status = ctl_print_range(ctl, v, request, &count, em);
    if (ctl->out.rc == E_CLOSED) return CLI_OK;
    if (status != CLI_OK) {
        const bool has_printed = !cli_out_discard(&ctl->out) && count > 0;
        cli_put(&ctl->out, get_show_failure(p, has_printed));
    }
    return status;
}

/* These return what is wrong with the command line, or NULL. */
static const char *check_output(const struct export_values *v, struct cli_call *call)
{
    const bool has_names = v->dir.len > 0 || v->env;
    if (v->dir.len == 0 && ctl_flag_given(call, "dir")) return "`--dir` must not be empty";
    if (v->get.null && v->get.escape) return "`--null` and `--escape` cannot be combined";
    if ((v->dir.len > 0) + v->env + (v->get.null || v->get.escape || v->get.keys_only) > 1)
        return "`--dir` and `--env` cannot be combined with other output flags";
    if (v->allowed.count > 0 && !v->env) return "`--allow-name` needs `--env`";
    if ((v->excluded.count > 0 || v->filter.skips_invalid) && !has_names)
        return "`--exclude` and `--skip-invalid` need `--dir` or `--env`";
    return NULL;
}

static const char *check_sync(const struct export_values *v, struct bytes prefix)
{
    if ((v->sync || v->follow) && v->dir.len == 0) return "`--sync` and `--follow` need `--dir`";
    if ((v->allow_empty || v->allow_root) && !v->sync)
        return "`--allow-empty` and `--allow-root` need `--sync`";
    if (v->follow && (v->get.revision != 0 || bytes_eq(v->get.consistency, bytes_str("s"))))
        return "`--follow` cannot be combined with `--rev` or `--consistency=s`";
    if (v->dry_run && (v->dir.len == 0 || v->follow))
        return "`--dry-run` needs `--dir`, and cannot be combined with `--follow`";
    return change_check_prefix(&(struct plan_rules){
        .command = PLAN_EXPORT, .prefix = prefix, .deletes = v->sync, .allow_root = v->allow_root});
}

/* Finds the prefix and the command. A single argument is the prefix, even after --. */
static const char *take_arguments(struct export_job *job, struct cli_call *call)
{
    const struct cli_words args = call->args;
    if (!job->v->get.prefix && ctl_flag_given(call, "prefix"))
        return "export always takes a prefix; for one key, use get";
    if (args.count > 0) job->keys.prefix = args.items[0];
    job->prefix_may_be_command = args.count > 0 && call->flags.dashed &&
                                 call->flags.before_dash == 0;
    if (args.count <= 1) return NULL;
    if (!call->flags.dashed || call->flags.before_dash != 1)
        return "export takes one prefix, or no argument for all keys; a command goes after the "
               "prefix and --";
    job->command = (struct cli_words){args.items + 1, args.count - 1};
    if (ctl_flag_given(call, "env-format")) return "`--env-format` is not for a command";
    return job->v->dir.len > 0 || job->v->env ? NULL : "a command needs `--dir` or `--env`";
}

static int ctl_export(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct export_values v = *(const struct export_values *)call->values;
    struct export_job job = {.ctl = ctl, .v = &v, .keys = {.ctl = ctl, .prefix = bytes_str("")}};
    struct bytes *prefix = &job.keys.prefix;
    Etcdserverpb__RangeRequest request;
    v.env |= ctl_flag_given(call, "env-format");
    const char *problem = take_arguments(&job, call);
    if (problem == NULL) problem = check_output(&v, call);
    if (problem == NULL) problem = check_sync(&v, *prefix);
    if (problem != NULL) return cli_fail(em, CLI_BAD_ARGS, "%s", problem);
    v.get.prefix = true;
    v.filter.patterns = v.excluded.items;
    v.filter.pattern_count = v.excluded.count;
    v.filter.for_files = v.dir.len > 0;
    if (keytext_check_filter(&v.filter, em) < 0) return CLI_BAD_ARGS;
    int status = cli_get_request(&v.get, &(struct cli_words){prefix, 1}, &ctl->arena, &request, em);
    if (status != CLI_OK) return status;
    if (!v.env && v.dir.len == 0) return export_stream(ctl, call, &v.get, &request, em);
    job.keys.revision = request.revision;
    job.keys.serializable = request.serializable;
    status = key_add_slash(ctl, prefix, em);
    if (status != CLI_OK) return status;
    return v.env ? export_env(&job, call, em) : export_files(&job, call, em);
}

#define AT(field) offsetof(struct export_values, field)

static const struct cli_flag ROWS[] = {
    {"allow-empty", CLI_BOOL, 0, AT(allow_empty), NULL,
     "let --sync remove all files if the prefix has no keys", NULL},
    {"allow-name", CLI_LIST, 0, AT(allowed), NULL,
     "let --env set these variables, although they affect a shell or the loader, as PATH does",
     NULL},
    {"allow-root", CLI_BOOL, 0, AT(allow_root), NULL, "let --sync accept the prefix /", NULL},
    {"consistency", CLI_STRING, 0, AT(get.consistency), "l", "linearizable (l) or serializable (s)",
     "l s"},
    {"dir", CLI_STRING, 0, AT(dir), NULL, "write each key to a file below this directory", NULL},
    {"dry-run", CLI_BOOL, 0, AT(dry_run), NULL,
     "with --dir: list the files that would change, and run no command", NULL},
    {"env", CLI_BOOL, 0, AT(env), NULL, "print the keys as variables, or run the command with them",
     NULL},
    {"env-format", CLI_STRING, 0, AT(env_format), "shell",
     "print variables for: shell, systemd or docker", "shell systemd docker"},
    {"escape", CLI_BOOL, 0, AT(get.escape), NULL, "print KEY<tab>VALUE lines, as get --escape does",
     NULL},
    {"exclude", CLI_LIST, 0, AT(excluded), NULL,
     "neither write nor delete names that match, such as '*.bak' or 'tls/**/*.key'", NULL},
    {"follow", CLI_BOOL, 0, AT(follow), NULL,
     "keep running, and update --dir whenever the keys change", NULL},
    {"keys-only", CLI_BOOL, 0, AT(get.keys_only), NULL, "omit the values", NULL},
    {"null", CLI_BOOL, '0', AT(get.null), NULL,
     "end each key and value with NUL instead of printing JSON", NULL},
    {"prefix", CLI_BOOL, 0, AT(get.prefix), NULL,
     "has no effect, since the argument is always a prefix", NULL},
    {"rev", CLI_INT, 0, AT(get.revision), NULL, "revision to read at; 0 means the latest", NULL},
    {"skip-invalid", CLI_BOOL, 0, AT(filter.skips_invalid), NULL,
     "skip the keys that cannot name a file or a variable", NULL},
    {"sync", CLI_BOOL, 0, AT(sync), NULL, "remove the files of deleted keys from --dir", NULL}};

const struct cli_command ctl_export_command = {
    .name = "export",
    .usage = "[options] [prefix] [-- command [arguments]]",
    .brief = "Print keys and values for import, or write them to a directory",
    .details =
        "Print all keys, or those with a prefix, as they are at one revision. The output has one "
        "JSON object per line, and `import` reads it back. `import` also reads the output of -w "
        "json, --null, --escape, --env and --dir. The formats fields, protobuf and table are those "
        "of `get`.\n\n"
        "With --dir, each key becomes a file, which is named after the part of the key that "
        "follows the prefix. Files are replaced atomically, and symbolic links inside the "
        "directory are not followed. A .git is left alone. If export creates the directory, only "
        "you can open it. --sync "
        "also removes the files of deleted keys, but only files "
        "that it has recorded in .etcd-export.list. Without that list, it lists the files that "
        "have no key, and fails with 9; name your own files with --exclude. A command after -- "
        "runs when files have "
        "changed. If the command fails, it runs again later, or in the next export.\n\n"
        "With --env, each key becomes a variable, which is named in the same way. A command after "
        "-- runs in place of etcd-ctl with those variables, and without etcd-ctl's credentials.\n\n"
        "If a key is not a valid name for a file or a variable, nothing is written, unless you "
        "give --skip-invalid.\n\n"
        "Examples:\n"
        "  etcd-ctl export /nginx/ --dir /etc/nginx/conf.d --sync --follow -- nginx -s reload\n"
        "  etcd-ctl export /app/ --env -- ./server",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct export_values),
    .complete = key_complete,
    .run = ctl_export,
};
