/* LD_PRELOAD shim: a writer with a fault. In what is written to a file whose path contains
 * GARBLE_PATH, the last byte of each GARBLE_TEXT is changed, and the write reports success. */
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))

static bool is_chosen(int fd)
{
    char link[64];
    char path[PATH_MAX] = "";
    const char *part = getenv("GARBLE_PATH");
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return part != NULL && readlink(link, path, sizeof path - 1) > 0 && strstr(path, part) != NULL;
}

static void garble(int fd, const void *data, size_t len)
{
    const char *text = getenv("GARBLE_TEXT");
    const char *end = (const char *)data + len;
    if (text == NULL || !is_chosen(fd)) return;
    for (char *at = memmem(data, len, text, strlen(text)); at != NULL;
         at = memmem(at, (size_t)(end - at), text, strlen(text)))
        at[strlen(text) - 1] ^= 1;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */

EXPORTED ssize_t pwrite(int fd, const void *data, size_t len, off_t offset)
{
    garble(fd, data, len);
    return syscall(SYS_pwrite64, fd, data, len, offset);
}

EXPORTED ssize_t pwrite64(int fd, const void *data, size_t len, off64_t offset)
{
    return pwrite(fd, data, len, offset);
}

/* LMDB writes adjacent pages with this. */
EXPORTED ssize_t writev(int fd, const struct iovec *parts, int count)
{
    for (int i = 0; i < count; i++)
        garble(fd, parts[i].iov_base, parts[i].iov_len);
    return syscall(SYS_writev, fd, parts, count);
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
