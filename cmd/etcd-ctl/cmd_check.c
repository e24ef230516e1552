/* check perf, check datascale: loads and limits are upstream's, so that results can be compared. */

#include "base/err.h"
#include "check.h"
#include "cli/kv.h"
#include "os/proc.h"
#include "pb/pack.h"

struct ctl_check_values {
    struct bytes load, prefix;
    bool auto_compact, auto_defrag;
    int64_t duration_ns; /* of perf */
};

#define NS_PER_S UINT64_C(1000000000)
enum {
    PERF_KEY_BYTES = 256,
    PERF_VALUE_BYTES = 1024,
    SCALE_BYTES = 512,
    LOOK_S = 60,
    CLEAN_S = 30
};
static const double SLOWEST_S = 0.5, STDDEV_S = 0.1, RATE_PART = 0.9;

/* --- loads --------------------------------------------------------------------------------------------- */

struct model {
    const char *names[2];
    uint64_t rate; /* of perf: puts a second */
    size_t clients;
    uint64_t count; /* of datascale: puts */
};

static const struct model MODELS[] = {{{"s", "small"}, 150, 50, 10000},
                                      {{"m", "medium"}, 1000, 200, 100000},
                                      {{"l", "large"}, 8000, 500, 1000000},
                                      {{"xl", "xLarge"}, 15000, 1000, 3000000}};

static const struct model *model_of(struct bytes name)
{
    for (size_t i = 0; i < sizeof MODELS / sizeof *MODELS; i++) {
        for (size_t k = 0; k < 2; k++) {
            if (bytes_eq(name, bytes_str(MODELS[i].names[k]))) return &MODELS[i];
        }
    }
    return NULL;
}

/* --- requests beside the load ------------------------------------------------------------------------------ */

/* --command-timeout does not count for these unless it is given. */
static void *call_patiently(struct ctl *ctl, struct client *c, int64_t seconds,
                            const ProtobufCMessage *request, struct errmsg *em)
{
    struct ctl_rpc rpc = {.client = c,
                          .timeout_ns = ctl->timeout_given ? 0 : seconds * (int64_t)NS_PER_S};
    return ctl_call(ctl, &rpc, request, em);
}

static int refuse_keys(struct ctl *ctl, const struct cli_call *call, struct bytes prefix,
                       struct bytes end, const char *quote, struct errmsg *em)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(prefix);
    request.range_end = pb_binary(end);
    request.limit = 1;
    const Etcdserverpb__RangeResponse *r = call_patiently(ctl, NULL, LOOK_S, &request.base, em);
    if (r == NULL || r->n_kvs == 0) return r == NULL ? CLI_ERROR : CLI_OK;
    return cli_fail(em, CLI_BAD_INPUT,
                    "prefix \"%s\" has keys. Delete with %s%s del --prefix %s%s first",
                    cli_text(prefix), quote, call->program->name, cli_text(prefix), quote);
}

static int delete_keys(struct ctl *ctl, struct bytes prefix, struct bytes end, int64_t *revision,
                       struct errmsg *em)
{
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = pb_binary(prefix);
    request.range_end = pb_binary(end);
    const Etcdserverpb__DeleteRangeResponse *answer =
        call_patiently(ctl, NULL, CLEAN_S, &request.base, em);
    if (answer == NULL) return CLI_ERROR;
    *revision = answer->header != NULL ? answer->header->revision : 0;
    return CLI_OK;
}

static int compact(struct ctl *ctl, int64_t revision, struct errmsg *em)
{
    Etcdserverpb__CompactionRequest request = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    request.revision = revision;
    request.physical = true;
    CLI_SAY(&ctl->out, "Compacting with revision %lld\n", (long long)revision);
    if (call_patiently(ctl, NULL, CLEAN_S, &request.base, em) == NULL) return CLI_ERROR;
    cli_printf(&ctl->out, "Compacted with revision %lld\n", (long long)revision);
    return CLI_OK;
}

static int defragment(struct ctl *ctl, struct bytes *endpoint, struct errmsg *em)
{
    const Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    const struct cli_words one = {endpoint, 1};
    struct client *c = NULL;
    CLI_SAY(&ctl->out, "Defragmenting \"%s\"\n", cli_text(*endpoint));
    int status = ctl_dial(ctl, &one, &c, em, NULL);
    if (status == CLI_OK && call_patiently(ctl, c, CLEAN_S, &request.base, em) == NULL)
        status = CLI_ERROR;
    client_free(c);
    if (status == CLI_OK) cli_printf(&ctl->out, "Defragmented \"%s\"\n", cli_text(*endpoint));
    return status;
}

