/* lock: holds a lock until a signal arrives, or while a command runs. */
#include <inttypes.h>
#include <sys/wait.h>

#include "child.h"
#include "contend.h"
#include "family.h"

struct lock_values {
    int64_t ttl_s;
    int64_t wait_timeout_ns;
    struct bytes on_lost;
};

enum {
    FALLBACK_TTL_S = 60, /* for a --ttl that is not positive, as upstream */
    EXIT_SIGNALED = 255  /* when a signal has ended the command, as upstream */
};

/* From SIGTERM to SIGKILL for a command that has lost the lock. */
#define KILL_DELAY_NS (5 * UINT64_C(1000000000))
/* Between searches for processes that are being ended; only children announce their end. */
#define SEARCH_NS (UINT64_C(100) * 1000000)

static int start_command(struct ctl *ctl, const struct contender *c,
                         const struct cli_words *command, pid_t *pid, struct errmsg *em)
{
    struct alloc alloc = arena_alloc(&ctl->arena);
    struct buf text;
    buf_init(&text, &alloc, SIZE_MAX / 2);
    int rc = buf_printf(&text, "ETCD_LOCK_REV=%" PRId64 "%c", c->revision, '\0');
    size_t key_at = text.len;
    if (rc == 0) rc = buf_printf(&text, "ETCD_LOCK_KEY=%s%c", cli_text(c->claim.key), '\0');
    if (rc < 0) return cli_fail(em, CLI_ERROR, "%s", err_text(rc));
    char *const variables[] = {(char *)text.data, (char *)text.data + key_at, NULL};
    return child_start(ctl, command, variables, &ctl->arena, pid, em);
}

/* Waits for an event, and passes a signal on to the command. Returns whether it was a signal. */
static bool relay(struct session *s, const struct family *f, bool kills, uint64_t deadline_ns)
{
    enum session_event event = session_wait(s, deadline_ns);
    if (event == SESSION_LOST && !kills) {
        cli_put(&s->ctl->err, "Warning: session expired; the command continues without the "
                              "lock (--on-lost=ignore)\n");
        (void)cli_out_flush(&s->ctl->err);
    }
    if (event != SESSION_SIGNAL) return false;
    /* The terminal sends its signals to the whole process group, the command included. */
    bool from_terminal = s->signal.si_code == SI_KERNEL && s->signal.si_signo != SIGHUP;
    if (!from_terminal && f->command != 0) (void)kill(f->command, s->signal.si_signo);
    return true;
}

/* Ends the command and all that it has started, and waits for that. */
static void terminate(struct session *s, struct family *f, bool kills)
{
    const uint64_t kill_ns = session_now_ns() + KILL_DELAY_NS;
    (void)family_signal(f, SIGTERM);
    for (;;) {
        bool runs = family_reap(f);
        if (!family_signal(f, session_now_ns() < kill_ns ? 0 : SIGKILL) && !runs) return;
        (void)relay(s, f, kills, session_now_ns() + SEARCH_NS);
    }
}

/* Waits for the command's end. A shell that dies of a signal leaves its current program running,
 * which must not continue once the next holder has the lock. */
static void supervise(struct session *s, struct family *f, bool kills)
{
    bool signaled = false;
    while (family_reap(f) && !(s->lost && kills)) {
        if (relay(s, f, kills, SESSION_NEVER)) signaled = true;
    }
    if ((s->lost && kills) || (signaled && WIFSIGNALED(f->status))) terminate(s, f, kills);
}

static int run_locked(struct session *s, struct contender *c, const struct cli_words *command,
                      bool kills, struct errmsg *em)
{
    struct family family;
    family_init(&family);
    int status = start_command(s->ctl, c, command, &family.command, em);
    if (status != CLI_OK) return contend_release(s, status, em);
    contend_guard(s, c);
    supervise(s, &family, kills);
    const int end = family.status;
    if (end != 0) {
        child_describe_end(end, em);
        status = WIFSIGNALED(end) ? EXIT_SIGNALED : WEXITSTATUS(end);
    }
    status = contend_release(s, status, em);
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
    const struct cli_words command = {call->args.items + 1, call->args.count - 1};
    struct contender c = {.name = call->args.items[0],
                          .ttl_s = v->ttl_s > 0 ? v->ttl_s : FALLBACK_TTL_S,
                          .wait_timeout_ns = v->wait_timeout_ns,
                          .shows_key = command.count == 0};
    struct session s;
    int status = session_open(&s, arg, call, em);
    if (status == CLI_OK) status = contend_acquire(&s, &c, em);
    if (status == CLI_OK && command.count > 0) return run_locked(&s, &c, &command, kills, em);
    if (status == CLI_OK) status = contend_hold(&s, &c, em);
    return contend_release(&s, status, em);
}

static const struct cli_flag ROWS[] = {
    {"on-lost", CLI_STRING, 0, offsetof(struct lock_values, on_lost), "kill",
     "if the lease is lost: kill the command, or ignore it", "kill ignore"},
    {"ttl", CLI_INT, 0, offsetof(struct lock_values, ttl_s), "10",
     "seconds for which the lock outlives a holder that has crashed", NULL},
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
        "higher for each later holder. If the lease is lost, the command and the processes that "
        "it has started get SIGTERM, and SIGKILL 5 seconds later.\n\n"
        "Examples:\n"
        "  etcd-ctl lock backup -- ./backup.sh --full\n"
        "  etcd-ctl lock --wait-timeout 30s deploy -- make deploy",
    .group = CTL_GROUP_CONCURRENCY,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct lock_values),
    .run = ctl_lock,
};
