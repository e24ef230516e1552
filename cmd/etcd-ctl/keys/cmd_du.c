/* du: the size of a cluster's keys, by prefix. */
#include "call.h"
#include "pager.h"
#include "sort.h"
#include "tool/du.h"

struct du_values {
    struct offline_du_values du;
    int64_t revision;
};

static int measure(struct ctl *ctl, struct offline_du *du, int64_t revision, struct errmsg *em)
{
    struct cli_bar bar = cli_bar_for(&ctl->err);
    struct key_pager keys = {.ctl = ctl, .prefix = du->prefix, .revision = revision, .bar = &bar};
    struct pb_kv kv;
    int rc = key_pager_open(&keys, em);
    while (rc == 0 && (rc = key_pager_next(&keys, &kv, em)) == 0)
        rc = offline_du_add(du, kv.key, kv.key.len + kv.value.len, false);
    key_pager_close(&keys);
    if (rc == E_NOTFOUND) rc = offline_du_print(du, &ctl->out);
    return cli_explain(rc, em);
}

static int ctl_du(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct du_values *v = call->values;
    const struct offline_opts opts = key_sort_opts();
    struct offline_du du = {.opts = &opts, .values = &v->du, .em = em};
    if (call->args.count > 1)
        return cli_fail(em, CLI_BAD_ARGS, "du takes one prefix, or no argument for all keys");
    if (call->args.count == 1) du.prefix = call->args.items[0];
    int status = ctl_connect(ctl, call, em);
    du.format = ctl->printer.format;
    if (status == CLI_OK) status = offline_du_init(&du);
    if (status == CLI_OK) status = measure(ctl, &du, v->revision > 0 ? v->revision : 0, em);
    offline_du_deinit(&du);
    return status;
}

static const struct cli_flag ROWS[] = {OFFLINE_DU_ROWS,
                                       {"rev", CLI_INT, 0, offsetof(struct du_values, revision),
                                        NULL, "revision to read at; 0 means the latest", NULL}};

const struct cli_command ctl_du_command = {
    .name = "du",
    .usage = "[options] [prefix]",
    .brief = "Show the size of keys by prefix",
    .details = "Show the space that keys take, by prefix, largest first.\n\n"
               "Prints these fields, separated by tabs: bytes of keys and values, number of keys, "
               "prefix. A prefix includes those below it. Every value is read from the server. "
               "`etcd-utl du` also shows the history in a snapshot.\n\n"
               "Examples:\n"
               "  etcd-ctl du --depth 2 -w table\n"
               "  etcd-ctl du /registry/ | head",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct du_values),
    .exact = true,
    .complete = key_complete,
    .run = ctl_du,
};
