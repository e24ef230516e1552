/* The device of a test volume: a FUSE file system that is one file. test/lib/emulated.py starts
 * it, puts a loop device on the file, and explains the whole.
 *
 * Usage: volume FUSE_FD IMAGE_FD [RECORD_FD]
 *
 * Requests complete in the order of their arrival. Each line of the input is a command, to which
 * the response is a line of counters. The program ends with its input, and the kernel then fails
 * every request.
 *
 *   limit IOPS BYTES_PER_S LATENCY_US FLUSH_COSTS   0 is no limit
 *   fail KIND AFTER TIMES [HEX...]                  only requests whose data contains HEX count
 *   stall MS                                        0 ends a stall
 *   count
 *
 * RECORD_FD gets each write and flush as it completes: offset and length as two 64-bit numbers,
 * then the data. A flush has no length. */
#define FUSE_USE_VERSION 35
#include <errno.h>
#include <fuse3/fuse_lowlevel.h>
#include <inttypes.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S UINT64_C(1000000000)
#define BURST_NS (NS_PER_S / 10)

enum { QUEUE_MAX = 1024, REQUEST_BYTES_MAX = 256 << 10, PATTERN_BYTES_MAX = 64, LINE_BYTES = 512 };
enum kind { READ, WRITE, FLUSH, KINDS };

struct request {
    fuse_req_t handle;
    enum kind kind;
    bool fails;
    uint64_t offset, bytes, due_ns;
};

struct device {
    uint8_t *image;
    uint64_t bytes;
    int record_fd;
    uint64_t iops, bytes_per_s, latency_ns, flush_costs;
    uint64_t requests_spent_ns, bytes_spent_ns; /* until when each allowance is used up */
    uint64_t stall_end_ns;
    struct {
        uint64_t kind, after, times;
        uint8_t pattern[PATTERN_BYTES_MAX];
        size_t pattern_bytes;
    } fault;
    struct request queue[QUEUE_MAX];
    uint64_t head, tail;
    uint64_t done[KINDS], done_bytes[KINDS], failed;
};

static void die(const char *what)
{
    perror(what);
    _Exit(1);
}

