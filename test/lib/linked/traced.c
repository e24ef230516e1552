/* Part of the programs under ASan: the settings that hold in any environment. */
#include <fcntl.h>
#include <sanitizer/asan_interface.h>
#include <sanitizer/lsan_interface.h>
#include <string.h>
#include <unistd.h>

/* A failed assertion is a report too, since a test may never look at the status of a server. The
 * default exit code is 1, which many tests expect of a tool whose report cannot reach them. */
const char *__asan_default_options(void)
{
    return "handle_abort=1:handle_sigill=1:exitcode=86";
}

const char *__ubsan_default_options(void);
const char *__ubsan_default_options(void)
{
    return "exitcode=86";
}

/* LeakSanitizer stops the threads with ptrace(), so it would end a process that runs under strace
 * with an error. Such a process looks for no leaks. */
int __lsan_is_turned_off(void)
{
    char status[1024] = "";
    const int fd = open("/proc/self/status", O_RDONLY | O_CLOEXEC);
    if (fd < 0) return 0;
    const ssize_t len = read(fd, status, sizeof status - 1);
    (void)close(fd);
    return len > 0 && strstr(status, "\nTracerPid:\t0\n") == NULL;
}
