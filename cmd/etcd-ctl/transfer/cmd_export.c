/* export: the keys of a prefix at one revision, in a form that import reads. */
#include "../key_call.h"
#include "bulk.h"
#include "export.h"

struct export_values {
    struct cli_get_values get;
    struct bytes dir;
    bool env;
    struct cli_words allowed;
};

int export_pass(struct key_pager *keys, struct errmsg *em, export_fn each, void *arg)
{
    const size_t skip = keys->prefix.len;
    struct key_pager pass = *keys;
    struct pb_kv kv;
    int failure = 0;
    int rc = key_pager_open(&pass, em);
    while (rc == 0 && failure == 0 && (rc = key_pager_next(&pass, &kv, em)) == 0) {
        failure = key_has_prefix(kv.key, keys->prefix)
                      ? each(arg, bytes_of(kv.key.data + skip, kv.key.len - skip), kv.value, em)
                      : E_PROTO;
        if (failure < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(failure));
        if (failure < 0) key_blame(em, kv.key);
    }
    keys->revision = pass.revision;
    keys->total = pass.total;
    key_pager_close(&pass);
    if (rc != E_NOTFOUND) return CLI_ERROR;
    if (pass.total > 0) return CLI_OK;
    return ctl_fail_if_strict(keys->ctl, CLI_NOT_FOUND, "key not found", em);
}

static int export_names(struct ctl *ctl, const struct export_values *v, struct bytes prefix,
                        const Etcdserverpb__RangeRequest *request, struct errmsg *em)
{
    struct key_pager keys = {.ctl = ctl,
                             .client = ctl->client,
                             .prefix = prefix,
                             .revision = request->revision,
                             .serializable = request->serializable};
    int status = key_add_slash(ctl, &keys.prefix, em);
    if (status != CLI_OK) return status;
    if (v->env) return export_env(&keys, v->allowed, em);
    status = bulk_check_format(ctl, em);
    if (status == CLI_OK) status = export_dir(&keys, cli_text(v->dir), em);
    const struct bulk_result files = {.changed = (uint64_t)keys.total, .revision = keys.revision};
    return status == CLI_OK ? bulk_report(ctl, &files, NULL, em) : status;
}

static int export_stream(struct ctl *ctl, const struct cli_get_values *v,
                         const Etcdserverpb__RangeRequest *request, struct errmsg *em)
{
    struct cli_printer *p = &ctl->printer;
    uint64_t count = 0;
    if (v->null && p->format != CLI_SIMPLE)
        return cli_fail(em, CLI_BAD_ARGS, "`--null` is only for `--write-out=simple`");
    p->keys_only = v->keys_only;
    p->style = v->null ? CLI_NULS : CLI_LINES;
    if (p->format == CLI_SIMPLE && !v->null) p->format = CLI_JSONL;
    int status = ctl_print_range(ctl, request, &count, em);
    return ctl->out.rc == E_CLOSED ? CLI_OK : status;
}

static int check_flags(const struct export_values *v, struct cli_call *call, struct errmsg *em)
{
    if (call->args.count > 1)
        return cli_fail(em, CLI_BAD_ARGS, "export takes one prefix, or no argument for all keys");
    if (v->dir.len == 0 && ctl_flag_given(call, "dir"))
        return cli_fail(em, CLI_BAD_ARGS, "`--dir` must not be empty");
    if ((v->dir.len > 0) + v->env + (v->get.null || v->get.keys_only) > 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "`--dir` and `--env` cannot be combined with other output flags");
    if (v->allowed.count > 0 && !v->env)
        return cli_fail(em, CLI_BAD_ARGS, "`--allow-name` needs `--env`");
    return CLI_OK;
}

static int ctl_export(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct export_values v = *(const struct export_values *)call->values;
    struct bytes prefix = call->args.count > 0 ? call->args.items[0] : bytes_str("");
    Etcdserverpb__RangeRequest request;
    v.get.prefix = true;
    int status = check_flags(&v, call, em);
    if (status != CLI_OK) return status;
    status = cli_get_request(&v.get, &(struct cli_words){&prefix, 1}, &ctl->arena, &request, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    return v.env || v.dir.len > 0 ? export_names(ctl, &v, prefix, &request, em)
                                  : export_stream(ctl, &v.get, &request, em);
}

#define AT(field) offsetof(struct export_values, field)

static const struct cli_flag ROWS[] = {
    {"allow-name", CLI_LIST, 0, AT(allowed), NULL,
     "let --env set these variables that shells act on, such as PATH", NULL},
    {"consistency", CLI_STRING, 0, AT(get.consistency), "l", "linearizable (l) or serializable (s)",
     "l s"},
    {"dir", CLI_STRING, 0, AT(dir), NULL, "write each key to a file below this directory", NULL},
    {"env", CLI_BOOL, 0, AT(env), NULL, "print export NAME='VALUE' lines for a shell's eval", NULL},
    {"keys-only", CLI_BOOL, 0, AT(get.keys_only), NULL, "omit the values", NULL},
    {"null", CLI_BOOL, '0', AT(get.null), NULL,
     "end each key and value with NUL instead of printing JSON", NULL},
    {"rev", CLI_INT, 0, AT(get.revision), NULL, "revision to read at; 0 means the latest", NULL}};

const struct cli_command ctl_export_command = {
    .name = "export",
    .usage = "[options] [prefix]",
    .brief = "Print keys and values for import, or write them to a directory",
    .details = "Print the keys with a prefix, or all keys, at one revision, as JSON lines.\n\n"
               "Each line has key, value, revisions, version and lease. Data that is not UTF-8 "
               "text is in key_b64 or value_b64 instead.\n\n"
               "With --dir and --env, the rest of a key after the prefix names a file or a "
               "variable. If a key cannot, nothing is written. --dir replaces each file "
               "atomically, deletes none, and follows no link inside the directory.\n\n"
               "Examples:\n"
               "  etcd-ctl export /app/ | etcd-ctl --endpoints=other:2379 import\n"
               "  vars=$(etcd-ctl export /app/env/ --env) && eval \"$vars\"",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct export_values),
    .complete = key_complete,
    .run = ctl_export,
};
