/* txn: reads its grammar from standard input, line by line, so that prompts come when they are due. */
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "cli/txn.h"
#include "ctl.h"
#include "gateway/transcode.h"
#include "input.h"
#include "keys/call.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "pb/unpack.h"

struct ctl_txn_values {
    bool interactive, json;
};

enum { TXN_LINES_MAX = 100 * 1000 /* servers accept 128 requests by default */ };

static void prompt(struct ctl *ctl, const struct cli_call *call, enum cli_txn_part part)
{
    static const char *const PROMPTS[] = {
        [CLI_TXN_COMPARES] = "compares:\n",
        [CLI_TXN_SUCCESS] = "success requests (get, put, del):\n",
        [CLI_TXN_FAILURE] = "failure requests (get, put, del):\n",
        [CLI_TXN_DONE] = "",
    };
    const struct ctl_txn_values *v = call->values;
    if (!v->interactive) return;
    cli_put(&ctl->out, PROMPTS[part]);
    (void)cli_out_flush(&ctl->out);
}

/* After a bad flag in a request line: where to read how that request is written. */
static void show_usage_of(struct ctl *ctl, const struct cli_call *call, const char *name)
{
    const struct cli_program *p = call->program;
    cli_hint(p, NULL, cli_command_find(p->root, bytes_str(name)), &ctl->err);
}

/* Fails because the input ended after line `t->line`. */
static int fail_early_end(const struct cli_txn *t, struct errmsg *em)
{
    static const char *const PARTS[] = {"comparisons", "success requests", "failure requests"};
    int missing = CLI_TXN_DONE - (int)t->part;
    return cli_fail(em, CLI_BAD_INPUT,
                    "EOF after line %zu, among the %s: the txn lacks its last empty line, and was "
                    "not run; one ends each of the three parts, so add %d more",
                    t->line, PARTS[t->part], missing);
}

static int take_line(struct input *in, struct cli_txn *t, size_t *total_bytes, struct errmsg *em)
{
    struct bytes line = BYTES_EMPTY;
    int rc = input_line(in, &line, em);
    if (rc < 0) {
        errmsg_prefix(em, "line %zu", t->line + 1);
        return CLI_BAD_INPUT;
    }
    if (rc == 0) return fail_early_end(t, em);
    if (in->unterminated) {
        return cli_fail(em, CLI_BAD_INPUT, "EOF inside line %zu; end it, and add %d empty line(s)",
                        t->line + 1, CLI_TXN_DONE - (int)t->part);
    }
    *total_bytes += line.len;
    if (t->line == TXN_LINES_MAX || *total_bytes > INPUT_REQUEST_BYTES_MAX) {
        return cli_fail(em, CLI_BAD_INPUT,
                        "line %zu: the txn is over the limit of %d lines or %d MiB", t->line + 1,
                        TXN_LINES_MAX, INPUT_REQUEST_BYTES_MAX / INPUT_MIB);
    }
    return cli_txn_line(t, line, em);
}

/* Refuses text that follows the end of the txn and has already arrived, except comments: upstream
 * would commit the txn without those requests. It never waits for more. */
static int check_rest(struct input *in, const struct cli_txn *t, struct errmsg *em)
{
    struct bytes line = BYTES_EMPTY;
    in->wait = input_never_wait;
    for (size_t number = t->line + 1; number <= TXN_LINES_MAX; number++) {
        if (input_line(in, &line, NULL) <= 0) break;
        line = text_trim(line);
        if (line.len == 0 || line.data[0] == '#') continue;
        return cli_fail(em, CLI_BAD_INPUT,
                        "line %zu follows the third empty line (%zu), which ends the txn; remove "
                        "the empty line that is too many",
                        number, t->line);
    }
    return CLI_OK;
}

