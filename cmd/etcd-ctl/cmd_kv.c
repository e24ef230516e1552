/* put, del, compaction. */
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "cli/kv.h"
#include "ctl.h"
#include "keys/call.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "pb/compare.h"
#include "pb/pack.h"
#include "transfer/bulk.h"

struct ctl_compaction_values {
    bool physical;
};

/* --- conditions ------------------------------------------------------------------------------- */

/* Returns whether there is a condition that needs a single key. */
static bool compares(struct cli_call *call)
{
    return ctl_flag_given(call, "if-mod-rev") || ctl_flag_given(call, "if-value");
}

static int check_conditions(struct cli_call *call, const struct cli_bulk_values *bulk,
                            struct errmsg *em)
{
    if (bulk->skip != 0 && !bulk_wanted(bulk))
        return cli_fail(em, CLI_BAD_ARGS,
                        "`--skip` needs keys from standard input, such as with `--jsonl`");
    if (bulk->if_unchanged && !bulk->jsonl && !bulk->base64)
        return cli_fail(em, CLI_BAD_ARGS,
                        "`--if-unchanged` needs `--jsonl`; for one key use `--if-mod-rev`");
    if (bulk->if_absent && (bulk->if_unchanged || compares(call)))
        return cli_fail(em, CLI_BAD_ARGS, "`--if-absent` cannot be combined with other conditions");
    return CLI_OK;
}

/* Without --if-value and --if-mod-rev, the condition is that of --if-absent. */
static int write_if(struct ctl *ctl, struct cli_call *call, const struct cli_if_values *v,
                    struct key_write *w, struct errmsg *em)
{
    const struct bytes key = call->args.items[0];
    const bool by_value = ctl_flag_given(call, "if-value");
    if (!by_value || ctl_flag_given(call, "if-mod-rev"))
        w->conditions[w->condition_count++] = pb_modified_at(key, v->mod_revision);
    if (by_value) {
        Etcdserverpb__Compare *c = &w->conditions[w->condition_count++];
        etcdserverpb__compare__init(c);
        c->key = pb_binary(key);
        c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
        c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
        c->value = pb_binary(v->value);
    }
    int status = key_write_if(ctl, w, em);
    if (status != CLI_CONDITION_FALSE) return status;
    errmsg_set(em, "%s; nothing was changed",
               compares(call) ? "the condition does not hold" : "it exists already");
    key_blame(em, key);
    return status;
}

/* --- put ---------------------------------------------------------------------------------------- */

static int check_ttl(struct cli_call *call, const struct cli_put_values *v, struct errmsg *em)
{
    if (!ctl_flag_given(call, "ttl")) return CLI_OK;
    if (v->ttl_s <= 0) return cli_fail(em, CLI_BAD_ARGS, "`--ttl` must be at least 1");
    if (!v->ignore_lease && !ctl_flag_given(call, "lease")) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS,
                    "`--ttl` cannot be combined with `--lease` or `--ignore-lease`");
}

/* Connects, and with --ttl sets `*lease` to a new lease. */
static int prepare_put(struct ctl *ctl, struct cli_call *call, int64_t *lease, struct errmsg *em)
{
    int64_t ttl_s = ((const struct cli_put_values *)call->values)->ttl_s;
    int status = ctl_connect(ctl, call, em);
    return status == CLI_OK && ttl_s > 0 ? key_grant(ctl, false, &ttl_s, lease, em) : status;
}

/* Keeps a script that polls with --if-absent --ttl from piling up leases. */
static void revoke_unused(struct ctl *ctl, int64_t lease)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    struct errmsg ignored = {""};
    request.id = lease;
    (void)ctl_call(ctl, NULL, &request.base, &ignored);
}

