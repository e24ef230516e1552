/* The warden writes up to two reports into its pipe: that of the command's start, and that of its
 * end. It allocates nothing, since it is forked while another thread may hold the heap's lock. */
#include "warden.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "descendants.h"
#include "os/file_util.h"
#include "os/signal.h"
#include "os/thread.h"

static const char NAME[] = "lock-warden";

struct report {
    int error; /* of the start */
    pid_t command;
    int status; /* of the end */
};

/* --- in the warden ---------------------------------------------------------------------------- */

/* Under our name and arguments, `pkill -9` would end the warden with us. */
static void rename_self(char **words)
{
    const size_t len = words[0] == NULL ? 0 : strnlen(words[0], sizeof NAME - 1);
    for (char **word = words; *word != NULL; word++)
        memset(*word, 0, strlen(*word));
    if (len > 0) memcpy(words[0], NAME, len);
    (void)prctl(PR_SET_NAME, NAME);
}

static void send_report(int fd, struct report report)
{
    (void)file_write_fd(fd, bytes_of(&report, sizeof report)); /* it fails only if we are gone */
}

/* Returns once `holder` has died. It gets the signals that a script sends to its $PPID. */
static void attend(struct descendants *d, pid_t holder, int fd)
{
    const sigset_t awaited = SIGNALS(SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2);
    while (getppid() == holder) {
        const bool ran = d->command != 0;
        if (!descendants_reap(d) && ran) {
            send_report(fd, (struct report){.status = d->status});
            (void)kill(holder, SIGCHLD);
        }
        siginfo_t info;
        const int number = sigwaitinfo(&awaited, &info);
        if (number > 0 && number != SIGCHLD && info.si_code == SI_USER && getppid() == holder)
            (void)kill(holder, number);
    }
}

/* A session of its own, unlike a group, also lets the kernel see when our group is orphaned, in
 * which nothing would continue a stopped job. The command has to be started first, since it could
 * not join a group of another session. */
static _Noreturn void serve(const struct warden *w, const struct child_launch *launch, pid_t holder)
{
    struct descendants d;
    sigset_t all;
    (void)sigfillset(&all);
    (void)signals_mask(SIG_BLOCK, all);
    (void)prctl(PR_SET_PDEATHSIG, SIGCHLD);
    rename_self(w->shown_words);
    descendants_init(&d);
    const int error = getppid() == holder ? child_launch(launch, &d.command) : ESRCH;
    (void)setsid();
    (void)dup2(w->fd, STDIN_FILENO); /* it must hold no other pipe open */
    closefrom(STDIN_FILENO + 1);
    send_report(STDIN_FILENO, (struct report){.error = error, .command = d.command});
    if (error != 0) _exit(0);
    attend(&d, holder, STDIN_FILENO);
    for (const uint64_t kill_ns = descendants_begin_end(&d); descendants_remain(&d, kill_ns);) {
        thread_pause(DESCENDANTS_SEARCH_NS);
        (void)descendants_reap(&d);
    }
    _exit(0);
}

/* --- in etcd-ctl ------------------------------------------------------------------------------ */

static bool read_report(const struct warden *w, struct report *out)
{
    return file_read_some(w->fd, out, sizeof *out) == (ssize_t)sizeof *out;
}

int warden_launch(void *arg, const struct child_launch *launch, pid_t *pid)
{
    struct warden *w = arg;
    struct report report = {0};
    int ends[2];
    const pid_t self = getpid();
    if (pipe2(ends, O_CLOEXEC) < 0) return errno;
    w->fd = ends[1];
    const pid_t forked = fork();
    if (forked == 0) serve(w, launch, self);
    report.error = forked < 0 ? errno : 0;
    (void)close(ends[1]);
    w->fd = ends[0];
    if (forked < 0) {
        (void)close(ends[0]);
        return report.error;
    }
    w->pid = forked;
    if (!read_report(w, &report) || report.error != 0) warden_dismiss(w);
    *pid = report.error == 0 ? report.command : 0;
    return report.error;
}

enum warden_news warden_poll(struct warden *w, int *status)
{
    struct report report;
    if (poll(&(struct pollfd){.fd = w->fd, .events = POLLIN}, 1, 0) <= 0) return WARDEN_QUIET;
    if (!read_report(w, &report)) {
        warden_dismiss(w);
        return WARDEN_DIED;
    }
    *status = report.status;
    return WARDEN_COMMAND_ENDED;
}

void warden_dismiss(struct warden *w)
{
    if (w->pid == 0) return;
    /* Once it has been collected, its number may be that of another process. */
    if (waitpid(w->pid, NULL, WNOHANG) == 0) {
        (void)kill(w->pid, SIGKILL);
        (void)child_wait(w->pid);
    }
    (void)close(w->fd);
    w->pid = 0;
}