/* Without comparisons the failure requests cannot run, so an empty line is probably misplaced. */
static int check_reachable(struct ctl *ctl, const struct cli_txn *t, struct errmsg *em)
{
    const Etcdserverpb__TxnRequest *r = &t->request;
    if (r->n_compare > 0 || r->n_failure == 0) return CLI_OK;
    size_t first = t->line - r->n_failure;
    struct errmsg why;
    errmsg_set(&why,
               "line %zu is a failure request, which never runs without a comparison; remove the "
               "empty line %zu",
               first, first - 1);
    if (r->n_success == 0) return cli_fail(em, CLI_BAD_INPUT, "%s", why.text);
    cli_warn(&ctl->err, "%s", why.text);
    return CLI_OK;
}

static void warn_of_deletions(struct ctl *ctl, Etcdserverpb__RequestOp **ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
            key_warn_if_all(ctl, ops[i]->request_delete_range);
    }
}

static int read_txn(struct ctl *ctl, const struct cli_call *call, struct cli_txn *t,
                    struct errmsg *em)
{
    struct input in;
    size_t total_bytes = 0;
    int status = CLI_OK;
    input_init(&in, INPUT_REQUEST_BYTES_MAX);
    prompt(ctl, call, t->part);
    while (status == CLI_OK && t->part != CLI_TXN_DONE) {
        enum cli_txn_part part = t->part;
        status = take_line(&in, t, &total_bytes, em);
        if (status == CLI_OK && t->dropped != NULL)
            cli_warn(&ctl->err, "line %zu: %s", t->line, t->dropped);
        if (status == CLI_OK && t->risky) ctl_warn_range(ctl, t->from, t->to);
        if (status == CLI_OK && t->part != part) prompt(ctl, call, t->part);
    }
    if (status != CLI_OK && t->usage_of != NULL) show_usage_of(ctl, call, t->usage_of);
    if (status == CLI_OK) status = check_rest(&in, t, em);
    if (status == CLI_OK) status = check_reachable(ctl, t, em);
    if (status == CLI_OK) {
        warn_of_deletions(ctl, t->request.success, t->request.n_success);
        warn_of_deletions(ctl, t->request.failure, t->request.n_failure);
    }
    input_deinit(&in);
    return status;
}

/* Parses one TxnRequest in protobuf's JSON form into the run's arena. A misspelled "compare" must
 * not make a txn unconditional, so unknown members are errors. */
static int parse_json(struct ctl *ctl, struct bytes json, ProtobufCMessage **out, struct errmsg *em)
{
    const ProtobufCMessageDescriptor *type = &etcdserverpb__txn_request__descriptor;
    struct alloc alloc = arena_alloc(&ctl->arena);
    struct buf body;
    struct buf scratch;
    struct bytes text = text_trim(json);
    if (text.len == 0)
        return cli_fail(em, CLI_BAD_INPUT, "standard input is empty; expected a JSON object");
    buf_init(&body, &alloc, INPUT_REQUEST_BYTES_MAX);
    buf_init(&scratch, &alloc, INPUT_REQUEST_BYTES_MAX);
    int rc = transcode_request_strict(type, json, &body, &scratch, em);
    if (rc == 0 && transcode_split(&(struct transcode_splitter){0}, text) != text.len)
        return cli_fail(em, CLI_BAD_INPUT, "text follows the JSON object; give one txn at a time");
    if (rc == 0) rc = pb_unpack(type, buf_bytes(&body), &ctl->arena, out, em);
    (void)cli_explain(rc, em);
    return rc < 0 ? CLI_BAD_INPUT : CLI_OK;
}

static int read_json(struct ctl *ctl, ProtobufCMessage **out, struct errmsg *em)
{
    struct buf input;
    buf_init(&input, &os_heap, INPUT_REQUEST_BYTES_MAX);
    int rc = file_read_fd(STDIN_FILENO, &input, em);
    if (rc == E_TOOBIG)
        errmsg_set(em, "the txn is over the limit of %d MiB", INPUT_REQUEST_BYTES_MAX / INPUT_MIB);
    int status = rc < 0 ? CLI_BAD_INPUT : parse_json(ctl, buf_bytes(&input), out, em);
    buf_deinit(&input);
    return status;
}

