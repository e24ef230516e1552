/* diff: compares the keys of two clusters, snapshots or exports. */
#include <unistd.h>

#include "../keys/pager.h"
#include "../settings/context.h"
#include "export_reader.h"
#include "os/disk.h"
#include "tool/diff.h"

struct side {
    struct bytes name;
    bool is_cluster;
    struct key_pager pager;
    struct export_reader reader;
};

/* An endpoint has a port or a scheme. An existing file of that name wins. */
static bool names_cluster(struct bytes name)
{
    const char *text = cli_text(name);
    const char *colon = strrchr(text, ':');
    if (access(text, F_OK) == 0) return false;
    if (colon == NULL || context_is_named(name)) return context_is_named(name);
    bool has_port = colon[1] != '\0' && colon[1 + strspn(colon + 1, "0123456789")] == '\0';
    return has_port || strstr(text, "://") != NULL || strncmp(text, "unix:", 5) == 0 ||
           strncmp(text, "unixs:", 6) == 0;
}

static int open_side(struct ctl *ctl, const struct cli_call *call, unsigned i, struct side *s,
                     struct errmsg *em)
{
    const struct offline_diff_values *v = call->values;
    const int64_t given = i == 0 ? v->revision : v->revision_b;
    const int64_t revision = given > 0 ? given : 0;
    s->name = call->args.items[i];
    s->is_cluster = names_cluster(s->name);
    if (!s->is_cluster) {
        s->reader = (struct export_reader){.path = cli_text(s->name),
                                           .prefix = v->prefix,
                                           .revision = revision,
                                           .source = offline_diff_source(os_disk(), call, i)};
        return export_reader_open(&s->reader, em);
    }
    s->pager = (struct key_pager){.ctl = ctl, .prefix = v->prefix, .revision = revision};
    if (context_dial(ctl, s->name, &s->pager.client, em) != CLI_OK) return E_INVAL;
    return key_pager_open(&s->pager, em);
}

static int next_key(void *arg, struct pb_kv *out, struct errmsg *em)
{
    struct side *s = arg;
    int rc = s->is_cluster ? key_pager_next(&s->pager, out, em)
                           : export_reader_next(&s->reader, out, em);
    if (rc < 0 && rc != E_NOTFOUND) errmsg_prefix(em, "%s", cli_text(s->name));
    return rc;
}

static int compare(struct ctl *ctl, const struct cli_call *call, struct offline_diff_out *out,
                   struct errmsg *em)
{
    const struct offline_diff_values *v = call->values;
    struct side sides[2] = {{.is_cluster = false}, {.is_cluster = false}};
    const struct offline_key_stream streams[2] = {{next_key, &sides[0]}, {next_key, &sides[1]}};
    int rc = 0;
    for (unsigned i = 0; i < 2 && rc == 0; i++) {
        rc = open_side(ctl, call, i, &sides[i], em);
        if (rc < 0) errmsg_prefix(em, "%s", cli_text(sides[i].name));
    }
    if (rc == 0) rc = offline_diff(streams, v->value_only, offline_put_difference, out, em);
    for (unsigned i = 0; i < 2; i++) {
        export_reader_close(&sides[i].reader);
        key_pager_close(&sides[i].pager);
        client_free(sides[i].pager.client);
    }
    return rc;
}

static int ctl_diff(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct offline_diff_values *v = call->values;
    const struct bytes *names = call->args.items;
    if (call->args.count != 2)
        return cli_fail(em, CLI_BAD_ARGS, "diff needs two endpoints or files");
    if (bytes_eq(names[0], bytes_str("-")) && bytes_eq(names[1], names[0]))
        return cli_fail(em, CLI_BAD_ARGS, "only one side can be standard input");
    int status = ctl_settings(ctl, call, em);
    if (status != CLI_OK) return status == CLI_ERROR ? OFFLINE_EXIT_TROUBLE : status;
    struct offline_diff_out out = {.out = &ctl->out,
                                   .format = ctl->printer.format,
                                   .null = v->null,
                                   .patch = v->patch,
                                   .em = em};
    if (out.format != CLI_SIMPLE && out.format != CLI_JSON && out.format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "diff prints only simple, json or jsonl");
    status = offline_check_patch(&out, em);
    return status == CLI_OK ? offline_diff_status(&out, compare(ctl, call, &out, em)) : status;
}

const struct cli_command ctl_diff_command = {
    .name = "diff",
    .usage = "[options] <a> <b>",
    .brief = "Compare the keys of two clusters, snapshots or exports",
    .details =
        "Compare the keys of two clusters, snapshots or exports.\n\n"
        "<a> and <b> can each be a list of endpoints, @CONTEXT, a snapshot, the data directory of "
        "a stopped member, or a file that `export` has written (- is standard input).\n\n"
        "Prints `+ key` for a key that is only in <b>, `- key` for a key that is only in <a>, and "
        "`! key` for a key that differs. With -p, prints a unified diff of the values instead, and "
        "with -w json both versions. A copy in another "
        "cluster has other revisions, so compare such a copy with --values-only.\n\n"
        "The exit status is 0 if they are equal, 1 if they differ and 2 on an error.\n\n"
        "Examples:\n"
        "  etcd-ctl diff backup.db 127.0.0.1:2379 --prefix /app/ -p\n"
        "  etcd-ctl diff @primary @mirror --values-only",
    .group = CTL_GROUP_KV,
    .rows = offline_diff_rows,
    .row_count = OFFLINE_DIFF_ROWS,
    .values_bytes = sizeof(struct offline_diff_values),
    .exact = true,
    .run = ctl_diff,
};
