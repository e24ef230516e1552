/* put, del, compaction. */
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "bulk.h"
#include "cli/kv.h"
#include "ctl.h"
#include "del_guard.h"
#include "os/file_util.h"
#include "os/heap.h"

struct ctl_compaction_values {
    bool physical;
};

/* --- put ---------------------------------------------------------------------------------------- */

static const struct ctl_rpc PUT = {.path = "/etcdserverpb.KV/Put",
                                   .answer = &etcdserverpb__put_response__descriptor};

static int put_bulk(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct cli_put_values *v = call->values;
    struct bulk_opts o = {.ignore_lease = v->ignore_lease};
    int status = bulk_opts_of(&v->bulk, &call->args, "put", v->prev_kv || v->ignore_value, &o, em);
    if (status == CLI_OK) status = cli_put_lease(v, &o.lease, em);
    return status == CLI_OK ? bulk_run(ctl, call, &o, em) : status;
}

/* Reads the value of a put from standard input. Returns an exit code. */
static int read_value(struct buf *value, struct errmsg *em)
{
    int rc = file_read_fd(STDIN_FILENO, value, em);
    if (rc != E_TOOBIG) return rc < 0 ? CLI_ERROR : CLI_OK;
    return cli_fail(em, CLI_ERROR, "the value on standard input is longer than %zu MiB, the limit",
                    value->bytes_max / INPUT_MIB);
}

/* Upstream ignores further arguments without a word, and scripts may compare its output. */
static void warn_of_extra_arguments(struct ctl *ctl, const struct cli_words *args)
{
    if (args->count <= 2 || isatty(STDERR_FILENO) != 1) return;
    cli_put(&ctl->err,
            "Warning: arguments after the value are ignored; quote a value with spaces\n");
}

static int ctl_put(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct cli_put_values *v = call->values;
    if (bulk_wanted(&v->bulk)) return put_bulk(ctl, call, em);
    int64_t allowed = ctl->globals.max_request_bytes;
    struct buf input;
    Etcdserverpb__PutRequest request;
    ProtobufCMessage *answer = NULL;
    buf_init(&input, &os_heap,
             allowed > INPUT_REQUEST_BYTES_MAX ? (size_t)allowed : INPUT_REQUEST_BYTES_MAX);
    warn_of_extra_arguments(ctl, &call->args);
    int status = cli_put_wants_input(v, &call->args) ? read_value(&input, em) : CLI_OK;
    if (status == CLI_OK) status = cli_put_request(v, &call->args, buf_bytes(&input), &request, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK)
        status = ctl_call(ctl, ctl->client, &PUT, &request.base, &ctl->arena, &answer, em, NULL);
    buf_deinit(&input);
    return status == CLI_OK ? cli_print_put(&ctl->printer, (const void *)answer, em) : status;
}

/* put --jsonl, under the name it is looked for. */
static int ctl_import(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct cli_bulk_values *v = call->values;
    struct bulk_opts o = {.if_absent = v->if_absent, .prefix_map = v->prefix_map};
    int status = bulk_opts_of(v, &call->args, "import", false, &o, em);
    if (status == CLI_OK) status = bulk_check_prefix_map(&v->prefix_map, em);
    if (status != CLI_OK) return status;
    return v->dry_run ? bulk_dry_run(arg, call, &o, em) : bulk_run(arg, call, &o, em);
}

/* --- del ---------------------------------------------------------------------------------------- */

static const struct ctl_rpc DEL = {.path = "/etcdserverpb.KV/DeleteRange",
                                   .answer = &etcdserverpb__delete_range_response__descriptor};

static int del_bulk(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct cli_del_values *v = call->values;
    struct bulk_opts o = {.keys_only = true};
    bool other = v->prefix || v->from_key || v->prev_kv || v->range;
    int status = bulk_opts_of(&v->bulk, &call->args, "del", other, &o, em);
    return status == CLI_OK ? bulk_run(ctl, call, &o, em) : status;
}

static int ctl_del(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct cli_del_values *v = call->values;
    bool guarded = v->dry_run || ctl_flag_given(call, "expect");
    if (guarded) return del_guarded(ctl, call, em);
    if (bulk_wanted(&v->bulk)) return del_bulk(ctl, call, em);
    Etcdserverpb__DeleteRangeRequest request;
    ProtobufCMessage *answer = NULL;
    bool risky = false;
    int status = cli_del_request(call->values, &call->args, &ctl->arena, &request, &risky, em);
    if (risky) ctl_warn_range(ctl, call->args.items[0], call->args.items[1]);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK)
        status = ctl_call(ctl, ctl->client, &DEL, &request.base, &ctl->arena, &answer, em, NULL);
    return status == CLI_OK ? cli_print_delete(&ctl->printer, (const void *)answer, em) : status;
}

/* --- compaction ----------------------------------------------------------------------------------- */

static const struct ctl_rpc COMPACT = {.path = "/etcdserverpb.KV/Compact",
                                       .answer = &etcdserverpb__compaction_response__descriptor};

