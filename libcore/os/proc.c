/* /proc/self in numbers. */
#include "os/proc.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/err.h"
#include "os/cgroup.h"

enum { PROC_TEXT_BYTES_MAX = 16 * 1024 };

/* Reads a small file of /proc whole; false when it is not there. */
static bool read_text(const char *path, char text[PROC_TEXT_BYTES_MAX])
{
    FILE *f = fopen(path, "re");
    if (f == NULL) return false;
    size_t n = fread(text, 1, PROC_TEXT_BYTES_MAX - 1, f);
    text[n] = 0;
    (void)fclose(f);
    return n > 0;
}

static double boot_time_s(void)
{
    char text[PROC_TEXT_BYTES_MAX];
    double since = 0;
    FILE *f =
        fopen("/proc/stat", "re"); /* longer than our buffer on large machines: line by line */
    if (f == NULL) return 0;
    while (fgets(text, sizeof text, f) != NULL) {
        if (sscanf(text, "btime %lf", &since) == 1) break;
    }
    (void)fclose(f);
    return since;
}

/* Fields 14, 15, 22, 23 and 24 of proc(5)'s stat; the name in parentheses may hold anything. */
static int read_stat(struct proc_stats *out)
{
    char text[PROC_TEXT_BYTES_MAX];
    if (!read_text("/proc/self/stat", text)) return E_IO;
    const char *rest = strrchr(text, ')');
    uint64_t user = 0;
    uint64_t system = 0;
    uint64_t start = 0;
    uint64_t virtual_bytes = 0;
    uint64_t pages = 0;
    if (rest == NULL) return E_IO;
    int n = sscanf(rest + 1,
                   " %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %" SCNu64 " %" SCNu64
                   " %*d %*d %*d %*d %*d %*d %" SCNu64 " %" SCNu64 " %" SCNu64,
                   &user, &system, &start, &virtual_bytes, &pages);
    if (n != 5) return E_IO;
    double ticks = (double)sysconf(_SC_CLK_TCK);
    out->cpu_s = (double)(user + system) / ticks;
    out->start_time_s = boot_time_s() + (double)start / ticks;
    out->virtual_bytes = virtual_bytes;
    out->resident_bytes = pages * (uint64_t)sysconf(_SC_PAGESIZE);
    return 0;
}

uint64_t proc_thread_queued_ns(void)
{
    char text[PROC_TEXT_BYTES_MAX];
    uint64_t queued_ns = 0;
    if (!read_text("/proc/thread-self/schedstat", text)) return 0;
    return sscanf(text, "%*u %" SCNu64, &queued_ns) == 1 ? queued_ns : 0;
}

int proc_anonymous_bytes(uint64_t *out)
{
    char text[PROC_TEXT_BYTES_MAX];
    uint64_t resident = 0;
    uint64_t shared = 0;
    if (!read_text("/proc/self/statm", text)) return E_IO;
    if (sscanf(text, "%*u %" SCNu64 " %" SCNu64, &resident, &shared) != 2) return E_IO;
    if (shared == 0) return E_UNSUPPORTED; /* not even the program counts as a file */
    *out = resident > shared ? (resident - shared) * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
    return 0;
}

uint64_t proc_open_fds(void)
{
    DIR *dir = opendir("/proc/self/fd");
    if (dir == NULL) return 0;
    uint64_t n = 0;
    for (const struct dirent *e = readdir(dir); e != NULL; e = readdir(dir)) {
        if (e->d_name[0] != '.') n++;
    }
    (void)closedir(dir);
    return n > 0 ? n - 1 : 0; /* the one that lists */
}

static void read_network(struct proc_stats *out)
{
    char text[PROC_TEXT_BYTES_MAX];
    if (!read_text("/proc/self/net/dev", text)) return;
    for (const char *line = text; line != NULL; line = strchr(line, '\n')) {
        line += *line == '\n';
        const char *colon = strchr(line, ':');
        uint64_t received = 0;
        uint64_t sent = 0;
        if (colon == NULL) break;
        if (sscanf(colon + 1, "%" SCNu64 " %*u %*u %*u %*u %*u %*u %*u %" SCNu64, &received,
                   &sent) != 2) {
            continue;
        }
        out->network_receive_bytes += received;
        out->network_transmit_bytes += sent;
    }
}

static uint64_t limit(int resource)
{
    struct rlimit rl;
    if (getrlimit((__rlimit_resource_t)resource, &rl) != 0) return 0;
    return rl.rlim_cur == RLIM_INFINITY ? UINT64_MAX : (uint64_t)rl.rlim_cur;
}

int proc_stats_read(struct proc_stats *out)
{
    struct proc_stats s = {0};
    int rc = read_stat(&s);
    if (rc < 0) return rc;
    s.virtual_bytes_max = limit(RLIMIT_AS);
    s.open_fds = proc_open_fds();
    s.max_fds = limit(RLIMIT_NOFILE);
    read_network(&s);
    *out = s;
    return 0;
}

unsigned proc_cpu_count(void)
{
    /* The call fails unless the mask has room for every possible processor. */
    enum { CPUS_MAX = 32768 };
    cpu_set_t sets[CPUS_MAX / CPU_SETSIZE] = {0};
    if (sched_getaffinity(0, sizeof sets, sets) != 0) return 0;
    unsigned count = (unsigned)CPU_COUNT_S(sizeof sets, sets);
    unsigned quota = cgroup_cpu_quota("/proc/self/cgroup", "/sys/fs/cgroup");
    return quota > 0 && quota < count ? quota : count;
}

int proc_hold_std_fds(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) >= 0) continue;
        /* The lowest that is free, which is this one: those below are open. */
        if (open("/dev/null", O_RDWR | O_NOCTTY) < 0) return err_from_errno(errno);
    }
    return 0;
}

uint64_t proc_raise_fd_limit(void)
{
    struct rlimit rl;
    if (getrlimit(RLIMIT_NOFILE, &rl) != 0) return 0;
    rl.rlim_cur = rl.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &rl);
    return limit(RLIMIT_NOFILE);
}

int proc_cmdline(struct buf *out)
{
    FILE *f = fopen("/proc/self/cmdline", "re");
    if (f == NULL) return E_IO;
    char part[4096];
    int rc = 0;
    for (size_t n; rc == 0 && (n = fread(part, 1, sizeof part, f)) > 0;)
        rc = buf_put(out, part, n);
    (void)fclose(f);
    return rc;
}

bool proc_may_lock_all(void)
{
    uint64_t most = limit(RLIMIT_MEMLOCK);
    if (most == UINT64_MAX) return true;
    /* Only a process with CAP_IPC_LOCK may exceed the limit. */
    size_t bytes = (size_t)most + (size_t)sysconf(_SC_PAGESIZE);
    void *at = mmap(NULL, bytes, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (at == MAP_FAILED) return false;
    bool exceeded = mlock2(at, bytes, MLOCK_ONFAULT) == 0;
    (void)munmap(at, bytes);
    return exceeded;
}

int proc_lock_memory(struct errmsg *em)
{
    if (mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) == 0) return 0;
    int rc = err_from_errno(errno);
    errmsg_set(em, "cannot lock memory (--memory-mlock): %s", err_text(rc));
    return rc;
}