/* Upstream's check for duplicate keys overlooks a deletion without an upper end. */
static bool deletes_to_the_end(Etcdserverpb__RequestOp **ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (ops[i]->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
            continue;
        const ProtobufCBinaryData end = ops[i]->request_delete_range->range_end;
        if (end.len == 1 && end.data[0] == 0) return true;
    }
    return false;
}

static void explain_duplicate(struct ctl *ctl, const Etcdserverpb__TxnRequest *q)
{
    if (!deletes_to_the_end(q->success, q->n_success) &&
        !deletes_to_the_end(q->failure, q->n_failure))
        return;
    cli_warn(&ctl->err, "a txn cannot put a key that it also deletes; delete only the ranges "
                        "around such keys, or use `import --sync --atomic`");
}

static int ctl_txn(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_txn_values *v = call->values;
    struct cli_txn t;
    ProtobufCMessage *request = &t.request.base;
    if (call->args.count != 0)
        return cli_fail(em, CLI_BAD_ARGS, "txn command does not accept argument");
    if (v->json && v->interactive)
        return cli_fail(em, CLI_BAD_ARGS, "`--json` and `--interactive` cannot be combined");
    cli_txn_init(&t, &ctl->arena);
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK)
        status = v->json ? read_json(ctl, &request, em) : read_txn(ctl, call, &t, em);
    if (status != CLI_OK) return status;
    struct ctl_rpc rpc = {.no_timeout = true};
    const Etcdserverpb__TxnResponse *r = ctl_call(ctl, &rpc, request, em);
    if (rpc.rc == E_DUPLICATE_KEY) explain_duplicate(ctl, (const void *)request);
    status = r == NULL ? CLI_ERROR : cli_print_txn(&ctl->printer, r, em);
    if (status != CLI_OK || r->succeeded) return status;
    return ctl_fail_if_strict(ctl, CLI_CONDITION_FALSE, "a comparison of the txn is false", em);
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag TXN_ROWS[] = {
    {"interactive", CLI_BOOL, 'i', offsetof(struct ctl_txn_values, interactive), NULL,
     "prompt for each part", NULL},
    {"json", CLI_BOOL, 0, offsetof(struct ctl_txn_values, json), NULL,
     "read the txn as one JSON object", NULL}};

const struct cli_command ctl_txn_command = {
    .name = "txn",
    .usage = "[options]",
    .brief = "Run a transaction",
    .details =
        "Run a transaction that is read from standard input.\n\n"
        "The input has three parts, each ended by an empty line: the comparisons, the\n"
        "requests to run if all of them hold, and the requests to run otherwise.\n\n"
        "    comparison   TARGET(\"KEY\") OP \"VALUE\"    TARGET: ver create mod val lease\n"
        "    request      get|put|del ARGUMENTS       OP: = != < >\n\n"
        "Requests take the flags of those commands. Quote an argument that has spaces:\n"
        "double quotes allow Go's escapes, single quotes are literal.\n\n"
        "The output begins with SUCCESS if all comparisons hold, and otherwise with FAILURE.\n"
        "The exit code is 0 in both cases; with --strict-exit, FAILURE exits with 9.\n\n"
        "With --json, the input is what the gateway takes at /v3/kv/txn: the lists compare,\n"
        "success and failure, with keys and values in base64.\n\n"
        "Examples:\n"
        "  printf 'mod(\"k\") > \"0\"\\n\\nput k changed\\n\\nput k created\\n\\n' | etcd-ctl txn\n"
        "  echo '{\"success\":[{\"request_put\":{\"key\":\"aw==\",\"value\":\"YQpi\"}}]}' | "
        "etcd-ctl txn --json",
    .group = CTL_GROUP_KV,
    .rows = TXN_ROWS,
    .row_count = sizeof TXN_ROWS / sizeof *TXN_ROWS,
    .values_bytes = sizeof(struct ctl_txn_values),
    .run = ctl_txn,
};
