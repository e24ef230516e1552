/* The command of `lock` and `register`; see supervise.h. */
#include "supervise.h"

#include <sys/wait.h>
#include <unistd.h>

#include "../child.h"

int supervise_start(struct supervisor *v, struct session *session, const struct cli_words *command,
                    char *const *variables, bool shares_input, struct errmsg *em)
{
    const struct child_streams ours = {.in = STDIN_FILENO, .out = -1, .err = -1};
    struct descendants *d = &v->descendants;
    v->session = session;
    v->signaled = false;
    descendants_init(d);
    int status = v->is_bound ? warden_start(&v->warden, variables[0], em) : CLI_OK;
    if (status != CLI_OK) return status;
    descendants_spare(d, v->warden.pid);
    status = child_start(command, variables, shares_input ? &ours : NULL, &d->command, em);
    if (status == CLI_OK) {
        warden_entrust(&v->warden, d->command);
    } else {
        warden_dismiss(&v->warden);
    }
    return status;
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

static void end_descendants(struct supervisor *v)
{
    struct descendants *d = &v->descendants;
    const uint64_t kill_ns = ctl_now_ns() + DESCENDANTS_KILL_DELAY_NS;
    (void)descendants_signal(d, SIGTERM);
    for (;;) {
        bool runs = descendants_reap(d);
        if (!descendants_signal(d, ctl_now_ns() < kill_ns ? 0 : SIGKILL) && !runs) return;
        (void)supervise_wait(v, ctl_now_ns() + DESCENDANTS_SEARCH_NS);
    }
}

void supervise_finish(struct supervisor *v, bool force)
{
    if (force || (v->signaled && WIFSIGNALED(v->descendants.status))) end_descendants(v);
    warden_dismiss(&v->warden);
}
