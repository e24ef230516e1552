/* Proves that AddressSanitizer reports a memory error. Include it in one file of a program. */
#ifndef TEST_LIB_PLANTED_H
#define TEST_LIB_PLANTED_H

#include <fcntl.h>
#include <stdbool.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/poison.h"

#if POISON_ON
enum { PLANTED_EXIT = 77 };
static bool planted;

/* The sanitizer calls this before it writes its report. */
void __asan_on_error(void)
{
    if (planted) _exit(PLANTED_EXIT);
}

/* Returns whether a read of the byte ends a copy of this process with a report. */
static inline bool read_is_reported(const void *at)
{
    int status = 0;
    const pid_t child = fork();
    if (child == 0) {
        planted = true;
        __sanitizer_set_report_path("stderr"); /* its first line would fail the test */
        (void)dup2(open("/dev/null", O_WRONLY), STDERR_FILENO);
        _exit(*(const volatile char *)at & 0);
    }
    return waitpid(child, &status, 0) == child && WEXITSTATUS(status) == PLANTED_EXIT;
}

#define assert_read_is_reported(at) assert_true(read_is_reported(at))
#else
#define assert_read_is_reported(at) ((void)(at))
#endif

#endif
