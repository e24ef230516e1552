/* Tries optional system calls in a child process; os/optional.h explains why. */
#include "os/optional.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"

/* The C library's lchown() uses fchownat() on architectures that lack the older call. */
#ifdef SYS_lchown
enum { LCHOWN = SYS_lchown };
#else
enum { LCHOWN = SYS_fchownat };
#endif

enum { NUMBERS_MAX = 4 };

static const long NUMBERS[OPTIONAL_COUNT][NUMBERS_MAX] = {
    [OPTIONAL_SANDBOX] = {SYS_seccomp, SYS_landlock_create_ruleset, SYS_landlock_add_rule,
                          SYS_landlock_restrict_self},
    [OPTIONAL_SCHEDULING] = {SYS_sched_getattr, SYS_sched_setattr, SYS_sched_setscheduler},
    [OPTIONAL_CHOWN] = {SYS_fchown, LCHOWN},
    [OPTIONAL_MINCORE] = {SYS_mincore},
    [OPTIONAL_SYNC_FILE_RANGE] = {SYS_sync_file_range},
    [OPTIONAL_FADVISE] = {SYS_fadvise64},
    [OPTIONAL_GETRUSAGE] = {SYS_getrusage}};

/* Makes the calls with invalid arguments, writes a byte to `report`, and exits. If the filter kills
 * the child instead, it leaves neither a crash report nor a core dump. */
static void run_child(const long *numbers, int report)
{
    (void)signal(SIGSYS, SIG_DFL);
    (void)prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL);
    for (size_t i = 0; i < NUMBERS_MAX && numbers[i] != 0; i++)
        (void)syscall(numbers[i], -1L, -1L, -1L, -1L, -1L);
    (void)syscall(SYS_exit_group, write(report, "", 1) == 1 ? 0 : 1);
}

static bool child_survives(const long *numbers)
{
    int ends[2];
    char byte = 0;
    if (pipe2(ends, O_CLOEXEC) != 0) return false;
    const pid_t child = fork();
    if (child == 0) run_child(numbers, ends[1]);
    (void)close(ends[1]);
    const bool survived = TEMP_FAILURE_RETRY(read(ends[0], &byte, 1)) == 1;
    (void)close(ends[0]);
    if (child > 0) (void)TEMP_FAILURE_RETRY(waitpid(child, NULL, 0));
    return survived;
}

bool optional_is_safe(enum optional_call call)
{
    enum { UNTRIED, SAFE, UNSAFE };
    static atomic_int results[OPTIONAL_COUNT]; /* an inherited filter binds the whole process */
    ASSERT(call < OPTIONAL_COUNT);
    if (results[call] == UNTRIED) {
        const bool has_filter = prctl(PR_GET_SECCOMP, 0UL, 0UL, 0UL, 0UL) != 0;
        results[call] = !has_filter || child_survives(NUMBERS[call]) ? SAFE : UNSAFE;
    }
    return results[call] == SAFE;
}

void optional_try_all(void)
{
    for (int call = 0; call < OPTIONAL_COUNT; call++)
        (void)optional_is_safe((enum optional_call)call);
}
