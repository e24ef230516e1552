/* The default action of signals in process 1; see terminate.h. */
#include "os/terminate.h"

#include <unistd.h>

static void exit_by(int signum)
{
    _exit(TERMINATE_EXIT_BASE + signum);
}

sighandler_t terminate_action(void)
{
    return getpid() == 1 ? exit_by : SIG_DFL;
}

void terminate_init(void)
{
    static const int SIGNALS[] = {SIGHUP, SIGINT, SIGQUIT, SIGPIPE, SIGTERM};
    const struct sigaction action = {.sa_handler = terminate_action()};
    if (action.sa_handler == SIG_DFL) return;
    for (size_t i = 0; i < sizeof SIGNALS / sizeof *SIGNALS; i++) {
        struct sigaction old;
        if (sigaction(SIGNALS[i], NULL, &old) == 0 && old.sa_handler == SIG_DFL)
            (void)sigaction(SIGNALS[i], &action, NULL);
    }
}
