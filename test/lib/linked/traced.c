/* Part of the programs under ASan. LeakSanitizer stops the threads with ptrace(), so it would end a
 * process that runs under strace with an error. Such a process looks for no leaks. */
#include <fcntl.h>
#include <sanitizer/lsan_interface.h>
#include <string.h>
#include <unistd.h>

int __lsan_is_turned_off(void)
{
    char status[1024] = "";
    const int fd = open("/proc/self/status", O_RDONLY | O_CLOEXEC);
    if (fd < 0) return 0;
    const ssize_t len = read(fd, status, sizeof status - 1);
    (void)close(fd);
    return len > 0 && strstr(status, "\nTracerPid:\t0\n") == NULL;
}
