/* Lets a bulk command report its progress before SIGINT, SIGTERM or SIGHUP ends it. */
#include <signal.h>
#include <stdatomic.h>

#include "bulk.h"
#include "os/terminate.h"

static const int SIGNALS[] = {SIGHUP, SIGINT, SIGTERM};

/* A signal handler can reach nothing but static variables. */
static atomic_int caught;
static struct client *_Atomic waiting;

static void on_signal(int signum)
{
    struct client *client = waiting;
    caught = signum;
    if (client != NULL) client_interrupt(client); /* sets a flag and writes to an eventfd */
}

static void set_handler(void (*handler)(int))
{
    for (size_t i = 0; i < sizeof SIGNALS / sizeof *SIGNALS; i++) {
        struct sigaction action = {.sa_handler = handler};
        struct sigaction before;
        if (sigaction(SIGNALS[i], NULL, &before) == 0 && before.sa_handler != SIG_IGN)
            (void)sigaction(SIGNALS[i], &action, NULL);
    }
}

void bulk_signals_catch(struct client *client)
{
    waiting = client;
    set_handler(on_signal);
}

bool bulk_signals_caught(void)
{
    return caught != 0;
}

void bulk_signals_release(void)
{
    set_handler(terminate_action());
    waiting = NULL;
    if (caught != 0) (void)raise(caught);
}
