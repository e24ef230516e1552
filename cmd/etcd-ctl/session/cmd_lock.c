/* lock: holds a lock until a signal arrives, or while a command runs. */
#include <inttypes.h>
#include <sys/wait.h>

#include "../child.h"
#include "contend.h"
#include "pb/pack.h"
#include "supervise.h"

struct lock_values {
    int64_t ttl_s;
    int64_t wait_timeout_ns;
    struct bytes on_lost;
    bool shares_input, only_tries;
};

enum {
    FALLBACK_TTL_S = 60, /* for a --ttl that is not positive, as upstream */
    EXIT_SIGNALED = 255  /* when a signal has ended the command, as upstream */
};

static int start_command(struct supervisor *v, struct session *s, const struct contender *c,
                         const struct cli_call *call, struct errmsg *em)
{
    const struct lock_values *values = call->values;
    const struct cli_words command = {call->args.items + 1, call->args.count - 1};
    const struct bytes revision = ctl_format(s->ctl, "ETCD_LOCK_REV=%" PRId64, c->revision);
    const struct bytes key = ctl_format(s->ctl, "ETCD_LOCK_KEY=%s", cli_text(c->claim.key));
    if (revision.len == 0 || key.len == 0) return cli_fail_rc(em, E_NOMEM);
    char *const variables[] = {(char *)pb_binary(key).data, (char *)pb_binary(revision).data, NULL};
    return supervise_start(v, s, &command, variables, values->shares_input, em);
}

/* Waits for the command's end. What a signal has left of it must not continue once the next holder
 * has the lock. */
static void await_command(struct supervisor *v, struct contender *c, bool kills)
{
    struct session *s = v->session;
    while (supervise_runs(v) && !v->is_unguarded && !(s->lost && kills)) {
        if (supervise_wait(v, SESSION_NEVER) != SESSION_LOST || kills) continue;
        cli_warn(&s->ctl->err, "session expired; the command continues without the "
                               "lock (--on-lost=ignore)");
    }
    if (kills && !v->signaled && !v->is_unguarded)
        contend_confirm(s, c); /* a signal's grace period may be short */
    supervise_finish(v, s->lost && kills);
}

static int run_locked(struct session *s, struct contender *c, const struct cli_call *call,
                      bool kills, struct errmsg *em)
{
    struct supervisor v = {.session = s, .is_bound = kills};
    int status = start_command(&v, s, c, call, em);
    if (status != CLI_OK) return contend_release(s, c, status, em);
    contend_guard(s, c);
    await_command(&v, c, kills);
    const int end = v.descendants.status;
    if (end != 0) {
        child_describe_end(end, em);
        status = WIFSIGNALED(end) ? EXIT_SIGNALED : WEXITSTATUS(end);
    }
    if (v.is_unguarded)
        status = cli_fail(em, CLI_ERROR, "lock-warden was killed, so the command was ended");
    status = contend_release(s, c, status, em);
    return s->lost && kills ? cli_fail(em, CLI_ERROR, "session expired") : status;
}

static int ctl_lock(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct lock_values *v = call->values;
    bool kills = bytes_eq(v->on_lost, bytes_str("kill"));
    if (call->args.count == 0) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "lock takes a lock name argument and an optional command to execute");
    }
    if (!kills && !bytes_eq(v->on_lost, bytes_str("ignore"))) {
        return cli_fail(em, CLI_BAD_FEATURE, "unknown --on-lost \"%s\"; use kill or ignore",
                        cli_text(v->on_lost));
    }
    const bool has_command = call->args.count > 1;
    struct contender c = {.name = call->args.items[0],
                          .ttl_s = v->ttl_s > 0 ? v->ttl_s : FALLBACK_TTL_S,
                          .wait_timeout_ns = v->wait_timeout_ns,
                          .only_tries = v->only_tries,
                          .shows_key = !has_command};
    struct session s;
    int status = session_open(&s, arg, call, em);
    if (status == CLI_OK) status = contend_acquire(&s, &c, em);
    if (status == CLI_OK && has_command) return run_locked(&s, &c, call, kills, em);
    if (status == CLI_OK) status = contend_hold(&s, &c, em);
    return contend_release(&s, &c, status, em);
}

static const struct cli_flag ROWS[] = {
    {"on-lost", CLI_STRING, 0, offsetof(struct lock_values, on_lost), "kill",
     "what to do if the lock is lost: kill (end the command) or ignore (let it run)",
     "kill ignore"},
    {"stdin", CLI_BOOL, 0, offsetof(struct lock_values, shares_input), NULL,
     "give the command standard input instead of /dev/null", NULL},
    {"try", CLI_BOOL, 0, offsetof(struct lock_values, only_tries), NULL,
     "exit with 9 instead of waiting if the lock is held", NULL},
    {"ttl", CLI_INT, 0, offsetof(struct lock_values, ttl_s), "10",
     "how long the lock stays held after its holder has crashed, in seconds or as a duration such "
     "as 1m",
     NULL},
    {"wait-timeout", CLI_DURATION, 0, offsetof(struct lock_values, wait_timeout_ns), NULL,
     "give up waiting after this time, with exit code 9", NULL}};

const struct cli_command ctl_lock_command = {
    .name = "lock",
    .usage = "<lockname> [options] [--] [command arg1 arg2 ...]",
    .brief = "Acquire a named lock",
    .details =
        "Acquire a named lock. Without a command, print the lock's key and hold the lock until "
        "SIGINT or SIGTERM.\n\n"
        "With a command, run it while holding the lock, pass signals on to it, and exit with its "
        "exit code. Its environment has ETCD_LOCK_KEY, and ETCD_LOCK_REV, a fencing token that is "
        "higher for each later holder. If the lease is lost, the key is deleted or etcd-ctl is "
        "killed, the command and the processes that it has started get SIGTERM, and SIGKILL 5 "
        "seconds later.\n\n"
        "Examples:\n"
        "  etcd-ctl lock backup -- ./backup.sh --full\n"
        "  etcd-ctl lock --wait-timeout 30s deploy -- make deploy",
    .group = CTL_GROUP_CONCURRENCY,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct lock_values),
    .run = ctl_lock,
};