static int tidy_up(struct ctl *ctl, const struct ctl_check_values *v, int64_t revision,
                   struct errmsg *em)
{
    const struct cli_words *endpoints = &ctl->globals.endpoints;
    int status = v->auto_compact && revision > 0 ? compact(ctl, revision, em) : CLI_OK;
    for (size_t i = 0; v->auto_defrag && i < endpoints->count && status == CLI_OK; i++)
        status = defragment(ctl, &endpoints->items[i], em);
    return status;
}

/* --- the run -------------------------------------------------------------------------------------------------- */

/* A client with as many connections as there are clients in upstream's load. */
static int dial_many(struct ctl *ctl, size_t clients, struct client **out, struct errmsg *em)
{
    const struct cli_words *endpoints = &ctl->globals.endpoints;
    struct cli_words many = {arena_new(&ctl->arena, clients * sizeof *many.items), clients};
    if (many.items == NULL) return cli_fail_rc(em, E_NOMEM);
    for (size_t i = 0; i < clients; i++)
        many.items[i] = endpoints->items[i % endpoints->count];
    (void)proc_raise_fd_limit();
    return ctl_dial(ctl, &many, out, em, NULL);
}

static int put_keys(struct ctl *ctl, const struct check_load *load, struct check_report *report,
                    struct errmsg *em)
{
    struct client *c = NULL;
    int status = dial_many(ctl, load->clients, &c, em);
    if (status == CLI_OK) status = check_run(ctl, c, load, report, em);
    client_free(c);
    return status;
}

/* What both begin with: the load, a client, no keys in the way. */
static int begin(struct ctl *ctl, struct cli_call *call, const char *quote, struct check_load *load,
                 struct bytes *end, struct errmsg *em)
{
    const struct ctl_check_values *v = call->values;
    const struct model *m = model_of(v->load);
    if (m == NULL)
        return cli_fail(em, CLI_BAD_FEATURE, "unknown load option %s", cli_text(v->load));
    *load = (struct check_load){.prefix = cli_text(v->prefix),
                                .clients = m->clients,
                                .rate = m->rate,
                                .count = m->count,
                                .seed = ctl_now_ns()};
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    if (v->prefix.len == 0 || cli_prefix_end(v->prefix, &ctl->arena, end) < 0)
        return cli_fail(em, CLI_BAD_ARGS, "`--prefix` must not be empty");
    return refuse_keys(ctl, call, v->prefix, *end, quote, em);
}

static void tell_errors(struct cli_out *out, const struct check_report *r)
{
    if (r->error_kinds == 0) return;
    cli_put(out, "FAIL: too many errors\n");
    for (size_t i = 0; i < r->error_kinds; i++)
        cli_printf(out, "FAIL: ERROR(%s) -> %llu\n", r->errors[i].text,
                   (unsigned long long)r->errors[i].count);
}

/* --- perf ------------------------------------------------------------------------------------------------------ */

static bool judge(struct cli_out *out, const struct check_report *r, uint64_t rate)
{
    double per_s = r->seconds > 0 ? (double)r->good / r->seconds : 0;
    bool fast = per_s / (double)rate > RATE_PART;
    bool prompt = r->slowest_s <= SLOWEST_S;
    bool even = r->stddev_s <= STDDEV_S;
    tell_errors(out, r);
    cli_printf(out,
               fast ? "PASS: Throughput is %lld writes/s\n"
                    : "FAIL: Throughput too low: %lld writes/s\n",
               (long long)per_s + 1);
    cli_printf(out,
               prompt ? "PASS: Slowest request took %fs\n" : "Slowest request took too long: %fs\n",
               r->slowest_s);
    cli_printf(out, even ? "PASS: Stddev is %fs\n" : "Stddev too high: %fs\n", r->stddev_s);
    bool good = fast && prompt && even && r->error_kinds == 0;
    cli_put(out, good ? "PASS\n" : "FAIL\n");
    return good;
}

static int ctl_check_perf(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_check_values *v = call->values;
    struct check_load load;
    struct bytes end;
    int64_t revision = 0;
    struct check_report *report = &(struct check_report){.good = 0};
    int status = begin(ctl, call, "'", &load, &end, em);
    load.key_bytes = PERF_KEY_BYTES;
    load.value_bytes = PERF_VALUE_BYTES;
    load.duration_ns = v->duration_ns > 0 ? (uint64_t)v->duration_ns : NS_PER_S;
    load.count = 0;
    if (status == CLI_OK) status = put_keys(ctl, &load, report, em);
    if (status != CLI_OK) return status;
    struct errmsg why = {""};
    if (delete_keys(ctl, v->prefix, end, &revision, &why) != CLI_OK)
        cli_printf(&ctl->out, "FAIL: Cleanup failed during key deletion: ERROR(%s)\n", why.text);
    status = tidy_up(ctl, v, revision, em);
    if (status != CLI_OK) return status;
    return judge(&ctl->out, report, load.rate) ? CLI_OK : CLI_ERROR;
}

