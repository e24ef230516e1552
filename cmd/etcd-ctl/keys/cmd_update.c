/* update: passes a value through a command, and stores the result if the key has not changed. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../child.h"
#include "../input.h"
#include "call.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/seed.h"
#include "os/signal.h"
#include "os/thread.h"

enum { PAUSE_MS = 8, PAUSE_MS_MAX = 1000, TRIES_MAX = 10 * 1000 };

struct update_values {
    int64_t tries;
    bool must_exist, allow_empty, trim;
};

struct update {
    struct ctl *ctl;
    const struct update_values *v;
    struct bytes key;
    struct cli_words command;
    struct buf output;
    bool conflict; /* in the last try; the exit code cannot tell, since it may be the command's */
};

/* Reads the command's output from `fd`, which it closes, and waits for the command. */
static int collect(struct update *u, pid_t pid, int fd, struct errmsg *em)
{
    struct errmsg why = {""};
    buf_reset(&u->output);
    int rc = file_read_fd(fd, &u->output, &why);
    if (rc < 0) (void)kill(pid, SIGKILL);
    (void)close(fd);
    const int end = child_wait(pid);
    if (rc == 0 && end == 0) return CLI_OK;
    if (rc == E_TOOBIG)
        errmsg_set(&why, "its output is longer than %d MiB", INPUT_REQUEST_BYTES_MAX / INPUT_MIB);
    if (rc == 0) child_describe_end(end, &why);
    errmsg_set(em, "the command failed (%.512s); nothing was written", why.text);
    if (rc < 0) return CLI_ERROR;
    return WIFSIGNALED(end) ? SIGNALS_EXIT_BASE + WTERMSIG(end) : WEXITSTATUS(end);
}

/* The input is a file, so that the command may write before it has read, or not read at all. */
static int filter(struct update *u, struct bytes value, struct errmsg *em)
{
    int ends[2];
    pid_t pid = 0;
    const int in = child_open_data(value);
    const int rc = in < 0 ? in : pipe2(ends, O_CLOEXEC) < 0 ? err_from_errno(errno) : 0;
    int status = CLI_OK;
    if (in < 0 || rc != 0) {
        status = cli_fail(em, CLI_ERROR, "cannot run the command: %s", err_text(rc));
    } else {
        const struct child_streams streams = {.in = in, .out = ends[1], .err = -1};
        status = child_start(&u->command, (char *const[]){NULL}, &streams, &pid, em);
        (void)close(ends[1]);
        if (status != CLI_OK) (void)close(ends[0]);
        if (status == CLI_OK) status = collect(u, pid, ends[0], em);
    }
    if (in >= 0) (void)close(in);
    return status;
}

static int store(struct update *u, const struct pb_kv *old, struct errmsg *em)
{
    struct bytes value = buf_bytes(&u->output);
    const bool was_empty = old->mod_revision > 0 && old->value.len == 0;
    while (u->v->trim && value.len > 0 && value.data[value.len - 1] == '\n')
        value.len--;
    if (value.len == 0 && !was_empty && !u->v->allow_empty)
        return cli_fail(em, CLI_ERROR,
                        "the command printed nothing; to store an empty value, add --allow-empty");
    const int status = key_replace(u->ctl, old, value, em);
    u->conflict = status == CLI_CONDITION_FALSE;
    return status;
}

static int try_once(struct update *u, struct errmsg *em)
{
    struct pb_kv old;
    u->conflict = false;
    if (key_read(u->ctl, u->key, 0, &old, em) < 0) return CLI_ERROR;
    if (old.mod_revision == 0 && u->v->must_exist)
        return cli_fail(em, CLI_NOT_FOUND, "key not found");
    const int status = filter(u, old.value, em);
    return status == CLI_OK ? store(u, &old, em) : status;
}

static int update(struct update *u, struct errmsg *em)
{
    struct backoff pause;
    backoff_init(&pause, PAUSE_MS, PAUSE_MS_MAX, os_seed());
    for (int64_t i = 0; i < u->v->tries; i++) {
        if (i > 0) thread_pause(backoff_next_ms(&pause) * 1000000);
        int status = try_once(u, em);
        if (!u->conflict) return status;
    }
    errmsg_set(em, "it changed during each of %" PRId64 " tries (--max-tries); nothing was written",
               u->v->tries);
    key_blame(em, u->key);
    return CLI_CONDITION_FALSE;
}

static int ctl_update(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct update u = {.ctl = arg, .v = call->values};
    if (call->args.count < 2 || !call->flags.dashed || call->flags.before_dash != 1)
        return cli_fail(em, CLI_BAD_ARGS, "update takes a key, -- and a command");
    if (u.v->tries < 1 || u.v->tries > TRIES_MAX)
        return cli_fail(em, CLI_BAD_ARGS, "`--max-tries` must be from 1 to %d", TRIES_MAX);
    u.key = call->args.items[0];
    u.command = (struct cli_words){call->args.items + 1, call->args.count - 1};
    buf_init(&u.output, &os_heap, INPUT_REQUEST_BYTES_MAX);
    int status = ctl_connect(u.ctl, call, em);
    if (status == CLI_OK) status = update(&u, em);
    buf_deinit(&u.output);
    return status;
}

#define AT(field) offsetof(struct update_values, field)

static const struct cli_flag ROWS[] = {
    {"allow-empty", CLI_BOOL, 0, AT(allow_empty), NULL, "store the output even if it is empty",
     NULL},
    {"max-tries", CLI_INT, 0, AT(tries), "1000", "exit with 9 after this many conflicts", NULL},
    {"must-exist", CLI_BOOL, 0, AT(must_exist), NULL, "exit with 6 if the key is absent", NULL},
    {"trim", CLI_BOOL, 0, AT(trim), NULL, "remove the newlines at the end of the output", NULL}};

const struct cli_command ctl_update_command = {
    .name = "update",
    .usage = "[options] <key> -- <command> [arguments]",
    .brief = "Change a value with a command, without losing other writes",
    .details = "Pass a key's value to a command, and store the command's output.\n\n"
               "If the key has changed meanwhile, the command runs again with the new value. The "
               "key keeps its lease. An absent key gives empty input, and is created. If the "
               "command fails, nothing is written, and update exits with its exit code. A write "
               "whose outcome is unknown is reported, and never repeated.\n\n"
               "Examples:\n"
               "  etcd-ctl update /app/config -- jq '.replicas = 3'\n"
               "  etcd-ctl update /counter --trim -- jq -s 'add + 1'",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct update_values),
    .exact = true,
    .complete = key_complete,
    .run = ctl_update,
};
