/* A queue of records in memory and in a file, and the thread that delivers them; see spool.h.
 *
 * Every record in memory is older than every record in the file, since none is added to memory
 * while the file has any. In the file, each record follows its length. */
#include "cli/spool.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "os/file_util.h"
#include "os/signal.h"
#include "os/thread.h"

/* A consumer that empties half of the memory in this time is fast enough to be waited for. */
#define GRACE_NS (10 * UINT64_C(1000000))

enum {
    BLOCK_BYTES = 64 * 1024,   /* the unit in which the file's space is freed */
    MARGIN_BYTES = 1024 * 1024 /* of the file system, which the file never takes */
};

struct record {
    struct list link;
    struct buf body;
};

struct ring {
    int fd;                     /* -1: it is empty */
    uint64_t capacity;          /* a multiple of BLOCK_BYTES */
    uint64_t freed, head, tail; /* the bytes freed, read and written since the file was opened */
};

struct cli_spool {
    const struct alloc *alloc;
    cli_spool_fn deliver;
    void *arg;
    struct thread thread;
    bool has_thread;
    sigset_t signals; /* that the receiver blocks */

    struct mutex mutex; /* guards the rest */
    struct cond filled, emptied;
    struct list records;
    size_t memory_bytes;
    struct ring file;
    bool draining;
    int error;
};

/* --- the file --- */

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Returns the free space beyond the margin, or UINT64_MAX if the file system reports none. */
static uint64_t spare_bytes(int fd)
{
    struct statvfs disk;
    if (fstatvfs(fd, &disk) < 0 || disk.f_blocks == 0) return UINT64_MAX;
    const uint64_t free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
    return free_bytes - least(free_bytes, MARGIN_BYTES);
}

/* Passing RLIMIT_FSIZE is fatal. Btrfs counts a write as used space only much later, so the free
 * space at the start is a limit too. */
static bool ring_open(struct ring *r)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_FSIZE, &limit) < 0) return false;
    if (file_open_nameless(file_temp_dir("/tmp"), &r->fd, NULL) < 0) return false;
    const uint64_t most = least(limit.rlim_cur, spare_bytes(r->fd) / 2);
    r->capacity = least(CLI_SPOOL_FILE_BYTES_MAX, most) / BLOCK_BYTES * BLOCK_BYTES;
    return true;
}

/* As much stays free as the file takes. The consumer may write to the same file system, so its
 * free space is read each time. */
static bool ring_fits(const struct ring *r, uint64_t bytes)
{
    const uint64_t taken = r->tail + bytes - r->freed;
    return taken <= r->capacity && bytes + taken <= spare_bytes(r->fd);
}

/* If the file system cannot do this, the blocks count as taken until the file is empty. */
static void ring_free_blocks(struct ring *r)
{
    while (r->head - r->freed >= BLOCK_BYTES &&
           fallocate(r->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                     (off_t)(r->freed % r->capacity), BLOCK_BYTES) == 0)
        r->freed += BLOCK_BYTES;
}

static void ring_close(struct ring *r)
{
    if (r->fd >= 0) (void)close(r->fd);
    *r = (struct ring){.fd = -1};
}

static bool ring_write(const struct ring *r, uint64_t at, struct bytes data)
{
    const size_t first = (size_t)least(data.len, r->capacity - at % r->capacity);
    return file_write_at(r->fd, at % r->capacity, bytes_of(data.data, first)) == 0 &&
           (first == data.len ||
            file_write_at(r->fd, 0, bytes_of(data.data + first, data.len - first)) == 0);
}

static int ring_read(struct ring *r, void *out, size_t bytes)
{
    ASSERT(bytes <= r->tail - r->head);
    for (size_t done = 0, got = 0; done < bytes; done += got) {
        const uint64_t offset = (r->head + done) % r->capacity;
        const size_t len = (size_t)least(bytes - done, r->capacity - offset);
        if (file_read_at(r->fd, offset, (uint8_t *)out + done, len, &got) < 0 || got < len)
            return E_IO;
    }
    r->head += bytes;
    return 0;
}

static bool ring_put(struct ring *r, struct bytes record)
{
    const struct bytes length = bytes_of(&record.len, sizeof record.len);
    if (r->fd < 0 && !ring_open(r)) return false;
    const uint64_t bytes = length.len + record.len;
    const bool written = ring_fits(r, bytes) && ring_write(r, r->tail, length) &&
                         ring_write(r, r->tail + length.len, record);
    if (written) r->tail += bytes;
    if (r->head == r->tail) ring_close(r);
    return written;
}

static int ring_take(struct ring *r, struct buf *out)
{
    size_t len = 0;
    int rc = ring_read(r, &len, sizeof len);
    if (rc == 0) rc = len <= r->tail - r->head ? buf_reserve(out, len) : E_IO;
    if (rc == 0) rc = ring_read(r, out->data, len);
    if (rc == 0) out->len = len;
    ring_free_blocks(r);
    if (r->head == r->tail) ring_close(r);
    return rc;
}

/* --- memory --- */