static int ctl_compaction(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_compaction_values *v = call->values;
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "compaction command needs 1 argument");
    if (text_parse_int(call->args.items[0], 10, &request.revision, em) < 0) return CLI_ERROR;
    request.physical = v->physical;
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) {
        status =
            ctl_call(ctl, ctl->client, &COMPACT, &request.base, &ctl->arena, &answer, em, NULL);
    }
    if (status == CLI_OK)
        cli_printf(&ctl->out, "compacted revision %lld\n", (long long)request.revision);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag COMPACTION_ROWS[] = {
    {"physical", CLI_BOOL, 0, offsetof(struct ctl_compaction_values, physical), NULL,
     "wait until the old revisions are removed from the store", NULL}};

#define BULK(field) offsetof(struct cli_bulk_values, field)
static const struct cli_flag IMPORT_ROWS[] = {
    {"base64", CLI_BOOL, 0, BULK(base64), NULL,
     "\"key\" and \"value\" are base64, as in get -w json", NULL},
    {"batch", CLI_INT, 0, BULK(batch), "100", "keys per transaction", NULL},
    {"dry-run", CLI_BOOL, 0, BULK(dry_run), NULL,
     "check the input and list the keys that would be written", NULL},
    {"escape", CLI_BOOL, 0, BULK(escape), NULL, "read the output of get --escape instead of JSON",
     NULL},
    {"if-absent", CLI_BOOL, 0, BULK(if_absent), NULL,
     "do not change keys that exist; of a repeated key the first value counts", NULL},
    {"no-leases", CLI_BOOL, 0, BULK(no_leases), NULL, "ignore the leases in the input", NULL},
    {"prefix-map", CLI_LIST, 0, BULK(prefix_map), NULL,
     "OLD=NEW: replace a prefix of the keys; the first match counts", NULL},
    {"skip", CLI_INT, 0, BULK(skip), NULL, "skip this many lines or pairs", NULL},
    {"stdin0", CLI_BOOL, 0, BULK(stdin0), NULL,
     "read NUL-terminated keys and values instead of JSON", NULL}};

const struct cli_command ctl_put_command = {
    .name = "put",
    .usage = "[options] <key> <value> (<value> can also be given from stdin)",
    .brief = "Set a key to a value",
    .details = "Set a key to a value.\n\n"
               "Without <value>, the value is all of standard input, including a final newline.\n"
               "Write -- before a key or value that begins with a dash. The bulk flags read many\n"
               "keys from standard input, as import does.\n\n"
               "Examples:\n"
               "  etcd-ctl put greeting 'hello, world'\n"
               "  etcd-ctl get /app/ --prefix --escape | sed s/old/new/ | etcd-ctl put --escape",
    .group = CTL_GROUP_KV,
    .rows = cli_put_rows,
    .row_count = CLI_PUT_ALL_ROWS,
    .values_bytes = sizeof(struct cli_put_values),
    .run = ctl_put,
};

const struct cli_command ctl_del_command = {
    .name = "del",
    .usage = "[options] <key> [range_end]",
    .brief = "Delete a key or a range of keys",
    .details =
        "Delete a key or the range [key, range_end), and print the number of keys deleted.\n\n"
        "With --expect, the keys are counted and then deleted in a transaction that fails if a key "
        "was created in between.\n\n"
        "The bulk flags read the keys from standard input and delete them in batches.\n\n"
        "Examples:\n"
        "  etcd-ctl del /app/ --prefix --expect 3\n"
        "  etcd-ctl del --lines < keys.txt",
    .group = CTL_GROUP_KV,
    .rows = cli_del_rows,
    .row_count = CLI_DEL_ALL_ROWS,
    .values_bytes = sizeof(struct cli_del_values),
    .run = ctl_del,
};

const struct cli_command ctl_compaction_command = {
    .name = "compaction",
    .usage = "[options] <revision>",
    .brief = "Discard the history before a revision",
    .details = "Discard the history before a revision. Current values are kept.\n\n"
               "Examples:\n"
               "  etcd-ctl compaction 1000",
    .group = CTL_GROUP_KV,
    .rows = COMPACTION_ROWS,
    .row_count = 1,
    .values_bytes = sizeof(struct ctl_compaction_values),
    .run = ctl_compaction,
};

const struct cli_command ctl_import_command = {
    .name = "import",
    .usage = "[options]",
    .brief = "Write keys and values from standard input",
    .details = "Put keys and values from standard input in batches, and print their number.\n\n"
               "The input is JSON lines, as the export commands print them, or the output of\n"
               "get -w json. Of a repeated key the last value counts; the earlier ones may not\n"
               "get revisions of their own. If the import ends early, it reports how many keys\n"
               "were written and the --skip that continues.\n\n"
               "Examples:\n"
               "  etcd-utl export backup.db | etcd-ctl import --no-leases\n"
               "  etcd-ctl export /prod/ | etcd-ctl import --prefix-map /prod/=/test/ --if-absent",
    .group = CTL_GROUP_KV,
    .rows = IMPORT_ROWS,
    .row_count = sizeof IMPORT_ROWS / sizeof *IMPORT_ROWS,
    .values_bytes = sizeof(struct cli_bulk_values),
    .run = ctl_import,
};
