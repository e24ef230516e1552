/* endpoint health, status, hashkv: every endpoint is asked by a client of its own. */
#include <stdio.h>

#include "base/err.h"
#include "ctl.h"
#include "grpc_health_v1.pb-c.h"
#include "os/heap.h"
#include "os/thread.h"
#include "pb/pack.h"
#include "survey/roster.h"

struct ctl_hashkv_values {
    int64_t revision;
};

enum { ANSWER_BYTES_MAX = 64 * 1024 * 1024 };

static int open_roster(struct roster *r, struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct ctl_endpoint_values *v = call->group_values;
    return roster_open(r, ctl, call, &v->cluster, em);
}

/* --- one after the other ------------------------------------------------------------------------------ */

/* A request for every endpoint, and the responses of those that had one. */
struct query {
    const char *what;
    const ProtobufCMessage *request;
    struct cli_response *rows;
    size_t count;
    int (*print)(struct cli_printer *p, const struct cli_response *rows, size_t count,
                 struct errmsg *em);
    struct ctl_error login; /* of the first login that got no answer; its `rc` is 0 without one */
    struct errmsg login_why;
};

/* Returns whether the login that has failed with `em` concerns only its endpoint. The first such
 * failure is kept, and ends the command once the other endpoints have been asked. */
static bool defers_login(const struct ctl *ctl, struct query *q, const struct errmsg *em)
{
    const enum grpc_code code = ctl->error->code;
    if (q->login.rc < 0) return true;
    if (code != GRPC_UNAVAILABLE && code != GRPC_DEADLINE_EXCEEDED) return false;
    q->login = *ctl->error;
    q->login_why = *em;
    return true;
}

/* Queries one endpoint and prints a failure. Returns an exit code, which is CLI_OK unless the
 * command must end. */
static int ask(const struct roster *r, const struct roster_target *t, struct query *q,
               struct errmsg *em)
{
    struct ctl *ctl = r->ctl;
    struct ctl_rpc rpc = {.client = NULL};
    struct errmsg why = {""};
    int status = roster_connect(r, t, &rpc, em);
    const void *answer = status == CLI_OK ? roster_call(r, t, &rpc, q->request, &why) : NULL;
    client_free(rpc.client);
    if (roster_skips(r, t, rpc.rc)) {
        ctl_forget_error(ctl, em);
        return CLI_OK;
    }
    if (status != CLI_OK && rpc.rc < 0 &&
        (status == CLI_ERROR || defers_login(ctl, q, em) || t->member != NULL)) {
        why = *em;
        ctl_forget_error(ctl, em);
        status = CLI_OK;
    }
    if (answer != NULL) {
        q->rows[q->count++] = (struct cli_response){t->endpoint, {answer}};
    } else if (status == CLI_OK) {
        ctl_note_cause(ctl, &rpc, &why);
        cli_printf_visible(&ctl->err, "Failed to get the %s of endpoint %s (%s)\n", q->what,
                           cli_text(t->endpoint), why.text);
    }
    return status;
}

/* Queries all targets, and prints their responses. Returns an exit code. */
static int ask_all(struct roster *r, struct query *q, struct errmsg *em)
{
    struct ctl *ctl = r->ctl;
    int status = CLI_OK;
    q->rows = arena_new(&ctl->arena, (r->count + 1) * sizeof *q->rows);
    if (q->rows == NULL) return cli_fail_rc(em, E_NOMEM);
    roster_await(r);
    for (size_t i = 0; i < r->count && status == CLI_OK; i++)
        status = ask(r, &r->targets[i], q, em);
    if (status == CLI_OK && (q->count > 0 || q->login.rc == 0))
        status = q->print(&ctl->printer, q->rows, q->count, em);
    if (q->login.rc == 0) return status;
    *ctl->error = q->login;
    *em = q->login_why;
    return CLI_BAD_CONNECTION;
}

static int ctl_endpoint_status(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    request.uncompressedsize = true;
    struct query q = {.what = "status", .request = &request.base, .print = cli_print_status};
    struct roster r;
    int status = open_roster(&r, ctl, call, em);
    if (status == CLI_OK) status = ask_all(&r, &q, em);
    /* What went wrong was said above, so nothing more is. */
    return roster_close(&r, status == CLI_OK && ctl->cause_rc < 0 ? CLI_ERROR : status, em);
}

