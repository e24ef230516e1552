/* Sets of signals, the handlers of the stop signals, and a signalfd for a loop; see signal.h. */
#include "os/signal.h"

#include <errno.h>
#include <pthread.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "os/hangup.h"
#include "os/heap.h"

sigset_t signals_set(const int *until_zero)
{
    sigset_t set;
    (void)sigemptyset(&set);
    while (*until_zero != 0)
        (void)sigaddset(&set, *until_zero++);
    return set;
}

static bool has_action(int signum, sighandler_t handler)
{
    struct sigaction now;
    return sigaction(signum, NULL, &now) == 0 && now.sa_handler == handler;
}

sigset_t signals_not_ignored(sigset_t set)
{
    for (int signum = 1; signum < NSIG; signum++) {
        if (sigismember(&set, signum) == 1 && has_action(signum, SIG_IGN))
            (void)sigdelset(&set, signum);
    }
    return set;
}

sigset_t signals_mask(int how, sigset_t set)
{
    sigset_t before;
    (void)pthread_sigmask(how, &set, &before);
    return before;
}

void signals_deliver(int signum)
{
    (void)raise(signum);
    (void)signals_mask(SIG_UNBLOCK, SIGNALS(signum));
}

/* --- handlers --------------------------------------------------------------------------------- */

static void replace_action(sigset_t set, sighandler_t from, sighandler_t to)
{
    struct sigaction action = {.sa_handler = to};
    (void)sigfillset(&action.sa_mask);
    for (int signum = 1; signum < NSIG; signum++) {
        if (sigismember(&set, signum) == 1 && has_action(signum, from))
            (void)sigaction(signum, &action, NULL);
    }
}

static void exit_by(int signum)
{
    _exit(SIGNALS_EXIT_BASE + signum);
}

static sighandler_t ending_action(void)
{
    return getpid() == 1 ? exit_by : SIG_DFL;
}

void signals_init(void)
{
    (void)signal(SIGCHLD, SIG_DFL);
    if (getpid() == 1) replace_action(SIGNALS(SIGNALS_STOP, SIGQUIT, SIGPIPE), SIG_DFL, exit_by);
}

void signals_ignore_pipe(void)
{
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGXFSZ, SIG_IGN);
}

void signals_catch_stop(sighandler_t handler)
{
    replace_action(SIGNALS(SIGNALS_STOP), ending_action(), handler);
}

void signals_release_stop(sighandler_t handler)
{
    replace_action(SIGNALS(SIGNALS_STOP), handler, ending_action());
}

/* A signal handler can reach nothing but static variables. */
static struct {
    const char *const *_Atomic paths;
    _Atomic size_t path_count;
    _Atomic pid_t child;
} guarded;

/* The raised signal is blocked until the handler returns, and then ends the program. */
static void clean_up_and_end(int signum)
{
    const pid_t child = guarded.child;
    if (child != 0) (void)kill(child, SIGTERM);
    for (size_t i = 0; i < guarded.path_count; i++)
        (void)unlink(guarded.paths[i]);
    (void)signal(signum, ending_action());
    (void)raise(signum);
}

/* The handler is there only while needed, since a handled signal cannot end a wait for NFS. */
void signals_guard_child(pid_t target)
{
    guarded.child = target;
    const bool needed = target != 0 || guarded.path_count > 0;
    (needed ? signals_catch_stop : signals_release_stop)(clean_up_and_end);
}

void signals_guard_files(const char *const *paths, size_t count)
{
    ASSERT(count == 0 || guarded.path_count == 0);
    if (count > 0) guarded.paths = paths;
    guarded.path_count = count;
    signals_guard_child(guarded.child);
}

/* --- a loop ----------------------------------------------------------------------------------- */

/* They are blocked, so nothing is interrupted and no handler runs; they wait in the descriptor. */
#define LOOP_SIGNALS SIGNALS(SIGNALS_STOP, SIGUSR1)

struct signals {
    int fd;
    struct loop_watch *watch;
    signals_fn fn;
    void *arg;
};

/* One signal per call: `fn` may close this. */
static void on_readable(void *arg, unsigned events)
{
    struct signals *s = arg;
    struct signalfd_siginfo info;
    (void)events;
    ssize_t n = read(s->fd, &info, sizeof info);
    if (n != (ssize_t)sizeof info) return;
    if (info.ssi_signo == SIGHUP) hangup_note((pid_t)info.ssi_pid);
    s->fn(s->arg, (int)info.ssi_signo);
}

int signals_open(struct loop *l, signals_fn fn, void *arg, struct signals **out, struct errmsg *em)
{
    struct signals *s = alloc_zero(&os_heap, sizeof *s);
    if (s == NULL) return E_NOMEM;
    *s = (struct signals){.fd = -1, .fn = fn, .arg = arg};
    const sigset_t set = LOOP_SIGNALS;
    (void)signals_mask(SIG_BLOCK, set);
    s->fd = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
    int rc = s->fd < 0 ? err_from_errno(errno)
                       : loop_watch_open(l, s->fd, on_readable, s, &s->watch);
    if (rc < 0) {
        errmsg_set(em, "cannot wait for signals: %s", err_text(rc));
        signals_close(s);
        return rc;
    }
    loop_watch_set(s->watch, LOOP_READABLE);
    *out = s;
    return 0;
}

void signals_close(struct signals *s)
{
    if (s == NULL) return;
    loop_watch_close(s->watch);
    if (s->fd >= 0) (void)close(s->fd);
    (void)signals_mask(SIG_UNBLOCK, LOOP_SIGNALS);
    alloc_free(&os_heap, s, sizeof *s);
}
