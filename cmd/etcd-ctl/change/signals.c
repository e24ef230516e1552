/* Signals during changes; see signals.h. */
#include "signals.h"

#include <stdatomic.h>
#include <unistd.h>

#include "os/signal.h"

enum { REPORT_S_MAX = 10 /* from a signal to the end, since the output may be blocked */ };

/* A signal handler can reach nothing but static variables. */
static atomic_int caught;
static struct client *_Atomic waiting;

static void on_alarm(int signum)
{
    signals_release();
}

static void on_signal(int signum)
{
    struct client *client = waiting;
    if (atomic_exchange(&caught, signum) == 0) {
        (void)signal(SIGALRM, on_alarm);
        (void)alarm(REPORT_S_MAX);
    }
    if (client != NULL) client_interrupt(client); /* sets a flag and writes to an eventfd */
}

void signals_catch(struct client *client)
{
    waiting = client;
    signals_catch_stop(on_signal);
    (void)signal(SIGPIPE, SIG_IGN);
}

bool signals_caught(void)
{
    return caught != 0;
}

void signals_release(void)
{
    if (atomic_exchange(&waiting, NULL) == NULL) return;
    signals_release_stop(on_signal);
    if (caught != 0) (void)raise(caught);
}
