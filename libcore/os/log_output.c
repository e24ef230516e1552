/* The journal takes datagrams of NAME=value lines; a value that may hold a newline comes as its name, its length in 8
 * bytes, and itself (systemd's native protocol). */
#include "os/log_output.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/endian.h"
#include "base/err.h"
#include "base/text.h"
#include "os/file_util.h"
#include "os/writable.h"

enum { JOURNAL_HEAD_BYTES_MAX = 256, LINKS_MAX = 40 /* as the kernel */ };

static const char JOURNAL_SOCKET[] = "/run/systemd/journal/socket";

static int journal_failed(const char *path, int rc, struct errmsg *em)
{
    errmsg_set(em, "can't find journal (dial unixgram %s: connect: %s)", path, err_text(rc));
    return rc;
}

static int journal_open(const char *path, struct log_output *out, struct errmsg *em)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof addr.sun_path) return E_INVAL;
    memcpy(addr.sun_path, path, strlen(path) + 1);
    out->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    out->journal = true;
    if (out->fd >= 0 && connect(out->fd, (const struct sockaddr *)&addr, sizeof addr) == 0)
        return 0;
    int rc = err_from_errno(errno);
    log_output_close(out);
    return journal_failed(path, rc, em);
}

/* The number that syslog has for a level. */
static int priority(enum log_level level)
{
    static const int PRIORITIES[] = {7, 6, 4, 3, 2};
    return PRIORITIES[level];
}

static size_t journal_write(int fd, enum log_level level, struct bytes line)
{
    char head[JOURNAL_HEAD_BYTES_MAX];
    unsigned char length[8];
    int n = snprintf(head, sizeof head, "PRIORITY=%d\nSYSLOG_IDENTIFIER=%.64s\nMESSAGE\n",
                     priority(level), program_invocation_short_name);
    if (n < 0 || line.len == 0) return 0;
    endian_store_le64(length, line.len - 1); /* the line's own newline ends the field */
    struct iovec parts[] = {
        {head, (size_t)n}, {length, sizeof length}, {(void *)(uintptr_t)line.data, line.len}};
    const struct msghdr message = {.msg_iov = parts, .msg_iovlen = 3};
    return TEMP_FAILURE_RETRY(sendmsg(fd, &message, MSG_NOSIGNAL)) < 0 ? 0 : line.len;
}

static bool is_in_proc(const char *link)
{
    struct statfs fs;
    int fd = open(link, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) return false;
    bool found = fstatfs(fd, &fs) == 0 && fs.f_type == PROC_SUPER_MAGIC;
    (void)close(fd);
    return found;
}

/* Returns whether `path` leads to a link such as /proc/self/fd/1, as /dev/stdout does. */
static bool names_descriptor(const char *path)
{
    char at[PATH_MAX];
    char target[PATH_MAX];
    if (snprintf(at, sizeof at, "%s", path) >= PATH_MAX) return false;
    for (int i = 0; i < LINKS_MAX; i++) {
        ssize_t len = readlink(at, target, sizeof target);
        if (len <= 0) return false;
        if (is_in_proc(at)) return true;
        const char *slash = target[0] == '/' ? NULL : strrchr(at, '/');
        size_t kept = slash == NULL ? 0 : (size_t)(slash - at) + 1;
        if (kept + (size_t)len >= sizeof at) return false;
        memcpy(at + kept, target, (size_t)len);
        at[kept + (size_t)len] = '\0';
    }
    return false;
}

bool log_output_rotates(const char *path)
{
    struct stat st;
    return (stat(path, &st) != 0 || S_ISREG(st.st_mode)) && !names_descriptor(path);
}

/* Returns the standard descriptor that `path` names, or -1. Opened again, a file would have two
 * offsets, and lines would overwrite each other; a socket cannot be opened at all. */
static int standard_descriptor(const char *path)
{
    struct stat named;
    struct stat st;
    if (!names_descriptor(path) || stat(path, &named) != 0) return -1;
    for (int fd = STDOUT_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fstat(fd, &st) == 0 && st.st_dev == named.st_dev && st.st_ino == named.st_ino)
            return fd;
    }
    return -1;
}

static int file_failed(const char *path, int rc, const char *why, struct errmsg *em)
{
    errmsg_set(em, "open sink \"%s\": open %s: %s", path, path,
               why[0] != '\0' ? why : err_text(rc));
    return rc;
}

static int file_open(const char *name, const struct log_output_opts *opts, struct log_output *out,
                     struct errmsg *em)
{
    struct errmsg why = {""};
    int rc = 0;
    out->fd = standard_descriptor(name);
    if (out->fd >= 0) return 0;
    if (opts->rotation != NULL && log_output_rotates(name)) {
        rc = log_rotate_open(name, opts->rotation, opts->clock, &out->rotated, &why);
    } else {
        out->fd =
            open(name, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, opts->owner_only ? 0600 : 0666);
        if (out->fd < 0) rc = err_from_errno(errno);
    }
    return rc < 0 ? file_failed(name, rc, why.text, em) : 0;
}

