/* A response in a temporary file; see spool_file.h. */
#include "rpc/send/spool_file.h"

#include <unistd.h>

#include "base/assert.h"
#include "os/file_util.h"
#include "rpc/rpc_int.h"
#include "rpc/send/reader.h"

enum { BUFFER_BYTES = 512 * 1024 };

struct rpc_spool_file {
    struct rpc_job job; /* first */
    struct rpc_thread *t;
    void (*wake)(struct rpc_thread *t, void *arg); /* NULL: the owner has gone */
    void *wake_arg;
    bool busy;     /* a worker has the fields from `fd` on */
    bool begun;    /* bytes were taken from the source, */
    bool complete; /* all of them */
    bool awaited;  /* by a pull */
    bool unusable;

    int fd;
    int error;
    uint64_t read_bytes;
    size_t at, len; /* in `buffer` */
    uint8_t buffer[BUFFER_BYTES];
};

static struct rpc_spool_file *file_of(struct rpc_job *job)
{
    return (struct rpc_spool_file *)(void *)job;
}

/* --- on a worker --- */

static void work_open(struct rpc_job *job)
{
    struct rpc_spool_file *f = file_of(job);
    f->error = file_open_nameless(f->t->member->readers->dir, &f->fd, NULL);
}

static void work_write(struct rpc_job *job)
{
    struct rpc_spool_file *f = file_of(job);
    f->error = file_write_fd(f->fd, bytes_of(f->buffer, f->len));
    f->len = 0;
}

static void work_read(struct rpc_job *job)
{
    struct rpc_spool_file *f = file_of(job);
    f->at = f->len = 0;
    if (file_read_at(f->fd, f->read_bytes, f->buffer, sizeof f->buffer, &f->len) < 0 || f->len == 0)
        f->error = E_IO;
    f->read_bytes += f->len;
}

static void work_close(struct rpc_job *job)
{
    struct rpc_spool_file *f = file_of(job);
    (void)close(f->fd);
    f->fd = -1;
}

/* --- on the I/O thread --- */

static void begin_job(struct rpc_spool_file *f, void (*work)(struct rpc_job *job))
{
    ASSERT(!f->busy);
    f->busy = true;
    f->job.work = work;
    rpc__pending_add(f->t, 1);
    f->t->member->work(f->t->member->arg, &f->job);
}

static void dispose(struct rpc_spool_file *f)
{
    if (f->fd >= 0) {
        begin_job(f, work_close);
        return;
    }
    alloc_free(f->t->alloc, f, sizeof *f);
}

static void worked(struct task *task)
{
    struct rpc_spool_file *f = (struct rpc_spool_file *)(void *)task;
    struct rpc_thread *t = f->t;
    f->busy = false;
    f->unusable = f->fd < 0;
    if (f->wake == NULL) {
        dispose(f);
    } else if (f->awaited && f->complete) {
        f->awaited = false;
        f->wake(t, f->wake_arg);
    }
    rpc__pending_add(t, -1);
}

struct rpc_spool_file *rpc__spool_file_new(struct rpc_thread *t,
                                           void (*wake)(struct rpc_thread *t, void *arg), void *arg)
{
    struct rpc_spool_file *f = alloc_zero(t->alloc, sizeof *f);
    if (f == NULL) return NULL;
    f->job.wait.task.run = worked;
    f->job.wait.loop = t->loop;
    f->t = t;
    f->wake = wake;
    f->wake_arg = arg;
    f->fd = -1;
    begin_job(f, work_open);
    return f;
}

void rpc__spool_file_free(struct rpc_spool_file *f)
{
    if (f == NULL) return;
    f->wake = NULL;
    if (!f->busy) dispose(f);
}

bool rpc__spool_file_is_usable(const struct rpc_spool_file *f)
{
    return !f->unusable;
}

bool rpc__spool_file_has_begun(const struct rpc_spool_file *f)
{
    return f->begun;
}

int rpc__spool_file_fill(struct rpc_spool_file *f, const struct grpc_source *source)
{
    ASSERT(!f->unusable && !f->complete);
    if (f->busy) return 0;
    if (f->error < 0) return f->error;
    uint64_t left = source->len;
    while (left > 0 && f->len < BUFFER_BYTES) {
        const size_t cap = left < BUFFER_BYTES - f->len ? (size_t)left : BUFFER_BYTES - f->len;
        int rc = source->pull(source->arg, f->buffer + f->len, cap);
        if (rc == E_AGAIN) return 0;
        if (rc <= 0) return rc == 0 ? E_IO : rc;
        f->begun = true;
        f->len += (size_t)rc;
        left -= (uint64_t)rc;
    }
    f->complete = left == 0;
    begin_job(f, work_write);
    return 0;
}

int rpc__spool_file_pull(struct rpc_spool_file *f, uint8_t *out, size_t cap)
{
    ASSERT(f->begun);
    const bool ready = f->complete && !f->busy;
    if (ready && f->error < 0) return f->error;
    if (!ready || f->at == f->len) {
        f->awaited = true;
        if (ready) begin_job(f, work_read);
        return E_AGAIN;
    }
    const size_t n = f->len - f->at < cap ? f->len - f->at : cap;
    memcpy(out, f->buffer + f->at, n);
    f->at += n;
    return (int)n;
}