/* --- datascale -------------------------------------------------------------------------------------------------- */

static int no_memory_figure(struct ctl *ctl, const char *when)
{
    cli_printf(&ctl->out,
               "FAIL: Could not read process_resident_memory_bytes %s the put operations.\n", when);
    return CLI_ERROR;
}

static int ctl_check_datascale(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_check_values *v = call->values;
    struct check_load load;
    struct bytes end;
    int64_t revision = 0;
    struct check_report *report = &(struct check_report){.good = 0};
    int status = begin(ctl, call, "", &load, &end, em);
    if (status != CLI_OK) return status;
    load.key_bytes = load.value_bytes = SCALE_BYTES;
    load.rate = 0;
    double before = check_memory(ctl);
    if (before <= 0) return no_memory_figure(ctl, "before");
    CLI_SAY(&ctl->out,
            "Start data scale check for work load [%llu key-value pairs, %d bytes per "
            "key-value, %zu concurrent clients].\n",
            (unsigned long long)load.count, 2 * SCALE_BYTES, load.clients);
    status = put_keys(ctl, &load, report, em);
    double after = status == CLI_OK ? check_memory(ctl) : 0;
    if (status == CLI_OK && after <= 0) return no_memory_figure(ctl, "after");
    if (status == CLI_OK) status = delete_keys(ctl, v->prefix, end, &revision, em);
    if (status == CLI_OK) status = tidy_up(ctl, v, revision, em);
    if (status != CLI_OK) return status;
    tell_errors(&ctl->out, report);
    if (report->interrupted)
        return cli_fail(em, CLI_ERROR, "interrupted, so there is no result; the keys were deleted");
    if (report->error_kinds > 0) return CLI_ERROR;
    cli_printf(&ctl->out, "PASS: Approximate system memory used : %.2f MB.\n",
               (after - before) / (1024 * 1024));
    return CLI_OK;
}

/* --- command table ---------------------------------------------------------------------------- */

#define CHECK(field) offsetof(struct ctl_check_values, field)

/* The first four rows are those of datascale, and all but the first those of perf. */
static const struct cli_flag ROWS[] = {
    {"prefix", CLI_STRING, 0, CHECK(prefix), "/etcdctl-check-datascale/", "prefix of the test keys",
     NULL},
    {"auto-compact", CLI_BOOL, 0, CHECK(auto_compact), NULL,
     "compact the history after deleting the test keys", NULL},
    {"auto-defrag", CLI_BOOL, 0, CHECK(auto_defrag), NULL, "defragment all endpoints afterwards",
     NULL},
    {"load", CLI_STRING, 0, CHECK(load), "s",
     "workload size: s(mall), m(edium), l(arge) or xl(arge)", "small medium large xLarge"},
    {"prefix", CLI_STRING, 0, CHECK(prefix), "/etcdctl-check-perf/", "prefix of the test keys",
     NULL},
    {"duration", CLI_DURATION, 0, CHECK(duration_ns), "60s", "how long to run the workload", NULL}};

static const struct cli_command CHECK_SUBS[] = {
    {.name = "datascale",
     .usage = "[options]",
     .brief = "Measure the memory that a member needs for a workload",
     .details = "Measure the memory that the first endpoint needs for a workload. The workloads "
                "write 10000 (s), 100000 (m), 1000000 (l) or 3000000 (xl) keys of 512 bytes, with "
                "values of 512 bytes.\n\n"
                "Examples:\n"
                "  etcd-ctl check datascale --load m --auto-compact --auto-defrag",
     .rows = ROWS,
     .row_count = 4,
     .values_bytes = sizeof(struct ctl_check_values),
     .run = ctl_check_datascale},
    {.name = "perf",
     .usage = "[options]",
     .brief = "Check that the cluster is fast enough for a workload",
     .details =
         "Check that the cluster is fast enough for a workload. The test runs for 60 seconds, with "
         "keys of 256 bytes and values of 1024 bytes. The workloads are 150 puts per second from "
         "50 clients (s), 1000 from 200 (m), 8000 from 500 (l) and 15000 from 1000 (xl).\n\n"
         "Examples:\n"
         "  etcd-ctl check perf --load m --duration 10s",
     .rows = ROWS + 1,
     .row_count = 5,
     .values_bytes = sizeof(struct ctl_check_values),
     .run = ctl_check_perf},
};

const struct cli_command ctl_check_command = {
    .name = "check",
    .brief = "Test the cluster's speed and memory use",
    .group = CTL_GROUP_UTILITY,
    .subs = CHECK_SUBS,
    .sub_count = sizeof CHECK_SUBS / sizeof *CHECK_SUBS,
};
