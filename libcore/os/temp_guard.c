/* A signal handler that unlinks files; see temp_guard.h. */
#include "os/temp_guard.h"

#include <signal.h>
#include <unistd.h>

#include "base/assert.h"
#include "os/terminate.h"

static const int SIGNALS[] = {SIGHUP, SIGINT, SIGTERM};
enum { SIGNAL_COUNT = sizeof SIGNALS / sizeof SIGNALS[0] };

/* Written only while the handler is not installed. */
static const char *const *guarded;
static size_t guarded_count;

/* The raised signal is blocked until the handler returns, and then ends the program. */
static void remove_and_end(int signum)
{
    for (size_t i = 0; i < guarded_count; i++)
        (void)unlink(guarded[i]);
    (void)signal(signum, terminate_action());
    (void)raise(signum);
}

static void replace_handler(void (*from)(int), void (*to)(int))
{
    struct sigaction action = {.sa_handler = to};
    (void)sigfillset(&action.sa_mask);
    for (size_t i = 0; i < SIGNAL_COUNT; i++) {
        struct sigaction old;
        if (sigaction(SIGNALS[i], NULL, &old) == 0 && old.sa_handler == from)
            (void)sigaction(SIGNALS[i], &action, NULL);
    }
}

void temp_guard_begin(const char *const *paths, size_t count)
{
    ASSERT(guarded == NULL && paths != NULL);
    guarded = paths;
    guarded_count = count;
    replace_handler(terminate_action(), remove_and_end);
}

void temp_guard_end(void)
{
    ASSERT(guarded != NULL);
    replace_handler(remove_and_end, terminate_action());
    guarded = NULL;
    guarded_count = 0;
}