static uint64_t now_ns(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* --- requests --------------------------------------------------------------------------------- */

static void record(const struct device *d, const struct request *r)
{
    uint64_t head[] = {r->offset, r->bytes};
    const struct iovec parts[] = {{head, sizeof head}, {d->image + r->offset, r->bytes}};
    if (writev(d->record_fd, parts, 2) != (ssize_t)(sizeof head + r->bytes)) die("volume: record");
}

static void complete(struct device *d, const struct request *r)
{
    if (r->fails) {
        d->failed++;
        (void)fuse_reply_err(r->handle, EIO);
        return;
    }
    d->done[r->kind]++;
    d->done_bytes[r->kind] += r->bytes;
    if (r->kind != READ && d->record_fd >= 0) record(d, r);
    if (r->kind == READ) (void)fuse_reply_buf(r->handle, (char *)d->image + r->offset, r->bytes);
    if (r->kind == WRITE) (void)fuse_reply_write(r->handle, r->bytes);
    if (r->kind == FLUSH) (void)fuse_reply_err(r->handle, 0);
}

/* Returns when an allowance of `per_s` has covered `amount`. An idle device saves up BURST_NS. */
static uint64_t spend(uint64_t *spent_ns, uint64_t amount, uint64_t per_s, uint64_t now)
{
    if (per_s == 0) return now;
    *spent_ns = later(*spent_ns, now - BURST_NS) + amount * NS_PER_S / per_s;
    return later(*spent_ns, now);
}

static bool is_chosen(struct device *d, const struct request *r, const void *data)
{
    if (d->fault.times == 0 || d->fault.kind != r->kind) return false;
    if (memmem(data, r->bytes, d->fault.pattern, d->fault.pattern_bytes) == NULL) return false;
    if (d->fault.after > 0) {
        d->fault.after--;
        return false;
    }
    d->fault.times--;
    return true;
}

static void submit(struct device *d, struct request r, const void *data)
{
    const uint64_t now = now_ns();
    if (r.offset + r.bytes > d->bytes || d->tail - d->head == QUEUE_MAX) die("volume: request");
    r.fails = is_chosen(d, &r, data);
    if (r.kind == WRITE && !r.fails) memcpy(d->image + r.offset, data, r.bytes);
    if (r.kind != FLUSH || d->flush_costs) {
        r.due_ns = d->latency_ns + later(spend(&d->requests_spent_ns, 1, d->iops, now),
                                         spend(&d->bytes_spent_ns, r.bytes, d->bytes_per_s, now));
    } else if (now >= d->stall_end_ns) {
        complete(d, &r);
        return;
    }
    d->queue[d->tail++ % QUEUE_MAX] = r;
}

/* Completes the requests that are due. Returns the nanoseconds until the next one is. */
static uint64_t complete_due(struct device *d)
{
    for (; d->head < d->tail; d->head++) {
        const struct request *r = &d->queue[d->head % QUEUE_MAX];
        const uint64_t due = later(r->due_ns, d->stall_end_ns);
        const uint64_t now = now_ns();
        if (due > now) return due - now;
        complete(d, r);
    }
    return 3600 * NS_PER_S;
}

/* --- FUSE ------------------------------------------------------------------------------------- */

static void on_init(void *arg, struct fuse_conn_info *connection)
{
    connection->max_write = REQUEST_BYTES_MAX;
    connection->max_background = connection->congestion_threshold = QUEUE_MAX / 2;
}

static void on_getattr(fuse_req_t handle, fuse_ino_t inode, struct fuse_file_info *file)
{
    const struct device *d = fuse_req_userdata(handle);
    const struct stat stat = {
        .st_ino = inode, .st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = (off_t)d->bytes};
    (void)fuse_reply_attr(handle, &stat, 1e9);
}

static void on_open(fuse_req_t handle, fuse_ino_t inode, struct fuse_file_info *file)
{
    file->direct_io = 1;
    (void)fuse_reply_open(handle, file);
}

static void on_read(fuse_req_t handle, fuse_ino_t inode, size_t bytes, off_t offset,
                    struct fuse_file_info *file)
{
    struct device *d = fuse_req_userdata(handle);
    submit(d, (struct request){handle, READ, false, (uint64_t)offset, bytes, 0}, d->image + offset);
}

static void on_write(fuse_req_t handle, fuse_ino_t inode, const char *data, size_t bytes,
                     off_t offset, struct fuse_file_info *file)
{
    submit(fuse_req_userdata(handle),
           (struct request){handle, WRITE, false, (uint64_t)offset, bytes, 0}, data);
}

static void on_fsync(fuse_req_t handle, fuse_ino_t inode, int data_only,
                     struct fuse_file_info *file)
{
    submit(fuse_req_userdata(handle), (struct request){.handle = handle, .kind = FLUSH}, "");
}

/* --- commands --------------------------------------------------------------------------------- */

static uint64_t next_number(char **at)
{
    return strtoull(*at, at, 10);
}

static void set_limits(struct device *d, char *at)
{
    d->iops = next_number(&at);
    d->bytes_per_s = next_number(&at);
    d->latency_ns = next_number(&at) * 1000;
    d->flush_costs = next_number(&at);
    d->requests_spent_ns = d->bytes_spent_ns = 0;
    /* A device does not wait for a core. Where this is refused, latencies are less exact. */
    const struct sched_param priority = {.sched_priority = d->iops > 0};
    (void)sched_setscheduler(0, d->iops > 0 ? SCHED_FIFO : SCHED_OTHER, &priority);
}

static void set_fault(struct device *d, char *at)
{
    d->fault.kind = next_number(&at);
    d->fault.after = next_number(&at);
    d->fault.times = next_number(&at);
    d->fault.pattern_bytes = 0;
    while (*at == ' ' && d->fault.pattern_bytes < PATTERN_BYTES_MAX)
        d->fault.pattern[d->fault.pattern_bytes++] = (uint8_t)strtoul(at, &at, 16);
}

/* Returns false at the end of the input. The caller sends one line, and waits for the response. */
static bool obey(struct device *d)
{
    char line[LINE_BYTES] = "";
    if (read(STDIN_FILENO, line, sizeof line - 1) <= 0) return false;
    char *at = line + strcspn(line, " \n");
    if (strncmp(line, "limit ", 6) == 0) set_limits(d, at);
    if (strncmp(line, "fail ", 5) == 0) set_fault(d, at);
    if (strncmp(line, "stall ", 6) == 0) d->stall_end_ns = now_ns() + next_number(&at) * 1000000;
    return dprintf(STDOUT_FILENO,
                   "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64
                   " %" PRIu64 "\n",
                   d->done[READ], d->done[WRITE], d->done[FLUSH], d->done_bytes[READ],
                   d->done_bytes[WRITE], d->failed, d->tail - d->head) > 0;
}

static void serve(struct device *d, struct fuse_session *session)
{
    struct fuse_buf buffer = {0};
    struct pollfd fds[] = {{STDIN_FILENO, POLLIN, 0}, {fuse_session_fd(session), POLLIN, 0}};
    for (;;) {
        const uint64_t ns = complete_due(d);
        const struct timespec timeout = {(time_t)(ns / NS_PER_S), (long)(ns % NS_PER_S)};
        if (ppoll(fds, 2, &timeout, NULL) <= 0) continue;
        if (fds[0].revents != 0 && !obey(d)) break;
        if (fds[1].revents == 0) continue;
        const int bytes = fuse_session_receive_buf(session, &buffer);
        if (bytes > 0) fuse_session_process_buf(session, &buffer);
        if (bytes == 0) fds[1].fd = -1; /* The loop device has been detached. */
    }
    free(buffer.mem);
}

int main(int argc, char **argv)
{
    static struct device d;
    static const struct fuse_lowlevel_ops ops = {.init = on_init,
                                                 .getattr = on_getattr,
                                                 .open = on_open,
                                                 .read = on_read,
                                                 .write = on_write,
                                                 .fsync = on_fsync};
    char mount[32];
    struct fuse_args args = FUSE_ARGS_INIT(1, argv);
    if (argc < 3) die("usage: volume FUSE_FD IMAGE_FD [RECORD_FD]");
    const int image_fd = (int)strtol(argv[2], NULL, 10);
    d.record_fd = argc > 3 ? (int)strtol(argv[3], NULL, 10) : -1;
    d.bytes = (uint64_t)lseek(image_fd, 0, SEEK_END);
    d.image = mmap(NULL, d.bytes, PROT_READ | PROT_WRITE, MAP_SHARED, image_fd, 0);
    if (d.image == MAP_FAILED) die("volume: image");
    /* An allocation must not wait for the write-back that this process serves. */
    (void)prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
    (void)snprintf(mount, sizeof mount, "/dev/fd/%s", argv[1]);
    struct fuse_session *session = fuse_session_new(&args, &ops, sizeof ops, &d);
    if (session == NULL || fuse_session_mount(session, mount) != 0) die("volume: FUSE");
    serve(&d, session);
    return 0;
}
