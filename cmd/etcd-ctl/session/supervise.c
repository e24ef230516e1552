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
    v->warden.shown_words = session->ctl->shown_words;
    const struct child_launcher by_warden = {warden_launch, &v->warden};
    const int status = child_start_by(v->is_bound ? &by_warden : NULL, command, variables,
                                      shares_input ? &ours : NULL, &d->command, em);
    d->warden = v->warden.pid;
    v->is_unguarded = v->is_bound && d->warden == 0;
    return status;
}

/* The command is our child now, unless the warden has collected it without reporting that. */
static void note_death_of_warden(struct supervisor *v)
{
    struct descendants *d = &v->descendants;
    siginfo_t info;
    v->is_unguarded = true;
    d->warden = 0;
    if (waitid(P_PID, (id_t)d->command, &info, WEXITED | WNOHANG | WNOWAIT) < 0) d->command = 0;
}

bool supervise_runs(struct supervisor *v)
{
    struct descendants *d = &v->descendants;
    (void)descendants_reap(d);
    const enum warden_news news =
        v->warden.pid == 0 || d->command == 0 ? WARDEN_QUIET : warden_poll(&v->warden, &d->status);
    if (news == WARDEN_COMMAND_ENDED) d->command = 0;
    if (news == WARDEN_DIED) note_death_of_warden(v);
    return d->command != 0;
}

enum session_event supervise_wait(struct supervisor *v, uint64_t deadline_ns)
{
    const siginfo_t *info = &v->session->signal;
    enum session_event event = session_wait(v->session, deadline_ns);
    if (event != SESSION_SIGNAL) return event;
    /* The terminal sends its signals to the whole process group, the command included. */
    bool from_terminal = info->si_code == SI_KERNEL && info->si_signo != SIGHUP;
    if (!from_terminal && supervise_runs(v)) (void)kill(v->descendants.command, info->si_signo);
    v->signaled = true;
    return event;
}

static void end_descendants(struct supervisor *v)
{
    struct descendants *d = &v->descendants;
    if (d->warden != 0) (void)kill(d->warden, SIGCONT); /* if stopped, it would collect nothing */
    const uint64_t kill_ns = descendants_begin_end(d);
    for ((void)supervise_runs(v); descendants_remain(d, kill_ns); (void)supervise_runs(v))
        (void)supervise_wait(v, ctl_now_ns() + DESCENDANTS_SEARCH_NS);
}

void supervise_finish(struct supervisor *v, bool force)
{
    if (force || v->is_unguarded || (v->signaled && WIFSIGNALED(v->descendants.status)))
        end_descendants(v);
    warden_dismiss(&v->warden);
}
