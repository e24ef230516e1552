/* A thread that writes the log lines of an output that may block: a pipe, a socket or a terminal.
 *
 * Lines wait in a bounded queue. When it is full they are dropped and counted, so a reader that has
 * stopped never holds up the threads that log. */
#ifndef OS_LOG_QUEUE_H
#define OS_LOG_QUEUE_H

#include "base/errmsg.h"
#include "os/log_output.h"

enum {
    LOG_QUEUE_BYTES_MAX = 1024 * 1024,
    LOG_QUEUE_PATIENCE_MS = 500 /* that a flush waits without any line being written */
};

struct log_queue;

/* Called on the queue's thread when lines were dropped and the output takes lines again. */
typedef void (*log_dropped_fn)(void *arg, const struct log_output *output, uint64_t count);

/* Starts the thread; borrows `output` and `arg` until log_queue_close() has returned true.
 * Errors: E_NOMEM, E_BUSY. */
int log_queue_open(const struct log_output *output, log_dropped_fn dropped, void *arg,
                   struct log_queue **out, struct errmsg *em);

/* Queues a copy of the line, or drops it. Never blocks. Any thread. */
void log_queue_put(struct log_queue *q, enum log_level level, struct bytes line);

/* Returns how many lines were dropped, or not taken whole by the output. Any thread. */
uint64_t log_queue_lost(struct log_queue *q);

/* Waits while queued lines are being written. Returns false if the output is stuck. Any thread. */
bool log_queue_flush(struct log_queue *q);

/* Flushes, ends the thread and frees `q`. Returns false if the output is stuck: the thread then
 * stays until the process ends. NULL is allowed. */
bool log_queue_close(struct log_queue *q);

#endif