static int ctl_endpoint_hashkv(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_hashkv_values *v = call->values;
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct query q = {.what = "hash", .request = &request.base, .print = cli_print_hash};
    request.revision = v->revision;
    struct roster r;
    int status = open_roster(&r, ctl, call, em);
    if (status == CLI_OK) status = ask_all(&r, &q, em);
    if (status == CLI_OK && ctl->cause_rc < 0)
        status = cli_fail(em, CLI_ERROR, "%s", ctl->cause.text);
    return roster_close(&r, status, em);
}

/* --- all at once ----------------------------------------------------------------------------------------- */

/* The check of one endpoint, in a thread of its own. */
struct check {
    struct ctl *ctl;
    const struct roster *roster;
    const struct roster_target *target;
    struct thread thread;
    bool started;
    bool alone; /* it is the command's only endpoint */
    int64_t took_ns;
    struct ctl_rpc rpc;
    struct errmsg why; /* "" when healthy */
};

static void name_alarms(struct check *k, const Etcdserverpb__AlarmResponse *r)
{
    size_t len = (size_t)snprintf(k->why.text, sizeof k->why.text, "Active Alarm(s): ");
    for (size_t i = 0; i < r->n_alarms && len < sizeof k->why.text - 16; i++) {
        const ProtobufCEnumValue *v = protobuf_c_enum_descriptor_get_value(
            &etcdserverpb__alarm_type__descriptor, (int)r->alarms[i]->alarm);
        len += (size_t)snprintf(k->why.text + len, sizeof k->why.text - len, "%.10s ",
                                v == NULL ? "UNKNOWN" : v->name);
    }
}

/* A learner serves no linearizable read. Beside other endpoints, to which clients move, it is
 * healthy if it follows a leader and serves. */
static void check_learner(struct check *k)
{
    const Grpc__Health__V1__HealthCheckRequest request =
        GRPC__HEALTH__V1__HEALTH_CHECK_REQUEST__INIT;
    k->rpc.needs_leader = true;
    const Grpc__Health__V1__HealthCheckResponse *r =
        ctl_call(k->ctl, &k->rpc, &request.base, &k->why);
    if (r != NULL && r->status != GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING)
        errmsg_set(&k->why, "the learner is not serving");
}

/* A read that needs the whole cluster's consent; being refused it for want of permission is a sign of health as well. */
static void check_with(struct check *k)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct ctl_rpc aside = k->rpc;
    request.key = pb_binary(bytes_str("health"));
    uint64_t start = ctl_now_ns();
    (void)roster_call(k->roster, k->target, &k->rpc, &request.base, &k->why);
    k->took_ns = (int64_t)(ctl_now_ns() - start);
    const int rc = k->rpc.rc;
    const bool as_learner = rc == E_NOT_SUPPORTED_FOR_LEARNER && !k->alone;
    if (rc < 0 && rc != E_PERMISSION_DENIED && !as_learner) return;
    k->rpc = aside;
    k->why.text[0] = '\0';
    if (as_learner) {
        check_learner(k);
        return;
    }
    const Etcdserverpb__AlarmResponse *alarms = ctl_alarms(k->ctl, &aside, &k->why);
    if (alarms == NULL) errmsg_set(&k->why, "Unable to fetch the alarm list");
    if (alarms != NULL && alarms->n_alarms > 0) name_alarms(k, alarms);
}

static void check_one(void *arg)
{
    struct check *k = arg;
    struct arena arena;
    arena_init(&arena, &os_heap, ANSWER_BYTES_MAX);
    k->rpc.arena = &arena;
    if (roster_connect(k->roster, k->target, &k->rpc, &k->why) == CLI_OK) check_with(k);
    client_free(k->rpc.client);
    arena_deinit(&arena);
}

/* The last one, and those no thread could be had for, are checked here. */
static void check_all(struct check *checks, size_t count)
{
    for (size_t i = 0; i + 1 < count; i++) {
        checks[i].started =
            thread_start(&checks[i].thread, "health", check_one, &checks[i], NULL) == 0;
    }
    for (size_t i = count; i-- > 0;) {
        if (!checks[i].started) check_one(&checks[i]);
    }
    for (size_t i = 0; i < count; i++) {
        if (checks[i].started) thread_join(&checks[i].thread);
    }
}

