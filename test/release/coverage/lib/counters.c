/* Linked into each program of a coverage build: keeps gcov's counters in the file PROGRAM.counts.
 *
 * gcov writes its files at exit, which a killed process never reaches, and which the sandbox
 * forbids. A shared mapping that is made before main() has neither problem. A program without such
 * a file, as a copy is, counts nothing. With $COVERAGE_DUMP, a program only writes the counts of
 * all its runs to gcov's files. */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

extern char coverage_begin[], coverage_end[];
void gcov_dump(void) __asm__("__gcov_dump");
void no_dump_at_exit(void) __asm__("__wrap___gcov_exit");

void no_dump_at_exit(void)
{
}

static void map_counts(void)
{
    static const char ENDING[] = ".counts";
    char path[PATH_MAX];
    ssize_t len = readlink("/proc/self/exe", path, sizeof path - sizeof ENDING);
    if (len < 0) return;
    memcpy(path + len, ENDING, sizeof ENDING);
    int fd = open(path, O_RDWR);
    if (fd < 0) return;
    off_t bytes = (off_t)((size_t)coverage_end - (size_t)coverage_begin);
    if (lseek(fd, 0, SEEK_END) < bytes ||
        (bytes > 0 && mmap(coverage_begin, (size_t)bytes, PROT_READ | PROT_WRITE,
                           MAP_SHARED | MAP_FIXED, fd, 0) == MAP_FAILED)) {
        fprintf(stderr, "cannot map %lld bytes of %s\n", (long long)bytes, path);
        abort();
    }
    (void)close(fd);
}

__attribute__((constructor)) static void begin(void)
{
    map_counts();
    if (getenv("COVERAGE_DUMP") == NULL) return;
    gcov_dump();
    _exit(0);
}
