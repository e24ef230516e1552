/* The programs that a backup runs: etcd-utl, which has the code that reads and compresses
 * snapshots, and the user's commands.
 *
 * Away from a terminal each gets a process group, so that a timeout or a signal ends all that a
 * shell has started. On a terminal it stays in ours, where it can ask for a passphrase. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../child.h"
#include "backup.h"
#include "base/err.h"
#include "base/text.h"
#include "os/signal.h"
#include "wal/wal_fs.h"

enum { PIECE_BYTES = 64 * 1024, POLL_MS_MAX = 50, VARIABLE_BYTES = WAL_PATH_BYTES_MAX + 128 };

#define SHELL "/bin/sh"

/* Between SIGTERM and SIGKILL. */
#define GRACE_NS UINT64_C(2000000000)

/* Copies a file into a pipe. We keep the pipe's other end too, to see what was left unread. */
struct feed {
    int file, pipe[2];
    off_t offset;
    int rc;
};

struct program {
    struct cli_words words;
    char *const *variables;
    struct child_streams streams;
    struct feed *feed;   /* may be NULL */
    uint64_t timeout_ns; /* 0: none */
};

/* Returns the argument of kill() for the program. */
static pid_t target(const struct program *p, pid_t pid)
{
    return p->streams.own_group ? -pid : pid;
}

/* Starts the program, so that a signal which ends this process ends it too. */
static int start(const struct program *p, pid_t *pid, struct errmsg *em)
{
    const sigset_t before = signals_mask(SIG_BLOCK, SIGNALS(SIGNALS_STOP));
    int status = child_start(&p->words, p->variables, &p->streams, pid, em);
    if (status == CLI_OK) signals_guard_child(target(p, *pid));
    (void)signals_mask(SIG_SETMASK, before);
    return status;
}

/* --- waiting ---------------------------------------------------------------------------------- */

/* Writes what the pipe takes, and closes it at the end of the file. */
static void feed_more(struct feed *f)
{
    uint8_t piece[PIECE_BYTES];
    while (f->pipe[1] >= 0) {
        ssize_t len = pread(f->file, piece, sizeof piece, f->offset);
        if (len > 0) len = write(f->pipe[1], piece, (size_t)len);
        if (len < 0 && (errno == EAGAIN || errno == EINTR)) return;
        if (len < 0) f->rc = err_from_errno(errno);
        if (len > 0) f->offset += len;
        if (len > 0) continue;
        (void)close(f->pipe[1]);
        f->pipe[1] = -1;
    }
}

/* Returns false if the program still runs after `timeout_ns`. It stays a zombie, so that its ID is
 * not given to another process. */
static bool await_end(pid_t pid, struct feed *feed, uint64_t timeout_ns)
{
    const uint64_t start_ns = ctl_now_ns();
    for (int pause_ms = 1;; pause_ms += pause_ms < POLL_MS_MAX) {
        siginfo_t info = {0};
        if (waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) < 0 || info.si_pid != 0)
            return true;
        if (timeout_ns > 0 && ctl_now_ns() - start_ns >= timeout_ns) return false;
        if (feed != NULL) feed_more(feed);
        struct pollfd room = {.fd = feed != NULL ? feed->pipe[1] : -1, .events = POLLOUT};
        (void)poll(&room, 1, pause_ms);
    }
}

static int execute(struct backup_run *b, struct program *p, struct errmsg *em)
{
    pid_t pid = 0;
    int end = -1;
    p->streams.own_group = tcgetpgrp(STDERR_FILENO) != getpgrp();
    (void)cli_out_flush(&b->ctl->out);
    int status = start(p, &pid, em);
    bool in_time = status != CLI_OK || await_end(pid, p->feed, p->timeout_ns);
    if (!in_time) {
        (void)kill(target(p, pid), SIGTERM);
        (void)await_end(pid, NULL, GRACE_NS);
        (void)kill(target(p, pid), SIGKILL);
    }
    signals_guard_child(0);
    if (status != CLI_OK) return status;
    /* A process that waits for a dead file server survives SIGKILL. */
    (void)waitpid(pid, &end, WNOHANG);
    if (!in_time) return cli_fail(em, CLI_ERROR, "it did not end within --exec-timeout");
    if (end != 0) child_describe_end(end, em);
    return end == 0 ? CLI_OK : CLI_ERROR;
}

/* --- etcd-utl --------------------------------------------------------------------------------- */

static struct bytes read_start(int fd, char out[ERRMSG_BYTES_MAX])
{
    ssize_t len = pread(fd, out, ERRMSG_BYTES_MAX, 0);
    return text_trim(bytes_of(out, len < 0 ? 0 : (size_t)len));
}

static int fail_errno(struct errmsg *em, const char *what)
{
    return cli_fail(em, CLI_ERROR, "%s: %s", what, err_text(err_from_errno(errno)));
}

