/* wait: waits until a key exists, has a value, or is absent. */
#include "../following.h"
#include "../keys/call.h"
#include "base/text.h"
#include "pb/pack.h"
#include "session.h"

enum { LOGIN_PAUSE_NS = 100 * 1000 * 1000 };

struct wait_values {
    struct bytes value;
    bool absent;
    int64_t timeout_ns;
};

struct key_goal {
    struct bytes key;
    bool absent;
    const struct bytes *value; /* NULL: any */
    bool was_read;             /* the cluster has responded */
};

static int check_goal(void *arg, enum follow_event event, Etcdserverpb__ResponseHeader *header,
                      Mvccpb__KeyValue *kv, struct errmsg *em)
{
    struct key_goal *goal = arg;
    goal->was_read = true;
    if (kv == NULL || event == FOLLOW_DELETED) return goal->absent ? FOLLOW_DONE : CLI_OK;
    const struct bytes value = bytes_of(kv->value.data, kv->value.len);
    const bool reached = !goal->absent && (goal->value == NULL || bytes_eq(*goal->value, value));
    return reached ? FOLLOW_DONE : CLI_OK;
}

static int await_goal(struct session *s, void *arg, struct errmsg *em)
{
    struct key_goal *goal = arg;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(goal->key);
    request.keys_only = goal->value == NULL;
    return ctl_follow_keys(s->ctl, &request, &s->ctl->err, check_goal, goal, em);
}

/* A login needs the cluster, which may be what the caller waits for. Returns an exit code, which
 * is CLI_CONDITION_FALSE at the deadline. */
static int dial_until(struct ctl *ctl, uint64_t deadline_ns, struct errmsg *em)
{
    int64_t *timeout_ns = &ctl->globals.dial_timeout_ns;
    for (uint64_t now_ns = ctl_now_ns(); now_ns < deadline_ns; now_ns = ctl_now_ns()) {
        const uint64_t left_ns = deadline_ns - now_ns;
        if (deadline_ns != SESSION_NEVER && (*timeout_ns <= 0 || (uint64_t)*timeout_ns > left_ns))
            *timeout_ns = (int64_t)left_ns;
        int status = ctl_dial(ctl, &ctl->globals.endpoints, &ctl->client, em, NULL);
        const enum grpc_code code = ctl->error->code;
        if (code != GRPC_UNAVAILABLE && code != GRPC_DEADLINE_EXCEEDED) return status;
        ctl_forget_error(ctl, em);
        ctl->quiet_connects = true; /* the reason has been logged once */
        thread_pause(LOGIN_PAUSE_NS);
    }
    return CLI_CONDITION_FALSE;
}

static int wait_for(struct ctl *ctl, struct cli_call *call, struct key_goal *goal,
                    struct errmsg *em)
{
    const struct wait_values *v = call->values;
    uint64_t deadline_ns = SESSION_NEVER;
    if (v->timeout_ns > 0) deadline_ns = ctl_now_ns() + (uint64_t)v->timeout_ns;
    struct session s;
    int status = dial_until(ctl, deadline_ns, em);
    if (status == CLI_OK) status = session_open(&s, ctl, call, em);
    if (status != CLI_OK) return status;
    enum session_event event = session_run(&s, await_goal, goal, deadline_ns, em);
    if (event == SESSION_DONE) return s.job_status;
    ctl_forget_error(ctl, em);
    if (event == SESSION_SIGNAL) return session_end_by(s.signal.si_signo);
    return s.job_status == CLI_OK ? CLI_OK : CLI_CONDITION_FALSE;
}

static int time_out(const struct key_goal *goal, int64_t timeout_ns, struct errmsg *em)
{
    char timeout[TEXT_DURATION_BYTES_MAX];
    (void)text_duration(timeout_ns, timeout);
    errmsg_set(em, "%s within %s (--wait-timeout)",
               !goal->was_read       ? "the cluster did not respond"
               : goal->absent        ? "not deleted"
               : goal->value != NULL ? "not set to that value"
                                     : "not created",
               timeout);
    key_blame(em, goal->key);
    return CLI_CONDITION_FALSE;
}

static int ctl_wait(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct wait_values *v = call->values;
    if (call->args.count != 1) return cli_fail(em, CLI_BAD_ARGS, "wait takes one key");
    struct key_goal goal = {.key = call->args.items[0],
                            .absent = v->absent,
                            .value = ctl_flag_given(call, "value") ? &v->value : NULL};
    if (goal.absent && goal.value != NULL)
        return cli_fail(em, CLI_BAD_ARGS, "`--absent` and `--value` cannot be combined");
    if (v->timeout_ns < 0)
        return cli_fail(em, CLI_BAD_ARGS, "`--wait-timeout` must not be negative");
    int status = ctl_settings(ctl, call, em);
    if (status == CLI_OK) status = wait_for(ctl, call, &goal, em);
    return status == CLI_CONDITION_FALSE ? time_out(&goal, v->timeout_ns, em) : status;
}

#define AT(field) offsetof(struct wait_values, field)

static const struct cli_flag ROWS[] = {
    {"absent", CLI_BOOL, 0, AT(absent), NULL, "wait until the key does not exist", NULL},
    {"value", CLI_STRING, 0, AT(value), NULL, "wait until the key has exactly this value", NULL},
    {"wait-timeout", CLI_DURATION, 0, AT(timeout_ns), NULL,
     "give up after this time, with exit code 9; 0 means never", NULL}};

const struct cli_command ctl_wait_command = {
    .name = "wait",
    .usage = "[options] <key>",
    .brief = "Wait until a key exists, has a value or is absent",
    .details = "Wait until a key exists, has a value or is absent. Prints nothing.\n\n"
               "The wait also ends if the key was in that state only briefly. The wait continues "
               "while the cluster is unreachable.\n\n"
               "Examples:\n"
               "  etcd-ctl wait /db/state --value ready --wait-timeout 5m\n"
               "  etcd-ctl wait /maintenance --absent",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct wait_values),
    .exact = true,
    .complete = key_complete,
    .run = ctl_wait,
};