static int file_check(const char *path, const struct log_output_opts *opts, struct errmsg *em)
{
    if (standard_descriptor(path) >= 0) return 0;
    const bool rotates = opts->rotation != NULL && log_output_rotates(path);
    const int rc = writable_check(path, rotates ? WRITABLE_FILE_AND_PARENTS : WRITABLE_FILE);
    return rc < 0 ? file_failed(path, rc, "", em) : 0;
}

/* Parses file:///PATH or file://localhost/PATH, whose path may have %XX escapes. */
static bool file_url_parse(const char *url, char path[PATH_MAX])
{
    size_t len = 0;
    const char *at = url + strlen("file:");
    if (strncmp(at, "//localhost/", strlen("//localhost/")) == 0) {
        at += strlen("//localhost");
    } else if (at[1] == '/') {
        at += strlen("//");
    }
    bool valid = *at == '/' && strpbrk(at, "?#") == NULL && strlen(at) < PATH_MAX;
    for (; valid && *at != '\0'; at += *at == '%' ? 3 : 1) {
        uint64_t byte = (uint8_t)*at;
        valid = *at != '%' ||
                (strlen(at) >= 3 && text_parse_uint(bytes_of(at + 1, 2), 16, &byte, NULL) == 0 &&
                 byte != 0);
        if (!valid) break;
        path[len++] = (char)byte;
    }
    path[len] = '\0';
    return valid;
}

bool log_output_path(const char *name, char path[PATH_MAX])
{
    if (strncasecmp(name, "file:/", strlen("file:/")) == 0) return file_url_parse(name, path);
    return strcmp(name, "stdout") != 0 && strcmp(name, "stderr") != 0 &&
           strcmp(name, "systemd/journal") != 0 && snprintf(path, PATH_MAX, "%s", name) < PATH_MAX;
}

enum target { TARGET_STDOUT, TARGET_STDERR, TARGET_JOURNAL, TARGET_FILE };

/* Returns the target that `name` means, and sets `*path`, which may point into `buffer`.
 * Errors: E_INVAL. */
static int find_target(const char *name, const struct log_output_opts *opts, char buffer[PATH_MAX],
                       const char **path, struct errmsg *em)
{
    *path = name;
    if (strcmp(name, "stdout") == 0) return TARGET_STDOUT;
    if (strcmp(name, "stderr") == 0) return TARGET_STDERR;
    if (strcmp(name, "systemd/journal") == 0) {
        *path = opts->journal_socket != NULL ? opts->journal_socket : JOURNAL_SOCKET;
        return TARGET_JOURNAL;
    }
    if (strncasecmp(name, "file:/", strlen("file:/")) != 0) return TARGET_FILE;
    *path = buffer;
    if (file_url_parse(name, buffer)) return TARGET_FILE;
    errmsg_set(em,
               "open sink \"%s\": a file URL needs an absolute path, and no host, query or "
               "fragment; write file:///PATH",
               name);
    return E_INVAL;
}

int log_output_open(const char *name, const struct log_output_opts *opts, struct log_output *out,
                    struct errmsg *em)
{
    char buffer[PATH_MAX];
    const char *path = NULL;
    *out = (struct log_output){.fd = -1};
    const int target = find_target(name, opts, buffer, &path, em);
    if (target < 0) return target;
    if (target == TARGET_FILE) return file_open(path, opts, out, em);
    if (target == TARGET_JOURNAL) return journal_open(path, out, em);
    out->fd = target == TARGET_STDOUT ? STDOUT_FILENO : STDERR_FILENO;
    return 0;
}

int log_output_check(const char *name, const struct log_output_opts *opts, const char *coming,
                     struct errmsg *em)
{
    char buffer[PATH_MAX];
    const char *path = NULL;
    const int target = find_target(name, opts, buffer, &path, em);
    if (target == TARGET_FILE)
        return writable_comes_with(path, coming) ? 0 : file_check(path, opts, em);
    if (target == TARGET_JOURNAL && access(path, W_OK) != 0)
        return journal_failed(path, err_from_errno(errno), em);
    return target < 0 ? target : 0;
}

void log_output_close(struct log_output *o)
{
    log_rotate_close(o->rotated);
    if (o->fd > STDERR_FILENO) (void)close(o->fd);
    *o = (struct log_output){.fd = -1};
}

bool log_output_may_block(const struct log_output *o)
{
    struct stat st;
    return o->fd >= 0 && fstat(o->fd, &st) == 0 && !S_ISREG(st.st_mode);
}

size_t log_output_write(const struct log_output *o, enum log_level level, struct bytes line)
{
    const size_t len = line.len;
    if (o->rotated != NULL) return log_rotate_write(o->rotated, line);
    if (o->journal) return journal_write(o->fd, level, line);
    while (line.len > 0) {
        ssize_t n = file_write_some(o->fd, line);
        if (n <= 0) break;
        line = bytes_of(line.data + n, line.len - (size_t)n);
    }
    return len - line.len;
}
