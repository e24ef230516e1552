/* The processes around a pod's member. The server's process stays free of threads until it returns
 * from here, so that it can fork, and so that its sandbox covers every thread. */
#include "pod.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../open_log.h"
#include "../print_line.h"
#include "base/err.h"
#include "os/file_util.h"
#include "os/log.h"
#include "os/rand.h"
#include "os/signal.h"
#include "os/thread.h"
#include "pod_int.h"
#include "sandbox/sandbox.h"

enum { EXIT_NO_PROGRAM = 127 };

/* As fork(), but the child is killed when its parent ends. */
static pid_t fork_dependent(struct errmsg *em)
{
    const pid_t parent = getpid();
    const pid_t pid = fork();
    if (pid < 0) errmsg_set(em, "cannot start a process: %s", err_text(err_from_errno(errno)));
    if (pid != 0) return pid;
    /* Process 1 exits with 0 at these, which in a helper would mean success. */
    (void)signal(SIGTERM, SIG_DFL);
    (void)signal(SIGINT, SIG_DFL);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != parent) _exit(1);
    return 0;
}

static bool ends_well(pid_t pid)
{
    int status = 0;
    while (waitpid(pid, &status, 0) < 0) {
        if (errno != EINTR) return false;
    }
    return status == 0;
}

static struct wal_path program_path(const char *name)
{
    struct wal_path own = {""}, dir, path;
    if (readlink("/proc/self/exe", own.text, sizeof own.text - 1) < 0 ||
        wal_fs_parent(own.text, &dir, NULL) < 0 || wal_fs_join(dir.text, name, &path, NULL) < 0 ||
        access(path.text, X_OK) < 0)
        (void)snprintf(path.text, sizeof path.text, "%s", name);
    return path;
}

int pod__run(const char *const *words, const char *input, struct buf *output, struct errmsg *em)
{
    const struct wal_path path = program_path(words[0]);
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) < 0) return wal_fs_fail(em, E_IO, "run", path.text);
    const pid_t pid = fork_dependent(em);
    if (pid == 0) {
        if (dup2(open(input, O_RDONLY | O_CLOEXEC), STDIN_FILENO) >= 0 &&
            dup2(ends[1], STDOUT_FILENO) >= 0 && dup2(ends[1], STDERR_FILENO) >= 0)
            (void)execvp(path.text, (char *const *)(uintptr_t)words);
        _exit(EXIT_NO_PROGRAM);
    }
    (void)close(ends[1]);
    (void)file_read_fd(ends[0], output, NULL);
    (void)close(ends[0]);
    if (pid < 0) return E_IO;
    if (ends_well(pid)) return 0;
    errmsg_set(em, "%s has failed: %.*s", words[0], (int)output->len,
               output->len > 0 ? (const char *)output->data : "");
    return E_IO;
}

/* --- helpers ---------------------------------------------------------------------------------- */

enum role { HOLDS, WATCHES, ENABLES_AUTH };

/* It listens on the network for as long as the member runs, so it gets a sandbox too. */
static int confine_watcher(const struct config *c, struct sandbox *s, struct errmsg *em)
{
    enum sandbox_mode mode = SANDBOX_AUTO;
    struct wal_path volume;
    (void)sandbox_mode_parse(c->sandbox, &mode, NULL); /* the settings were checked */
    sandbox_init(s, mode, c->enable_core_dumps);
    const int rc = wal_fs_parent(c->data_dir, &volume, em);
    if (rc == 0) sandbox_allow(s, SANDBOX_DIRECTORY, volume.text);
    return rc < 0 ? rc : sandbox_enter(s, em);
}