static int check_targets(struct roster *r, struct errmsg *em)
{
    struct ctl *ctl = r->ctl;
    size_t count = 0;
    struct check *checks = arena_zero(&ctl->arena, (r->count + 1) * sizeof *checks);
    struct cli_health *rows = arena_new(&ctl->arena, (r->count + 1) * sizeof *rows);
    if (checks == NULL || rows == NULL) return cli_fail_rc(em, E_NOMEM);
    const bool alone = r->count == 1 && r->list == NULL;
    roster_await(r);
    for (size_t i = 0; i < r->count; i++)
        checks[i] =
            (struct check){.ctl = ctl, .roster = r, .target = &r->targets[i], .alone = alone};
    check_all(checks, r->count);
    for (size_t i = 0; i < r->count; i++) {
        const struct check *k = &checks[i];
        const bool healthy = k->why.text[0] == '\0';
        if (roster_skips(r, k->target, k->rpc.rc)) continue;
        rows[count++] = (struct cli_health){k->target->endpoint, healthy, k->took_ns, k->why.text};
        if (!healthy) ctl_note_cause(ctl, &k->rpc, &k->why);
    }
    const int status = cli_print_health(&ctl->printer, rows, count, &ctl->err, em);
    if (status != CLI_OK || ctl->cause.text[0] == '\0') return status;
    return cli_fail(em, CLI_ERROR, "unhealthy cluster");
}

static int ctl_endpoint_health(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct roster r;
    int status = open_roster(&r, arg, call, em);
    if (status == CLI_OK) status = check_targets(&r, em);
    return roster_close(&r, status, em);
}

/* --- command table ---------------------------------------------------------------------------- */

const struct cli_flag ctl_endpoint_rows[1] = {{"cluster", CLI_BOOL, 0,
                                               offsetof(struct ctl_endpoint_values, cluster), NULL,
                                               "visit each member of the cluster once", NULL}};

static const struct cli_flag HASHKV_ROWS[] = {{"rev", CLI_INT, 0,
                                               offsetof(struct ctl_hashkv_values, revision), NULL,
                                               "last revision to hash; 0 means the latest", NULL}};

static const struct cli_command ENDPOINT_SUBS[] = {
    {.name = "hashkv",
     .brief = "Print the hash of each endpoint's key history",
     .details = "Print the hash of each endpoint's key history. Members with the same data have "
                "the same hash at the same revision.\n\n"
                "Examples:\n"
                "  etcd-ctl endpoint hashkv --cluster -w table",
     .rows = HASHKV_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_hashkv_values),
     .run = ctl_endpoint_hashkv},
    {.name = "health",
     .brief = "Check the health of each endpoint",
     .details = "Check that each endpoint can serve a linearizable read and has no alarm.\n\n"
                "A learner cannot serve such a read, so the check fails if a learner is the only "
                "endpoint. If there are several endpoints, a learner passes as long as it follows "
                "a leader.\n\n"
                "With --cluster, a member that was added and has not started is only named. Before "
                "you stop a member, add --strict-exit, with which that is a failure.\n\n"
                "Examples:\n"
                "  etcd-ctl endpoint health --cluster",
     .run = ctl_endpoint_health},
    {.name = "status",
     .brief = "Print the status of each endpoint",
     .details = "Print the status of each endpoint.\n\n"
                "The simple format prints these fields, separated by commas: endpoint, ID, "
                "version, storage version, store size, size in use, percentage not in use, quota, "
                "is leader, is learner, raft term, raft index, applied index, errors, downgrade "
                "target version, downgrade enabled.\n\n"
                "Examples:\n"
                "  etcd-ctl endpoint status --cluster -w table",
     .run = ctl_endpoint_status},
};

const struct cli_command ctl_endpoint_command = {
    .name = "endpoint",
    .brief = "Show the health, status and hashes of endpoints",
    .group = CTL_GROUP_CLUSTER,
    .rows = ctl_endpoint_rows,
    .row_count = 1,
    .values_bytes = sizeof(struct ctl_endpoint_values),
    .subs = ENDPOINT_SUBS,
    .sub_count = sizeof ENDPOINT_SUBS / sizeof *ENDPOINT_SUBS,
};