static int put_bulk(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct cli_put_values *v = call->values;
    struct bulk_opts o = {.plan.command = PLAN_PUT,
                          .plan.leases = v->ignore_lease ? PLAN_LEASES_STORED : PLAN_LEASES_COPIED};
    bool other = v->prev_kv || v->ignore_value || compares(call);
    int status = bulk_opts_of(&v->bulk, &call->args, "put", other, &o, em);
    if (status == CLI_OK) status = cli_put_lease(v, &o.plan.lease, em);
    if (status == CLI_OK && v->ttl_s > 0) status = prepare_put(ctl, call, &o.plan.lease, em);
    return status == CLI_OK ? bulk_run(ctl, call, &o, em) : status;
}

static int put_one(struct ctl *ctl, struct cli_call *call, Etcdserverpb__PutRequest *request,
                   struct errmsg *em)
{
    const struct cli_put_values *v = call->values;
    int status = prepare_put(ctl, call, &request->lease, em);
    if (status != CLI_OK) return status;
    if (v->bulk.if_absent || compares(call)) {
        status = write_if(ctl, call, &v->only_if, &(struct key_write){.put = request}, em);
    } else {
        const void *r = ctl_call(ctl, NULL, &request->base, em);
        status = r == NULL ? CLI_ERROR : cli_print_put(&ctl->printer, r, em);
    }
    if (v->ttl_s > 0 && (status == CLI_CONDITION_FALSE || key_write_refused(ctl->error->code)))
        revoke_unused(ctl, request->lease);
    return status;
}

/* Reads the value of a put from standard input. Returns an exit code. */
static int read_value(struct buf *value, struct errmsg *em)
{
    int rc = file_read_fd(STDIN_FILENO, value, em);
    if (rc != E_TOOBIG) return rc < 0 ? CLI_ERROR : CLI_OK;
    return cli_fail(em, CLI_ERROR, "the value on standard input is longer than %zu MiB, the limit",
                    value->bytes_max / INPUT_MIB);
}

static int ctl_put(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct cli_put_values *v = call->values;
    int status = check_conditions(call, &v->bulk, em);
    if (status == CLI_OK) status = check_ttl(call, v, em);
    if (status != CLI_OK) return status;
    if (bulk_wanted(&v->bulk)) return put_bulk(ctl, call, em);
    int64_t allowed = ctl->globals.max_request_bytes;
    struct buf input;
    Etcdserverpb__PutRequest request;
    buf_init(&input, &os_heap,
             allowed > INPUT_REQUEST_BYTES_MAX ? (size_t)allowed : INPUT_REQUEST_BYTES_MAX);
    status = cli_put_wants_input(v, &call->args) ? read_value(&input, em) : CLI_OK;
    if (status == CLI_OK) status = cli_put_request(v, &call->args, buf_bytes(&input), &request, em);
    if (status == CLI_OK) status = put_one(ctl, call, &request, em);
    buf_deinit(&input);
    return status;
}

/* --- del ---------------------------------------------------------------------------------------- */

static int del_bulk(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct cli_del_values *v = call->values;
    struct bulk_opts o = {.keys_only = true, .plan = {.command = PLAN_DEL, .dry_run = v->dry_run}};
    bool other = v->prefix || v->from_key || v->prev_kv || v->range || compares(call) ||
                 ctl_flag_given(call, "expect");
    int status = bulk_opts_of(&v->bulk, &call->args, "del", other, &o, em);
    return status == CLI_OK ? bulk_run(ctl, call, &o, em) : status;
}

static int del_range(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct cli_del_values *v = call->values;
    Etcdserverpb__DeleteRangeRequest request;
    bool risky = false;
    int status = cli_del_request(call->values, &call->args, &ctl->arena, &request, &risky, em);
    if (risky) ctl_warn_range(ctl, call->args.items[0], call->args.items[1]);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    if (compares(call))
        return write_if(ctl, call, &v->only_if, &(struct key_write){.del = &request}, em);
    key_warn_if_all(ctl, &request);
    const void *r = ctl_call(ctl, NULL, &request.base, em);
    return r == NULL ? CLI_ERROR : cli_print_delete(&ctl->printer, r, em);
}

