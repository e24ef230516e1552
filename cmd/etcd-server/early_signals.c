/* Process 1, as in a container, ignores the signals that it does not handle. */
#include "early_signals.h"

#include <signal.h>
#include <unistd.h>

#include "os/hangup.h"

static void exit_now(int signum)
{
    _exit(0);
}

void handle_early_signals(void)
{
    /* The running server blocks SIGHUP and SIGUSR1, and so receives them all the same. */
    hangup_init();
    (void)signal(SIGUSR1, SIG_IGN);
    if (getpid() != 1) return;
    (void)signal(SIGTERM, exit_now);
    (void)signal(SIGINT, exit_now);
}