/* Returns the exit status. A helper logs to standard error, since the server owns its log files. */
static int help(struct config *c, enum role role, const char *endpoint)
{
    static const char *standard_error[] = {"stderr"};
    struct os_log *log = NULL;
    struct sandbox sandbox;
    struct errmsg em = {""};
    c->log_outputs = (struct config_list){standard_error, 1};
    c->enable_log_rotation = false;
    signals_ignore_pipe();
    int rc = os_rand_init();
    if (rc == 0 && role == WATCHES) rc = confine_watcher(c, &sandbox, &em);
    if (rc == 0) rc = open_log(c, &log, &em);
    if (rc == 0 && role == HOLDS) rc = pod__hold(c, os_log_face(log), &em);
    if (rc == 0 && role == WATCHES) rc = pod__watch(c, os_log_face(log), &em);
    if (rc == 0 && role == ENABLES_AUTH) pod__enable_auth(c, endpoint, os_log_face(log));
    if (log != NULL) os_log_flush(log);
    if (rc < 0) print_error("etcd-server: ", &em, rc);
    return rc < 0;
}

static pid_t start_helper(struct config *c, enum role role, const char *endpoint, struct errmsg *em)
{
    const pid_t pid = fork_dependent(em);
    if (pid == 0) _exit(help(c, role, endpoint));
    return pid;
}

/* Keeps one of two connected sockets, and has `signum` sent once the other is closed. */
static bool tie(const int ends[2], size_t own, int signum)
{
    const bool ok = fcntl(ends[own], F_SETOWN, getpid()) == 0 &&
                    fcntl(ends[own], F_SETSIG, signum) == 0 &&
                    fcntl(ends[own], F_SETFL, O_ASYNC) == 0;
    return close(ends[1 - own]) == 0 && ok;
}

/* The server and the watcher end together: the watcher exits to stop the member, and without it the
 * member would block the next restore. Their sandboxes let neither send the other a signal. */
static bool start_watcher(struct config *c, struct errmsg *em)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0) return false;
    const pid_t pid = fork_dependent(em);
    if (pid == 0) _exit(tie(ends, 1, SIGKILL) ? help(c, WATCHES, NULL) : 1);
    return tie(ends, 0, SIGTERM) && pid > 0;
}

static int not_started(struct errmsg *em)
{
    if (em->text[0] == '\0') errmsg_set(em, "the member was not started; see the error above");
    return E_IO;
}

/* --- authentication --------------------------------------------------------------------------- */

/* Without the metrics port, the probes fail too, so that no Service lists the member. */
static int listen_privately(struct config *c, const char *endpoint)
{
    c->listen_client_http_urls.count = c->listen_metrics_urls.count = 0;
    return config_split(&c->arena, endpoint, &c->listen_client_urls);
}

/* Runs the member in a child process, in which this returns too, until authentication is on. */
static int enable_auth(struct config *c, struct errmsg *em)
{
    struct wal_path endpoint;
    int status = 0;
    if (access(c->root_password_file, R_OK) < 0)
        return wal_fs_fail(em, err_from_errno(errno), "open", c->root_password_file);
    (void)snprintf(endpoint.text, sizeof endpoint.text, "unix://%s/etcd-auth-%d.sock",
                   file_temp_dir("/tmp"), (int)getpid());
    const pid_t member = fork_dependent(em);
    if (member == 0) return listen_privately(c, endpoint.text);
    const pid_t helper = member < 0 ? -1 : start_helper(c, ENABLES_AUTH, endpoint.text, em);
    if (helper < 0 || wait(&status) != helper || status != 0) return not_started(em);
    (void)kill(member, SIGTERM);
    (void)ends_well(member);
    return pod__write_number(c, POD_AUTH, 1, em);
}

int pod_prepare(struct config *c, struct errmsg *em)
{
    const bool wants_auth = c->root_password_file[0] != '\0';
    if (c->pod_dir[0] == '\0' && !wants_auth) return 0;
    if (c->pod_dir[0] == '\0') {
        errmsg_set(em,
                   "--root-password-file needs --pod-dir; elsewhere, run `etcd-ctl auth enable`");
        return E_CONFIG;
    }
    const pid_t holder = start_helper(c, HOLDS, NULL, em);
    if (holder < 0 || !ends_well(holder) || !start_watcher(c, em)) return not_started(em);
    if (!wants_auth) return pod__remove(c, POD_AUTH, em);
    return pod__exists(c, POD_AUTH) ? 0 : enable_auth(c, em);
}
