/* Hands a thread's file writes to the device in steps, instead of all at once at the next sync.
 *
 * It takes effect in a program whose pwrite() and writev() call steps_write(), as those of
 * cmd/etcd-server/writes.c do. Nothing becomes durable sooner, and no sync is left out. */
#ifndef OS_STEPS_H
#define OS_STEPS_H

#include <sys/types.h>
#include <sys/uio.h>

#include "base/pace.h"

/* The calling thread's writes follow `steps`, which is borrowed until a call with NULL. */
void steps_follow(const struct pace_steps *steps);

/* Returns the bytes that the calling thread has written in steps so far. */
uint64_t steps_written_bytes(void);

/* Writes as pwritev() does, or as writev() if `offset` is negative. */
typedef ssize_t (*steps_write_fn)(int fd, const struct iovec *v, int count, off_t offset);

/* Writes by one call of `put`, or by several if the thread follows steps. The result and errno are
 * those of a single call. If the device fails a step, the result is -1 with EIO, and the data may
 * be in the file nevertheless. A later sync of `fd` does not report the failure. Any thread. */
ssize_t steps_write(steps_write_fn put, int fd, const struct iovec *v, int count, off_t offset);

#endif