static int ctl_del(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct cli_del_values *v = call->values;
    bool guarded = v->dry_run || ctl_flag_given(call, "expect");
    int status = check_conditions(call, &v->bulk, em);
    if (status != CLI_OK) return status;
    if (compares(call) && (guarded || v->prefix || v->from_key || call->args.count > 1))
        return cli_fail(
            em, CLI_BAD_ARGS,
            "`--if-mod-rev` and `--if-value` need a single key, without `--dry-run` or `--expect`");
    if (bulk_wanted(&v->bulk)) return del_bulk(arg, call, em);
    return guarded ? ctl_del_guarded(arg, call, em) : del_range(arg, call, em);
}

/* --- compaction ----------------------------------------------------------------------------------- */

static int ctl_compaction(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_compaction_values *v = call->values;
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "compaction command needs 1 argument");
    if (text_parse_int(call->args.items[0], 10, &request.revision, em) < 0) return CLI_ERROR;
    request.physical = v->physical;
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    if (ctl_call(ctl, NULL, &request.base, em) == NULL) return CLI_ERROR;
    cli_printf(&ctl->out, "compacted revision %lld\n", (long long)request.revision);
    return CLI_OK;
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag COMPACTION_ROWS[] = {
    {"physical", CLI_BOOL, 0, offsetof(struct ctl_compaction_values, physical), NULL,
     "wait until the old revisions are removed from the store", NULL}};

const struct cli_command ctl_put_command = {
    .name = "put",
    .usage = "[options] <key> <value> (<value> can also be given from stdin)",
    .brief = "Set a key to a value",
    .details = "Set a key to a value.\n\n"
               "Without <value>, the value is all of standard input, including a final newline. "
               "Write -- before a key or value that begins with a dash.\n\n"
               "The flags that begin with --if make the write conditional. If the condition is "
               "false, the key is left as it is, and the exit code is 9.\n\n"
               "The flags that are marked \"bulk\" read many keys from standard input, as `import` "
               "does.\n\n"
               "Examples:\n"
               "  etcd-ctl put greeting 'hello, world'\n"
               "  etcd-ctl get /app/ --prefix --escape | sed s/old/new/ | etcd-ctl put --escape",
    .group = CTL_GROUP_KV,
    .rows = cli_put_rows,
    .row_count = CLI_PUT_ALL_ROWS,
    .values_bytes = sizeof(struct cli_put_values),
    .complete = key_complete,
    .run = ctl_put,
};

const struct cli_command ctl_del_command = {
    .name = "del",
    .usage = "[options] <key> [range_end]",
    .brief = "Delete a key or a range of keys",
    .details =
        "Delete a key or the range [key, range_end), and print the number of keys deleted.\n\n"
        "With --expect, the keys are counted first, and nothing is deleted unless the number "
        "matches. The deletion also fails if a key is created between the count and the "
        "deletion.\n\n"
        "The flags that begin with --if make the deletion conditional. If the condition is false, "
        "the key is kept, and the exit code is 9.\n\n"
        "The flags that are marked \"bulk\" read many keys from standard input, and delete them in "
        "batches.\n\n"
        "Examples:\n"
        "  etcd-ctl del /app/ --prefix --expect 3\n"
        "  etcd-ctl del --lines < keys.txt",
    .group = CTL_GROUP_KV,
    .rows = cli_del_rows,
    .row_count = CLI_DEL_ALL_ROWS,
    .values_bytes = sizeof(struct cli_del_values),
    .complete = key_complete,
    .run = ctl_del,
};

const struct cli_command ctl_compaction_command = {
    .name = "compaction",
    .usage = "[options] <revision>",
    .brief = "Discard the history before a revision",
    .details = "Discard the history before a revision. Current values are kept, but reads and "
               "watches at earlier revisions then fail. The store reuses the space; to shrink its "
               "file, run `defrag`.\n\n"
               "Examples:\n"
               "  etcd-ctl compaction 1000",
    .group = CTL_GROUP_KV,
    .rows = COMPACTION_ROWS,
    .row_count = 1,
    .values_bytes = sizeof(struct ctl_compaction_values),
    .run = ctl_compaction,
};
