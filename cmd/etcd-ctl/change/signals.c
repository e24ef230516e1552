/* Signals during changes; see signals.h. */
#include "signals.h"

#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

#include "os/terminate.h"

enum { REPORT_S_MAX = 10 /* from a signal to the end, since the output may be blocked */ };

static const int SIGNALS[] = {SIGHUP, SIGINT, SIGTERM};

/* A signal handler can reach nothing but static variables. */
static atomic_int caught;
static struct client *_Atomic waiting;

static void set_handler(void (*handler)(int))
{
    for (size_t i = 0; i < sizeof SIGNALS / sizeof *SIGNALS; i++) {
        struct sigaction action = {.sa_handler = handler};
        struct sigaction before;
        if (sigaction(SIGNALS[i], NULL, &before) == 0 && before.sa_handler != SIG_IGN)
            (void)sigaction(SIGNALS[i], &action, NULL);
    }
}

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
    set_handler(on_signal);
    (void)signal(SIGPIPE, SIG_IGN);
}

bool signals_caught(void)
{
    return caught != 0;
}

void signals_release(void)
{
    if (atomic_exchange(&waiting, NULL) == NULL) return;
    set_handler(terminate_action());
    if (caught != 0) (void)raise(caught);
}
