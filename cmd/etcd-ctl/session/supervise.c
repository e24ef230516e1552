/* The command of `lock` and `register`; see supervise.h. */
#include "supervise.h"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../child.h"

/* From SIGTERM to SIGKILL. */
#define KILL_DELAY_NS (5 * UINT64_C(1000000000))
/* Between searches for processes that are being ended; only children announce their end. */
#define SEARCH_NS (UINT64_C(100) * 1000000)

int supervise_start(struct supervisor *v, struct session *session, const struct cli_words *command,
                    char *const *variables, bool shares_input, struct errmsg *em)
{
    const struct child_streams ours = {.in = STDIN_FILENO, .out = -1, .err = -1};
    v->session = session;
    v->signaled = false;
    descendants_init(&v->descendants);
    return child_start(command, variables, shares_input ? &ours : NULL, &v->descendants.command,
                       em);
}

/* posix_spawn() cannot set PR_SET_PDEATHSIG. But whichever end of a pipe is closed first at our
 * exit, the other end signals its owner (fcntl(2), "Managing signals"). */
void supervise_bind(const struct supervisor *v)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) < 0) return;
    for (size_t i = 0; i < 2; i++) {
        if (fcntl(ends[i], F_SETOWN, v->descendants.command) == 0 &&
            fcntl(ends[i], F_SETSIG, SIGTERM) == 0)
            (void)fcntl(ends[i], F_SETFL, O_ASYNC);
    }
}

enum session_event supervise_wait(struct supervisor *v, uint64_t deadline_ns)
{
    const siginfo_t *info = &v->session->signal;
    enum session_event event = session_wait(v->session, deadline_ns);
    if (event != SESSION_SIGNAL) return event;
    /* The terminal sends its signals to the whole process group, the command included. */
    bool from_terminal = info->si_code == SI_KERNEL && info->si_signo != SIGHUP;
    if (!from_terminal && v->descendants.command != 0)
        (void)kill(v->descendants.command, info->si_signo);
    v->signaled = true;
    return event;
}

void supervise_finish(struct supervisor *v, bool force)
{
    struct descendants *d = &v->descendants;
    const uint64_t kill_ns = ctl_now_ns() + KILL_DELAY_NS;
    if (!force && !(v->signaled && WIFSIGNALED(d->status))) return;
    (void)descendants_signal(d, SIGTERM);
    for (;;) {
        bool runs = descendants_reap(d);
        if (!descendants_signal(d, ctl_now_ns() < kill_ns ? 0 : SIGKILL) && !runs) return;
        (void)supervise_wait(v, ctl_now_ns() + SEARCH_NS);
    }
}
