/* The last line after a fault (os/fault.h). LMDB trusts the pages that it maps, and the kernel can
 * report a failed read of one only by a signal. Neither leaves a state to go on from. */
#include "os/fault.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { LINE_BYTES_MAX = 4096 + 512 };

#define NEXT_STEP "; start the member again: it verifies the store, and repairs it if it can\n"

/* A signal handler has no other way to get them. */
static char bus_line[LINE_BYTES_MAX], segv_line[LINE_BYTES_MAX];

static void on_fault(int signum)
{
    const char *line = signum == SIGBUS ? bus_line : segv_line;
    const ssize_t written = write(STDERR_FILENO, line, strlen(line));
    (void)written;
    (void)raise(signum);
}

static void handle(int signum)
{
    struct sigaction action;
    if (sigaction(signum, NULL, &action) != 0 || action.sa_handler != SIG_DFL) return;
    action = (struct sigaction){.sa_handler = on_fault, .sa_flags = (int)SA_RESETHAND};
    (void)sigaction(signum, &action, NULL);
}

void fault_explain(const char *path)
{
    (void)snprintf(bus_line, sizeof bus_line,
                   "Error: SIGBUS: the store %s cannot be read, is damaged or was cut short; check "
                   "the kernel's log" NEXT_STEP,
                   path);
    (void)snprintf(segv_line, sizeof segv_line,
                   "Error: SIGSEGV: this is a bug, or the store %s is damaged" NEXT_STEP, path);
    handle(SIGBUS);
    handle(SIGSEGV);
}
