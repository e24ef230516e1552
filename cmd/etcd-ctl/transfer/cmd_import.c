/* import: its flags, and the rules that they choose. */
#include "../keys/call.h"
#include "bulk.h"

struct import_values {
    struct cli_bulk_values bulk;
    struct plan_rules plan;
    struct bytes dir, env_format;
    struct cli_words prefix_map, excluded;
    bool keep_unmapped, env, sync, exit_code, patch;
};

/* Returns whether the input has names, which the prefix turns into keys. */
static bool has_names(const struct import_values *v)
{
    return v->dir.len > 0 || v->env;
}

static bool reads_whole(const struct import_values *v)
{
    return has_names(v) || v->sync || v->plan.atomic;
}

/* These return what is wrong with the flags, or NULL. */
static const char *check_input(const struct import_values *v, struct cli_call *call)
{
    if (v->dir.len == 0 && ctl_flag_given(call, "dir")) return "`--dir` must not be empty";
    if (v->plan.prefix.len == 0 && ctl_flag_given(call, "prefix"))
        return "`--prefix` must not be empty";
    if ((v->dir.len > 0) + v->env + bulk_wanted(&v->bulk) > 1)
        return "the input has one format: choose `--dir`, `--env` or another";
    if (call->args.count > (v->dir.len > 0 ? 0U : 1U))
        return "import takes one file or `--dir D`; a prefix goes into `--prefix P`";
    return NULL;
}

static const char *check_map(const struct import_values *v)
{
    if (has_names(v) && v->prefix_map.count > 0)
        return "`--dir` and `--env` take `--prefix`, not `--prefix-map`";
    if (v->keep_unmapped && v->prefix_map.count == 0)
        return "`--keep-unmapped` needs `--prefix-map`";
    return NULL;
}

static const char *check_filter(const struct import_values *v)
{
    if (v->excluded.count > 0 && !has_names(v)) return "`--exclude` needs `--dir` or `--env`";
    if (v->plan.filter.skips_invalid && (v->dir.len == 0 || !v->sync))
        return "`--skip-invalid` needs `--dir` and `--sync`";
    return NULL;
}

static const char *check_guards(const struct import_values *v, struct cli_call *call)
{
    const bool limited = ctl_flag_given(call, "max-deletes");
    if ((limited || v->plan.keep_leased) && !v->sync)
        return "`--max-deletes` and `--keep-leased` need `--sync`";
    if (ctl_flag_given(call, "rev") && (v->plan.revision <= 0 || !v->sync || !v->bulk.if_unchanged))
        return "`--rev` needs a positive revision, `--sync` and `--if-unchanged`";
    if (v->exit_code && (!v->sync || !v->plan.dry_run))
        return "`--exit-code` needs `--sync` and `--dry-run`";
    return limited ? change_check_limit(v->plan.max_deletes) : NULL;
}

static const char *check_condition(const struct import_values *v)
{
    if (!v->bulk.if_unchanged) return NULL;
    if (v->bulk.if_absent) return "`--if-unchanged` cannot be combined with `--if-absent`";
    if (v->plan.dry_run && !v->sync)
        return "`--dry-run` shows the conflicts of `--if-unchanged` only with `--sync`";
    if (has_names(v) || v->bulk.null || v->bulk.escape)
        return "`--if-unchanged` needs JSON input, since no other format has revisions";
    return NULL;
}

static const char *check_mode(const struct import_values *v)
{
    if (v->sync && v->plan.prefix.len == 0) return "`--sync` needs a `--prefix`";
    if ((v->plan.allow_empty || v->plan.allow_root) && !v->sync)
        return "`--allow-empty` and `--allow-root` need `--sync`";
    if (v->bulk.if_absent && (v->sync || v->plan.atomic))
        return "`--if-absent` cannot be combined with `--sync` or `--atomic`";
    if (v->bulk.skip != 0 && reads_whole(v))
        return "`--skip` cannot be combined with `--dir`, `--env`, `--sync` or `--atomic`";
    return change_check_prefix(&v->plan);
}