int backup_exec_utl(struct backup_run *b, const char *command, int in, int out, struct errmsg *em)
{
    static const char LABEL[] = "Error: ";
    char path[CTL_UTL_PATH_BYTES];
    char temp[VARIABLE_BYTES];
    char text[ERRMSG_BYTES_MAX];
    struct bytes words[] = {bytes_str(ctl_utl_path(path)), bytes_str(command)};
    (void)snprintf(temp, sizeof temp, "TMPDIR=%s", b->temp_dir);
    struct program p = {.words = {words, 2},
                        .variables = (char *[]){temp, NULL},
                        .streams = {in, out, memfd_create("errors", MFD_CLOEXEC), false}};
    if (p.streams.err < 0) return fail_errno(em, "memfd_create");
    int status = execute(b, &p, em);
    struct bytes said = read_start(p.streams.err, text);
    (void)close(p.streams.err);
    if (status == CLI_OK && said.len > 0) /* its warnings */
        cli_printf_visible(&b->ctl->err, "%.*s\n", (int)said.len, said.data);
    if (status == CLI_OK) return status;
    size_t skip =
        said.len > strlen(LABEL) && memcmp(text, LABEL, strlen(LABEL)) == 0 ? strlen(LABEL) : 0;
    if (said.len == 0) errmsg_prefix(em, "etcd-utl, beside this program or in PATH, has failed");
    if (said.len > 0) errmsg_set(em, "%.*s", (int)(said.len - skip), said.data + skip);
    if (strcmp(basename(cli_text(words[0])), "etcdutl") == 0)
        errmsg_prefix(em, "%s, which must be of this release and not upstream's", path);
    return status;
}

int backup_exec_inspect(struct backup_run *b, int fd, struct errmsg *em)
{
    char text[ERRMSG_BYTES_MAX];
    int out = memfd_create("content", MFD_CLOEXEC);
    if (out < 0) return fail_errno(em, "memfd_create");
    int status = backup_exec_utl(b, "__inspect", fd, out, em);
    if (status == CLI_OK &&
        backup_content_parse(read_start(out, text), &b->manifest.content, em) < 0)
        status = cli_fail(em, CLI_ERROR, "etcd-utl is of another release than this program");
    (void)close(out);
    return status;
}

/* --- the user's commands ---------------------------------------------------------------------- */

/* Runs the script $0 so that a pipeline fails if any of its programs does. Debian 12's sh cannot.
 * bash reads no startup file with --posix. */
static const char WITH_PIPEFAIL[] =
    "for shell in " SHELL " '/bin/bash --posix'; do"
    "  $shell -o pipefail -c : 2>/dev/null && exec $shell -o pipefail -c \"$0\" sh \"$@\";"
    "done;"
    "echo 'a command with | needs a shell that has pipefail; install bash' >&2; exit 1";

/* The names are the shell's $1 and $2, and never part of its script. */
static int exec_shell(struct backup_run *b, struct bytes script, struct program p,
                      struct errmsg *em)
{
    char file[VARIABLE_BYTES];
    char manifest[VARIABLE_BYTES];
    if (access(SHELL, X_OK) < 0)
        return cli_fail(em, CLI_ERROR,
                        "there is no " SHELL " to run it; use an image with a shell");
    (void)snprintf(file, sizeof file, "ETCD_BACKUP_FILE=%s/%s", b->dir.path, b->manifest.file);
    (void)snprintf(manifest, sizeof manifest, "ETCD_BACKUP_MANIFEST=%s/%s", b->dir.path,
                   backup_manifest_name(&b->manifest).text);
    const bool may_pipe = memchr(script.data, '|', script.len) != NULL;
    struct bytes words[] = {bytes_str(SHELL),
                            bytes_str("-c"),
                            may_pipe ? bytes_str(WITH_PIPEFAIL) : script,
                            may_pipe ? script : bytes_str("sh"),
                            bytes_str(strchr(file, '=') + 1),
                            bytes_str(strchr(manifest, '=') + 1)};
    p.words = (struct cli_words){words, sizeof words / sizeof *words};
    p.variables = (char *[]){file, manifest, NULL};
    p.timeout_ns = (uint64_t)b->v->exec_timeout_ns;
    return execute(b, &p, em);
}

/* An exit status of 0 is not enough: a script may hide a failure. */
static int check_filtered(const struct feed *f, int out, struct errmsg *em)
{
    struct stat input;
    struct stat output;
    int unread = 0;
    if (f->rc < 0) return cli_fail(em, CLI_ERROR, "cannot write its input: %s", err_text(f->rc));
    if (ioctl(f->pipe[0], FIONREAD, &unread) < 0 || fstat(f->file, &input) < 0 ||
        fstat(out, &output) < 0)
        return fail_errno(em, "stat");
    if (unread > 0 || f->offset < input.st_size)
        return cli_fail(em, CLI_ERROR, "it did not read all of its standard input");
    return output.st_size > 0 ? CLI_OK
                              : cli_fail(em, CLI_ERROR, "it wrote nothing to its standard output");
}

int backup_exec_filter(struct backup_run *b, int in, int out, struct errmsg *em)
{
    struct feed f = {.file = in};
    if (pipe2(f.pipe, O_CLOEXEC) < 0) return fail_errno(em, "pipe");
    (void)fcntl(f.pipe[1], F_SETFL, O_NONBLOCK);
    const struct program p = {.streams = {f.pipe[0], out, -1, false}, .feed = &f};
    int status = exec_shell(b, b->v->filter, p, em);
    if (status == CLI_OK) status = check_filtered(&f, out, em);
    (void)close(f.pipe[0]);
    if (f.pipe[1] >= 0) (void)close(f.pipe[1]);
    if (status != CLI_OK) errmsg_prefix(em, "--filter failed, so no backup was saved");
    return status;
}

int backup_exec_then(struct backup_run *b, struct errmsg *em)
{
    const struct program p = {.streams = {-1, STDERR_FILENO, -1, false}};
    int status = exec_shell(b, b->v->then, p, em);
    if (status != CLI_OK) errmsg_prefix(em, "the backup is saved, but --then failed");
    return status;
}