static void memory_put(struct cli_spool *s, struct buf *body)
{
    struct record *r = alloc_new(s->alloc, sizeof *r);
    if (r == NULL) {
        s->error = E_NOMEM;
        return;
    }
    *r = (struct record){.body = *body};
    buf_init(body, body->alloc, body->bytes_max);
    list_push_back(&s->records, &r->link);
    s->memory_bytes += sizeof *r + r->body.cap;
}

static void memory_take(struct cli_spool *s, struct buf *out)
{
    struct record *r = LIST_OBJECT(list_pop_front(&s->records), struct record, link);
    *out = r->body;
    s->memory_bytes -= sizeof *r + r->body.cap;
    alloc_free(s->alloc, r, sizeof *r);
}

/* --- delivering --- */

/* Called with the mutex, which it releases meanwhile. */
static void deliver_first(struct cli_spool *s)
{
    struct buf record;
    int rc = 0;
    buf_init(&record, s->alloc, CLI_SPOOL_FILE_BYTES_MAX);
    if (list_empty(&s->records)) {
        rc = ring_take(&s->file, &record);
    } else {
        memory_take(s, &record);
    }
    if (s->memory_bytes <= CLI_SPOOL_MEMORY_BYTES / 2) cond_signal(&s->emptied);
    mutex_unlock(&s->mutex);
    if (rc == 0) rc = s->deliver(s->arg, buf_bytes(&record));
    buf_deinit(&record);
    mutex_lock(&s->mutex);
    if (rc != 0) s->error = rc;
}

static void deliver_until_drained(struct cli_spool *s)
{
    mutex_lock(&s->mutex);
    while (s->error == 0) {
        if (!list_empty(&s->records) || s->file.fd >= 0) {
            deliver_first(s);
        } else if (s->draining) {
            break;
        } else {
            cond_wait(&s->filled, &s->mutex);
        }
    }
    cond_signal(&s->emptied);
    mutex_unlock(&s->mutex);
}

/* A write to a closed pipe must raise SIGPIPE, as it would on the receiver's thread. */
static void run_thread(void *arg)
{
    struct cli_spool *s = arg;
    (void)signals_mask(SIG_SETMASK, s->signals);
    deliver_until_drained(s);
}

/* --- the receiver --- */

static bool start_thread(struct cli_spool *s)
{
    s->signals = signals_mask(SIG_BLOCK, SIGNALS(0));
    s->has_thread = thread_start(&s->thread, "spool", run_thread, s, NULL) == 0;
    return s->has_thread;
}

static void enqueue(struct cli_spool *s, struct buf *record)
{
    size_t bytes_max = CLI_SPOOL_MEMORY_BYTES;
    if (s->file.fd < 0 && s->memory_bytes > bytes_max) {
        (void)cond_wait_for(&s->emptied, &s->mutex, GRACE_NS);
        bytes_max /= 2;
    }
    while (s->error == 0) {
        if (s->file.fd < 0 && s->memory_bytes <= bytes_max) {
            memory_put(s, record);
            return;
        }
        if (ring_put(&s->file, buf_bytes(record))) return;
        cond_wait(&s->emptied, &s->mutex);
    }
}

int cli_spool_put(struct cli_spool *s, struct buf *record)
{
    if (!s->has_thread && !start_thread(s)) {
        if (cli_spool_drain(s) == 0) s->error = s->deliver(s->arg, buf_bytes(record));
        buf_reset(record);
        return s->error;
    }
    mutex_lock(&s->mutex);
    enqueue(s, record);
    const int rc = s->error;
    mutex_unlock(&s->mutex);
    cond_signal(&s->filled);
    buf_reset(record);
    return rc;
}

bool cli_spool_hold(struct cli_spool *s, struct bytes record)
{
    ASSERT(!s->has_thread);
    return ring_put(&s->file, record);
}

int cli_spool_drain(struct cli_spool *s)
{
    mutex_lock(&s->mutex);
    s->draining = true;
    cond_signal(&s->filled);
    mutex_unlock(&s->mutex);
    if (s->has_thread) {
        thread_join(&s->thread);
    } else {
        deliver_until_drained(s);
    }
    s->has_thread = s->draining = false;
    return s->error;
}

struct cli_spool *cli_spool_new(const struct alloc *alloc, cli_spool_fn deliver, void *arg)
{
    struct cli_spool *s = alloc_new(alloc, sizeof *s);
    if (s == NULL) return NULL;
    *s = (struct cli_spool){.alloc = alloc, .deliver = deliver, .arg = arg, .file.fd = -1};
    mutex_init(&s->mutex);
    cond_init(&s->filled);
    cond_init(&s->emptied);
    list_init(&s->records);
    return s;
}

void cli_spool_free(struct cli_spool *s)
{
    if (s == NULL) return;
    ASSERT(!s->has_thread);
    while (!list_empty(&s->records)) {
        struct buf undelivered;
        memory_take(s, &undelivered);
        buf_deinit(&undelivered);
    }
    ring_close(&s->file);
    cond_deinit(&s->emptied);
    cond_deinit(&s->filled);
    mutex_deinit(&s->mutex);
    alloc_free(s->alloc, s, sizeof *s);
}