static const char *check_flags(const struct import_values *v, struct cli_call *call)
{
    const char *problem = check_input(v, call);
    if (problem == NULL) problem = check_map(v);
    if (problem == NULL) problem = check_mode(v);
    if (problem == NULL) problem = check_filter(v);
    if (problem == NULL) problem = check_guards(v, call);
    return problem != NULL ? problem : check_condition(v);
}

static int ctl_import(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct import_values values = *(const struct import_values *)call->values;
    const struct import_values *v = &values;
    values.env |= ctl_flag_given(call, "env-format");
    values.plan.command = PLAN_IMPORT;
    values.plan.holds = reads_whole(v);
    values.plan.compares = values.plan.deletes = v->sync;
    struct bulk_opts o = {.dir = v->dir.len > 0 ? cli_text(v->dir) : NULL,
                          .takes_new = true,
                          .keeps_unmapped = v->keep_unmapped,
                          .plan = v->plan,
                          .skips_present = v->bulk.if_absent,
                          .shows_values = v->patch,
                          .reports_drift = v->exit_code};
    o.plan.filter.patterns = v->excluded.items;
    o.plan.filter.pattern_count = v->excluded.count;
    o.plan.filter.for_files = o.dir != NULL;
    const char *problem = check_flags(v, call);
    if (problem != NULL) return cli_fail(em, CLI_BAD_ARGS, "%s", problem);
    if (call->args.count > 0 && !bytes_eq(call->args.items[0], bytes_str("-")))
        o.file = cli_text(call->args.items[0]);
    int status = bulk_opts_of(&v->bulk, &(struct cli_words){NULL, 0}, "import", false, &o, em);
    if (status == CLI_OK && keytext_check_filter(&o.plan.filter, em) < 0) status = CLI_BAD_ARGS;
    if (status == CLI_OK && keytext_dialect_named(v->env_format, &o.dialect, em) < 0)
        status = CLI_BAD_FEATURE;
    if (status == CLI_OK) status = bulk_parse_prefix_map(ctl, &v->prefix_map, &o, em);
    if (status == CLI_OK && has_names(v)) status = key_add_slash(ctl, &o.plan.prefix, em);
    if (v->env) o.form = BULK_ENV;
    return status == CLI_OK ? bulk_run(ctl, call, &o, em) : status;
}

#define AT(field) offsetof(struct import_values, field)

