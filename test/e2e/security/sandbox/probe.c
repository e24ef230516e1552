/* LD_PRELOAD shim: every thread reports on standard error what the sandbox lets it do.
 *
 * It tries to create the file PROBE_FILE and to execute a program that does not exist, and prints
 * "probe THREAD CREATE EXECUTE" with the two error numbers. The main thread does so whenever it
 * starts another. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct start {
    void *(*run)(void *);
    void *arg;
};

static void probe(void)
{
    const char *path = getenv("PROBE_FILE");
    if (path == NULL) return;
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    int create_errno = fd < 0 ? errno : 0;
    if (fd >= 0) (void)close(fd);
    (void)execl("", "", (char *)NULL);
    (void)dprintf(STDERR_FILENO, "probe %d %d %d\n", (int)gettid(), create_errno, errno);
}

static void *probe_and_run(void *arg)
{
    struct start start = *(struct start *)arg;
    free(arg);
    probe();
    return start.run(start.arg);
}

int pthread_create(pthread_t *newthread, const pthread_attr_t *attr, void *(*start_routine)(void *),
                   void *arg)
{
    int (*real)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *) = NULL;
    void *symbol = dlsym(RTLD_NEXT, "pthread_create");
    memcpy(&real, &symbol, sizeof real);
    struct start *start = malloc(sizeof *start);
    if (start == NULL) return EAGAIN;
    *start = (struct start){start_routine, arg};
    probe();
    return real(newthread, attr, probe_and_run, start);
}
