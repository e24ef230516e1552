/* put, del, compaction. */
#include <string.h>

#include "base/err.h"
#include "base/text.h"
#include "bulk.h"
#include "cli/kv.h"
#include "ctl.h"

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

static int ctl_put(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct cli_put_values *v = call->values;
    if (v->bulk.stdin0 || v->bulk.jsonl) return put_bulk(ctl, call, em);
    struct bytes input = BYTES_EMPTY;
    Etcdserverpb__PutRequest request;
    ProtobufCMessage *answer = NULL;
    int status = CLI_OK;
    if (cli_put_wants_input(v, &call->args)) status = ctl_read_input(ctl, &input, em);
    if (status == CLI_OK) status = cli_put_request(v, &call->args, input, &request, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK)
        status = ctl_call(ctl, ctl->client, &PUT, &request.base, &ctl->arena, &answer, em, NULL);
    return status == CLI_OK ? cli_print_put(&ctl->printer, (const void *)answer, em) : status;
}

/* put --jsonl, under the name it is looked for. */
static int ctl_import(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct bulk_opts o = {.lease = 0};
    int status = bulk_opts_of(call->values, &call->args, "import", false, &o, em);
    return status == CLI_OK ? bulk_run(arg, call, &o, em) : status;
}

/* --- del ---------------------------------------------------------------------------------------- */

static const struct ctl_rpc DEL = {.path = "/etcdserverpb.KV/DeleteRange",
                                   .answer = &etcdserverpb__delete_range_response__descriptor};

static int del_bulk(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct cli_del_values *v = call->values;
    struct bulk_opts o = {.deletes = true};
    bool other = v->prefix || v->from_key || v->prev_kv || v->range;
    int status = bulk_opts_of(&v->bulk, &call->args, "del", other, &o, em);
    return status == CLI_OK ? bulk_run(ctl, call, &o, em) : status;
}

static int ctl_del(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct cli_del_values *v = call->values;
    if (v->bulk.stdin0 || v->bulk.jsonl) return del_bulk(ctl, call, em);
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
    {"batch", CLI_INT, 0, BULK(batch), "100", "pairs put together", NULL},
    {"no-leases", CLI_BOOL, 0, BULK(no_leases), NULL, "ignore the leases that lines name", NULL},
    {"skip", CLI_INT, 0, BULK(skip), NULL, "pass over so many lines or pairs first", NULL},
    {"stdin0", CLI_BOOL, 0, BULK(stdin0), NULL, "no JSON: a zero byte behind each key and value",
     NULL}};

const struct cli_command ctl_put_command = {
    .name = "put",
    .usage = "[options] <key> <value> (<value> can also be given from stdin)",
    .brief = "Set a key",
    .details =
        "Set a key to a value.\n\n"
        "Without <value> all of standard input is the value, byte for byte, the last "
        "newline too.\n"
        "A key or value that begins with a dash needs -- before it: put -- -key -value.\n\n"
        "With --jsonl or --stdin0 many pairs come from standard input and are put in batches; the "
        "number is\n"
        "printed. A line that fails is named, and what was written is said.",
    .group = CTL_GROUP_KV,
    .rows = cli_put_rows,
    .row_count = CLI_PUT_ALL_ROWS,
    .values_bytes = sizeof(struct cli_put_values),
    .run = ctl_put,
};

const struct cli_command ctl_del_command = {
    .name = "del",
    .usage = "[options] <key> [range_end]",
    .brief = "Delete a key or a range of keys [key, range_end)",
    .group = CTL_GROUP_KV,
    .rows = cli_del_rows,
    .row_count = CLI_DEL_ALL_ROWS,
    .values_bytes = sizeof(struct cli_del_values),
    .run = ctl_del,
};

const struct cli_command ctl_compaction_command = {
    .name = "compaction",
    .usage = "[options] <revision>",
    .brief = "Drop the history before a revision",
    .group = CTL_GROUP_KV,
    .rows = COMPACTION_ROWS,
    .row_count = 1,
    .values_bytes = sizeof(struct ctl_compaction_values),
    .run = ctl_compaction,
};

const struct cli_command ctl_import_command = {
    .name = "import",
    .usage = "[options]",
    .brief = "Put keys and values from standard input",
    .details =
        "Put keys and values from standard input, many at once, and print how many. The same as "
        "put "
        "--jsonl.\n\n"
        "When a line fails, standard error names it and says how many keys were written and how "
        "to go on.",
    .group = CTL_GROUP_KV,
    .rows = IMPORT_ROWS,
    .row_count = sizeof IMPORT_ROWS / sizeof *IMPORT_ROWS,
    .values_bytes = sizeof(struct cli_bulk_values),
    .run = ctl_import,
};