static const struct cli_flag ROWS[] = {
    {"allow-empty", CLI_BOOL, 0, AT(plan.allow_empty), NULL,
     "let --sync delete all keys of the prefix if the input is empty", NULL},
    {"allow-root", CLI_BOOL, 0, AT(plan.allow_root), NULL, "let --sync accept the prefix /", NULL},
    {"atomic", CLI_BOOL, 0, AT(plan.atomic), NULL, "make all changes in one transaction, or fail",
     NULL},
    {"base64", CLI_BOOL, 0, AT(bulk.base64), NULL,
     "\"key\" and \"value\" are base64, as in get -w json", NULL},
    {"batch", CLI_INT, 0, AT(bulk.batch), "100", "keys per transaction", NULL},
    {"dir", CLI_STRING, 0, AT(dir), NULL, "read the files below this directory", NULL},
    {"dry-run", CLI_BOOL, 0, AT(plan.dry_run), NULL,
     "check the input, its leases and its size, and list what would change", NULL},
    {"env", CLI_BOOL, 0, AT(env), NULL, "read the NAME=VALUE lines of a .env file instead of JSON",
     NULL},
    {"env-format", CLI_STRING, 0, AT(env_format), "shell",
     "read the lines of --env by the rules of: shell, dotenv, systemd or docker",
     "shell dotenv systemd docker"},
    {"escape", CLI_BOOL, 0, AT(bulk.escape), NULL,
     "read the output of get --escape instead of JSON", NULL},
    {"exclude", CLI_LIST, 0, AT(excluded), NULL,
     "neither write nor delete names that match, such as '*.bak' or 'tls/**/*.key'", NULL},
    {"exit-code", CLI_BOOL, 0, AT(exit_code), NULL,
     "with --sync --dry-run: exit with 1 if anything would change, and with 2 if a request fails",
     NULL},
    {"if-absent", CLI_BOOL, 0, AT(bulk.if_absent), NULL,
     "write only the keys that do not exist; if a key appears twice, its first value is used",
     NULL},
    {"if-unchanged", CLI_BOOL, 0, AT(bulk.if_unchanged), NULL,
     "do not overwrite keys that have changed since the export; exit with 9 if there are any",
     NULL},
    {"jsonl", CLI_BOOL, 0, AT(bulk.jsonl), NULL, "read one JSON object per line (the default)",
     NULL},
    {"keep-leased", CLI_BOOL, 0, AT(plan.keep_leased), NULL,
     "with --sync: do not delete keys that have a lease, and keep their leases", NULL},
    {"keep-unmapped", CLI_BOOL, 0, AT(keep_unmapped), NULL,
     "write the keys that no --prefix-map matches under their old names", NULL},
    {"max-deletes", CLI_STRING, 0, AT(plan.max_deletes), NULL,
     "change nothing if --sync would delete more than N or N% of the keys", NULL},
    {"no-leases", CLI_BOOL, 0, AT(bulk.no_leases), NULL,
     "ignore the leases in the input, so that the keys do not expire", NULL},
    {"null", CLI_BOOL, '0', AT(bulk.null), NULL,
     "read NUL-terminated keys and values instead of JSON", NULL},
    OFFLINE_PATCH_ROW(AT(patch)),
    {"prefix", CLI_STRING, 0, AT(plan.prefix), NULL,
     "with --dir or --env: prepend this prefix to each name; otherwise: require that every key has "
     "this prefix",
     NULL},
    {"prefix-map", CLI_LIST, 0, AT(prefix_map), NULL,
     "OLD=NEW: replace the prefix OLD of each key with NEW; the first matching rule is used; write "
     "\\= for a literal =",
     NULL},
    {"rev", CLI_INT, 0, AT(plan.revision), NULL,
     "with --sync --if-unchanged: the revision of the export; newer keys are not deleted", NULL},
    {"skip", CLI_INT, 0, AT(bulk.skip), NULL,
     "skip this many lines or pairs, to continue an interrupted import of a file", NULL},
    {"skip-invalid", CLI_BOOL, 0, AT(plan.filter.skips_invalid), NULL,
     "with --dir --sync: keep the keys that are not valid file names", NULL},
    {"sync", CLI_BOOL, 0, AT(sync), NULL,
     "also delete the keys below --prefix that the input lacks, and do not rewrite equal keys",
     NULL}};

const struct cli_command ctl_import_command = {
    .name = "import",
    .usage = "[options] [file]",
    .brief = "Write keys and values from a file, a pipe or a directory",
    .details =
        "Write keys from a file or standard input, and print how many were changed. The input is "
        "the output of `export` or `get -w json`, unless a flag selects another format. If a key "
        "appears twice, its last value is used.\n\n"
        "Keys are written in batches while the input is read, so a failed import may have written "
        "some of them. --dir, --env, --sync and --atomic read all input first, and --atomic writes "
        "all keys or none.\n\n"
        "--sync makes the keys below --prefix equal to the input: it also deletes the keys that "
        "the input lacks. Try it with --dry-run first. A pipe cannot prove that it is complete, so "
        "deletions from one need --max-deletes. A key that another client writes during the "
        "import is not deleted, and the exit code is then 9.\n\n"
        "Examples:\n"
        "  etcd-ctl import --dir conf --prefix /app/ --sync --dry-run -p\n"
        "  etcd-ctl export /prod/ | etcd-ctl import --prefix-map /prod/=/test/",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct import_values),
    .run = ctl_import,
};
