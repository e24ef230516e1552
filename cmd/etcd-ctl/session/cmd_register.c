/* register: keeps a key in place while a command runs.
 *
 * The key has the session's lease, and is removed by revoking that lease. A successor that has
 * put the same key under a lease of its own therefore keeps it. */
#include <sys/wait.h>

#include "../following.h"
#include "../keys/call.h"
#include "os/seed.h"
#include "os/signal.h"
#include "pb/pack.h"
#include "supervise.h"

enum { PAUSE_MS = 50, PAUSE_MS_MAX = 2000 /* before each attempt to get a new lease */ };

struct register_values {
    int64_t ttl_s;
};

/* Belongs to the session's job while one runs. */
struct registration {
    struct bytes key, value;
    int64_t ttl_s;
    bool announced; /* the key has been put with the present lease */
    bool unleased;  /* another client has put it without a lease */
    struct cli_out *warnings;
    struct errmsg error;
};

static int put_key(struct session *s, struct registration *r, struct errmsg *em)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = pb_binary(r->key);
    request.value = pb_binary(r->value);
    request.lease = s->lease;
    r->unleased = false;
    return ctl_call(s->ctl, CTL_PERSISTENT, &request.base, em) == NULL ? CLI_ERROR : CLI_OK;
}

/* A job: puts the key with a new lease. */
static int announce(struct session *s, void *arg, struct errmsg *em)
{
    struct registration *r = arg;
    int status = session_grant(s, r->ttl_s, em);
    if (status == CLI_OK) status = put_key(s, r, em);
    r->announced = status == CLI_OK;
    return status;
}

static int check_key(void *arg, enum follow_event event, Etcdserverpb__ResponseHeader *header,
                     Mvccpb__KeyValue *kv, struct errmsg *em)
{
    struct registration *r = arg;
    if (kv == NULL || event == FOLLOW_DELETED) return FOLLOW_DONE;
    if (kv->lease == 0 && !r->unleased)
        cli_warn(r->warnings, "another client has put the key without a lease, so it will "
                              "outlive the command; delete the key to have it registered again");
    r->unleased = kv->lease == 0;
    return CLI_OK;
}

/* A job: puts the key again whenever it is gone, and fails when that fails. If the key cannot be
 * watched, as without read permission, it ends with CLI_OK; renewals still notice a lost lease. */
static int maintain(struct session *s, void *arg, struct errmsg *em)
{
    struct registration *r = arg;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(r->key); /* with its value: upstream omits the lease with keys_only */
    int status = r->announced ? CLI_OK : announce(s, r, em);
    while (status == CLI_OK && ctl_follow_keys(s->ctl, &request, NULL, check_key, r, em) == CLI_OK)
        status = put_key(s, r, em);
    return status;
}

/* Prints a warning, unless it is the same as the last one. */
static void warn_of_loss(struct ctl *ctl, const char *cause, struct errmsg *last)
{
    if (strcmp(cause, last->text) == 0) return;
    errmsg_set(last, "%s", cause);
    cli_warn(&ctl->err, "the key is not registered (%s); trying again", cause);
}

static void keep_registered(struct supervisor *v, struct registration *r)
{
    struct session *s = v->session;
    struct errmsg warned = {""};
    struct backoff pause;
    uint64_t start_ns = 0; /* of the next job */
    backoff_init(&pause, PAUSE_MS, PAUSE_MS_MAX, os_seed());
    while (descendants_reap(&v->descendants)) {
        enum session_event event = supervise_wait(v, start_ns);
        bool failed = event == SESSION_LOST || (event == SESSION_DONE && s->job_status != CLI_OK);
        if (event == SESSION_TIMEOUT) {
            start_ns = SESSION_NEVER;
            failed = !session_start(s, maintain, r, &r->error);
        }
        if (!failed) continue;
        session_abandon(s);
        if (r->announced) {
            backoff_reset(&pause);
            warned.text[0] = '\0';
        }
        r->announced = false;
        warn_of_loss(s->ctl, event == SESSION_LOST ? "the lease was lost" : r->error.text, &warned);
        start_ns = ctl_now_ns() + backoff_next_ms(&pause) * 1000000;
    }
}

/* A failure here does not change the exit code, which is the command's. */
static void withdraw(struct session *s)
{
    struct errmsg why = {""};
    if (session_close(s, &why) == CLI_OK) return;
    cli_warn(&s->ctl->err, "the key stays until its lease expires: %s", why.text);
}

static int run_registered(struct session *s, struct registration *r,
                          const struct cli_words *command, struct errmsg *em)
{
    const sigset_t usual = s->signals;
    struct supervisor v = {.session = s};
    /* Supervisors send these too. Apache's httpd, for one, is stopped with SIGWINCH. */
    session_take_signals(s, SIGNALS(SIGWINCH, SIGALRM, SIGPWR));
    int status = supervise_start(&v, s, command, (char *const[]){NULL}, true, em);
    if (status == CLI_OK) keep_registered(&v, r);
    s->signals = usual; /* a resized terminal must not cancel the withdrawal */
    withdraw(s);
    if (status != CLI_OK) return status;
    supervise_finish(&v, false);
    const int end = v.descendants.status;
    return WIFSIGNALED(end) ? session_end_by(WTERMSIG(end)) : WEXITSTATUS(end);
}

static int ctl_register(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct register_values *v = call->values;
    struct bytes *words = call->args.items;
    if (call->args.count < 3 || !call->flags.dashed || call->flags.before_dash != 2)
        return cli_fail(em, CLI_BAD_ARGS, "register takes a key, a value, -- and a command");
    if (v->ttl_s <= 0) return cli_fail(em, CLI_BAD_ARGS, "`--ttl` must be at least 1");
    const struct cli_words command = {words + 2, call->args.count - 2};
    struct registration r = {.key = words[0], .value = words[1], .ttl_s = v->ttl_s};
    struct session s;
    signals_ignore_pipe(); /* a warning that nobody reads must not end the registration */
    int status = session_open(&s, arg, call, em);
    if (status != CLI_OK) return status;
    r.warnings = &s.ctl->err;
    enum session_event event = SESSION_LOST;
    while ((event = session_run(&s, announce, &r, SESSION_NEVER, em)) == SESSION_LOST)
        session_abandon(&s);
    status = event == SESSION_DONE ? s.job_status : CLI_OK;
    if (status == CLI_OK) ctl_forget_error(s.ctl, em);
    if (event == SESSION_DONE && status == CLI_OK) return run_registered(&s, &r, &command, em);
    const int number = s.signal.si_signo;
    withdraw(&s);
    return event == SESSION_SIGNAL ? session_end_by(number) : status;
}

static const struct cli_flag ROWS[] = {
    {"ttl", CLI_INT, 0, offsetof(struct register_values, ttl_s), "10",
     "how long the key stays after a crash of this machine, in seconds or as a duration such as 1m",
     NULL}};

const struct cli_command ctl_register_command = {
    .name = "register",
    .usage = "[options] <key> <value> -- <command> [arguments]",
    .brief = "Keep a key while a command runs",
    .details =
        "Put a key, run a command, and remove the key when the command ends.\n\n"
        "Use this to announce a service. The key has a lease, so it disappears if this machine "
        "fails. If the key is deleted or the lease is lost, the key is put again.\n\n"
        "The command keeps running while the cluster is unreachable. It gets standard input and "
        "signals, and `register` exits with the command's exit code.\n\n"
        "Examples:\n"
        "  etcd-ctl register /web/a 10.0.0.1:80 --ttl 10 -- ./server --port 80",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct register_values),
    .exact = true,
    .complete = key_complete,
    .run = ctl_register,
};
