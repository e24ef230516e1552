/* The warden reads process IDs from a socket until it is closed, and ends the last one, unless
 * that is 0. If it has read none, it looks for the command by its environment. It finds orphans
 * in that way too, since their chain of parents no longer leads to the command. */
#include "warden.h"

#include <errno.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "descendants.h"
#include "os/signal.h"
#include "os/thread.h"

enum { UNNAMED = -1, EMPTY_SEARCHES_MAX = 3 /* one can miss an orphan during its exec */ };

/* A process shows no environment until its exec is complete. */
static struct pids find_unnamed(const char *variable)
{
    const uint64_t until_ns = ctl_now_ns() + DESCENDANTS_KILL_DELAY_NS;
    struct pids found = descendants_with(variable);
    while (found.count == 0 && ctl_now_ns() < until_ns) {
        thread_pause(DESCENDANTS_SEARCH_NS);
        found = descendants_with(variable);
    }
    return found;
}

static void end_all(struct pids left, const char *variable)
{
    const uint64_t kill_ns = ctl_now_ns() + DESCENDANTS_KILL_DELAY_NS;
    descendants_add_orphans(&left, variable);
    descendants_signal_others(&left, SIGTERM);
    for (int empty = 0; empty < EMPTY_SEARCHES_MAX && ctl_now_ns() < kill_ns;) {
        thread_pause(DESCENDANTS_SEARCH_NS);
        descendants_signal_others(&left, 0);
        descendants_add_orphans(&left, variable); /* of those that have just ended */
        empty = left.count == 0 ? empty + 1 : 0;
    }
    descendants_signal_others(&left, SIGKILL);
}

/* It must outlast the terminal's signals and `killall etcd-ctl`, and hold no pipe open. */
static _Noreturn void watch(int fd, const char *variable)
{
    sigset_t all;
    pid_t command = UNNAMED;
    (void)sigfillset(&all);
    (void)signals_mask(SIG_BLOCK, all);
    (void)prctl(PR_SET_NAME, "lock-warden");
    (void)dup2(fd, STDIN_FILENO);
    closefrom(STDIN_FILENO + 1);
    while (read(STDIN_FILENO, &command, sizeof command) > 0)
        continue;
    if (command == UNNAMED) end_all(find_unnamed(variable), variable);
    if (command > 0) end_all((struct pids){{command}, 1}, variable);
    _exit(0);
}

int warden_start(struct warden *w, const char *variable, struct errmsg *em)
{
    int ends[2] = {-1, -1};
    const pid_t pid = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    const int error = errno;
    if (pid == 0) watch(ends[0], variable);
    (void)close(ends[0]);
    if (pid > 0) {
        *w = (struct warden){.pid = pid, .fd = ends[1]};
        return CLI_OK;
    }
    (void)close(ends[1]);
    return cli_fail(em, CLI_ERROR, "cannot start the process that watches the command: %s",
                    err_text(err_from_errno(error)));
}

void warden_entrust(const struct warden *w, pid_t command)
{
    /* This fails only if somebody has killed the warden. */
    if (w->pid != 0) (void)send(w->fd, &command, sizeof command, MSG_NOSIGNAL);
}

void warden_dismiss(struct warden *w)
{
    if (w->pid == 0) return;
    warden_entrust(w, 0);
    (void)close(w->fd);
    (void)waitpid(w->pid, NULL, WUNTRACED);
    *w = (struct warden){0};
}
