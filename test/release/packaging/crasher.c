/* Crashes in the way that its argument names, in a thread called "victim". crashes.py looks for the
 * marked lines in the report. With a second argument, standard error is a full pipe. */
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "os/fault.h"
#include "os/thread.h"

enum { UNMAPPED = 0x10, OUTLIVES_S = 2 };

static void (*volatile function)(void);
static volatile char *volatile nowhere;
static volatile int calls;

static void recurse(void)
{
    function(); /* overflow */
    calls++;
}

static void smash(void)
{
    ((volatile uintptr_t *)__builtin_frame_address(0))[1] = UNMAPPED; /* the return address */
    calls = getpid();      /* so that this function has a frame */
    nowhere[UNMAPPED] = 1; /* smash */
}

static void block_standard_error(void)
{
    int ends[2];
    if (pipe2(ends, O_NONBLOCK) != 0) return;
    while (write(ends[1], "12345678", 8) > 0)
        continue;
    (void)fcntl(ends[1], F_SETFL, 0);
    (void)dup2(ends[1], STDERR_FILENO);
}

static void crash(void *arg)
{
    const char *way = arg;
    if (strcmp(way, "overflow") == 0) function = recurse;
    if (strcmp(way, "smash") == 0) function = smash;
    if (strcmp(way, "write") == 0) nowhere[UNMAPPED] = 1; /* write */
    ASSERT(strcmp(way, "assertion") != 0);                /* assertion */
    function();                                           /* call */
    calls++;
}

int main(int argc, char **argv)
{
    struct thread thread;
    fault_report_crashes("etcd-crasher", "1.2.3");
    if (argc == 3) block_standard_error();
    if (argc < 2 || thread_start(&thread, "victim", crash, argv[1], NULL) < 0) return 1;
    if (argc == 2) thread_join(&thread);
    (void)sleep(OUTLIVES_S); /* less than the report waits for its reader */
    return 1;
}
