/* Matches SIGHUP with the loss of the controlling terminal; os/hangup.h explains the rule. */
#include "os/hangup.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "os/thread.h"

/* Time is counted in checks, so that it stands still while the job is suspended. */
enum { CHECK_NS = 200 * 1000 * 1000, APART_CHECKS_MAX = 15 };

static struct {
    bool wanted, running;
    atomic_bool signalled; /* since the last check */
    const struct log *log;
    struct thread thread;
    struct latch done;
} watch;

/* Returns 0 if the process has a controlling terminal, and otherwise the errno of opening it. */
static int terminal_error(void)
{
    const int fd = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    if (fd < 0) return errno;
    (void)close(fd);
    return 0;
}

/* A process of another session is asking for a reload, unless it is the terminal emulator that has
 * started this one. A shell may have exited since it sent the signal. */
void hangup_note(pid_t sender)
{
    if (!watch.wanted) return;
    const pid_t session = getsid(sender);
    if (session < 0 || session == getsid(0) || sender == getppid()) watch.signalled = true;
}

static void on_sighup(int signum, siginfo_t *info, void *context)
{
    const int saved = errno;
    hangup_note(info->si_pid);
    errno = saved;
}

void hangup_init(void)
{
    const struct sigaction note = {.sa_sigaction = on_sighup, .sa_flags = SA_SIGINFO | SA_RESTART};
    const bool has_terminal = terminal_error() == 0;
    watch.wanted = signal(SIGHUP, SIG_IGN) != SIG_IGN && has_terminal;
    if (watch.wanted) (void)sigaction(SIGHUP, &note, NULL);
}

static void await_hangup(void *arg)
{
    unsigned signal_checks = 0; /* for which the last SIGHUP still counts */
    unsigned lost_checks = 0;   /* that have found no terminal */
    while (lost_checks < APART_CHECKS_MAX && !latch_wait_for(&watch.done, CHECK_NS)) {
        const int error = terminal_error();
        if (error == ENXIO || error == EIO) lost_checks++;
        if (signal_checks > 0) signal_checks--;
        if (atomic_exchange(&watch.signalled, false)) signal_checks = APART_CHECKS_MAX;
        if (lost_checks == 0 || signal_checks == 0) continue;
        LOG(watch.log, LOG_INFO, "the terminal has hung up; stopping",
            LOGF_STR("advice", "to outlive its terminal, start the program with nohup"));
        (void)kill(getpid(), SIGTERM);
        return;
    }
}

void hangup_watch(const struct log *log)
{
    struct errmsg em = {""};
    if (!watch.wanted) return;
    watch.log = log;
    latch_init(&watch.done);
    watch.running = thread_start(&watch.thread, "hangup", await_hangup, NULL, &em) == 0;
    if (watch.running) return;
    latch_deinit(&watch.done);
    LOG(log, LOG_WARN, "closing the terminal will not stop this process; stop it with SIGTERM",
        LOGF_STR("error", em.text));
}

void hangup_unwatch(void)
{
    if (!watch.running) return;
    latch_open(&watch.done);
    thread_join(&watch.thread);
    latch_deinit(&watch.done);
    watch.running = false;
}
