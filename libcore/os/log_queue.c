/* See log_queue.h. Rejected: O_NONBLOCK on the output, which would also change it for every other
 * process that shares it, and would cut lines in two. */
#include "os/log_queue.h"

#include <string.h>

#include "base/err.h"
#include "os/heap.h"
#include "os/thread.h"

struct line {
    struct list link; /* first */
    enum log_level level;
    size_t len;
    uint8_t text[];
};

struct log_queue {
    const struct log_output *output;
    log_dropped_fn dropped;
    void *arg;
    struct thread thread;
    struct mutex mutex; /* guards the rest; not held while writing */
    struct cond filled, written;
    struct list lines;
    size_t bytes; /* of the lines, including the one being written */
    uint64_t dropped_count, written_count;
    uint64_t lost_count; /* dropped_count, but never reset */
    bool torn;           /* the output ends in a part of a line; only the thread uses this */
    bool closed;
    bool stuck; /* a flush has given up, and nothing was written since */
};

/* Returns whether the whole line was written. A full disk may take a part of one. */
static bool write_line(struct log_queue *q, const struct line *line)
{
    if (q->torn && log_output_write(q->output, line->level, bytes_str("\n")) == 0) return false;
    size_t written = log_output_write(q->output, line->level, bytes_of(line->text, line->len));
    q->torn = written > 0 && written < line->len;
    return written == line->len;
}

static void write_first(struct log_queue *q)
{
    struct line *line = (struct line *)(void *)list_pop_front(&q->lines);
    size_t bytes = sizeof *line + line->len;
    mutex_unlock(&q->mutex);
    bool whole = write_line(q, line);
    alloc_free(&os_heap, line, bytes);
    mutex_lock(&q->mutex);
    q->dropped_count += !whole;
    q->lost_count += !whole;
    /* Reported when half of the queue is free, so that one overflow makes one report. */
    if (whole && q->dropped_count > 0 && q->bytes - bytes <= LOG_QUEUE_BYTES_MAX / 2) {
        uint64_t count = q->dropped_count;
        q->dropped_count = 0;
        mutex_unlock(&q->mutex);
        q->dropped(q->arg, q->output, count);
        mutex_lock(&q->mutex);
    }
    q->bytes -= bytes;
    q->written_count++;
    q->stuck = false;
    cond_broadcast(&q->written);
}

static void run(void *arg)
{
    struct log_queue *q = arg;
    mutex_lock(&q->mutex);
    while (!q->closed) {
        if (list_empty(&q->lines))
            cond_wait(&q->filled, &q->mutex);
        else
            write_first(q);
    }
    mutex_unlock(&q->mutex);
}

static void queue_free(struct log_queue *q)
{
    cond_deinit(&q->filled);
    cond_deinit(&q->written);
    mutex_deinit(&q->mutex);
    alloc_free(&os_heap, q, sizeof *q);
}

int log_queue_open(const struct log_output *output, log_dropped_fn dropped, void *arg,
                   struct log_queue **out, struct errmsg *em)
{
    struct log_queue *q = alloc_new(&os_heap, sizeof *q);
    if (q == NULL) return E_NOMEM;
    *q = (struct log_queue){.output = output, .dropped = dropped, .arg = arg};
    mutex_init(&q->mutex);
    cond_init(&q->filled);
    cond_init(&q->written);
    list_init(&q->lines);
    int rc = thread_start(&q->thread, "log", run, q, em);
    if (rc < 0) {
        queue_free(q);
        return rc;
    }
    *out = q;
    return 0;
}

void log_queue_put(struct log_queue *q, enum log_level level, struct bytes line)
{
    size_t bytes = sizeof(struct line) + line.len;
    mutex_lock(&q->mutex);
    /* The line that says why the process ends is worth exceeding the limit. */
    bool fits = q->bytes + bytes <= LOG_QUEUE_BYTES_MAX || level == LOG_FATAL;
    struct line *copy = fits ? alloc_new(&os_heap, bytes) : NULL;
    if (copy == NULL) {
        q->dropped_count++;
        q->lost_count++;
    } else {
        copy->level = level;
        copy->len = line.len;
        memcpy(copy->text, line.data, line.len);
        list_push_back(&q->lines, &copy->link);
        q->bytes += bytes;
        cond_signal(&q->filled);
    }
    mutex_unlock(&q->mutex);
}

uint64_t log_queue_lost(struct log_queue *q)
{
    mutex_lock(&q->mutex);
    uint64_t count = q->lost_count;
    mutex_unlock(&q->mutex);
    return count;
}

bool log_queue_flush(struct log_queue *q)
{
    mutex_lock(&q->mutex);
    while (q->bytes > 0 && !q->stuck) {
        uint64_t before = q->written_count;
        bool woken = cond_wait_for(&q->written, &q->mutex, LOG_QUEUE_PATIENCE_MS * 1000000ULL);
        q->stuck = !woken && q->written_count == before;
    }
    bool flushed = q->bytes == 0;
    mutex_unlock(&q->mutex);
    return flushed;
}

bool log_queue_close(struct log_queue *q)
{
    if (q == NULL) return true;
    if (!log_queue_flush(q)) return false;
    mutex_lock(&q->mutex);
    q->closed = true;
    cond_signal(&q->filled);
    mutex_unlock(&q->mutex);
    thread_join(&q->thread);
    queue_free(q);
    return true;
}
