/* A queue between a command that receives data and a consumer that may be slow, such as a pipe or
 * the command of a watch. The server keeps history only until its next compaction, so the receiver
 * must not wait for the consumer.
 *
 * The receiver puts records, and a thread of the spool delivers them in order, as soon as the
 * consumer takes them. The oldest records wait in memory. Further ones go to a private file without
 * a name in TMPDIR, which is used as a ring and is closed whenever it is empty. Its blocks are
 * freed as they are delivered, and it takes at most half of the space that is free for it, now or
 * when it was opened. If the file is full or cannot be written, the receiver waits after all.
 *
 * Records can also be held back in that file, to be delivered or dropped together.
 *
 * Thread: all functions belong to the receiver. */
#ifndef CLI_SPOOL_H
#define CLI_SPOOL_H

#include "base/buf.h"

enum { CLI_SPOOL_MEMORY_BYTES = 1024 * 1024, CLI_SPOOL_FILE_BYTES_MAX = 128 * 1024 * 1024 };

struct cli_spool;

/* Delivers one borrowed record, on either thread, with the receiver's signal mask. Any result but 0
 * is the spool's error, and ends the deliveries. */
typedef int (*cli_spool_fn)(void *arg, struct bytes record);

/* Gives a spool, or NULL without memory. `alloc` must be thread-safe, and outlive it. */
struct cli_spool *cli_spool_new(const struct alloc *alloc, cli_spool_fn deliver, void *arg);
/* Drops the records that are held. Those that were put must have been drained. NULL is allowed. */
void cli_spool_free(struct cli_spool *s);

/* Queues the content of `record`, and leaves that empty. If no thread can be started, delivers it
 * before returning. Returns 0 or the spool's error, which may also be E_NOMEM or E_IO. */
int cli_spool_put(struct cli_spool *s, struct buf *record);

/* Copies a record to the file, and starts no delivery. Returns false if the record does not fit. */
bool cli_spool_hold(struct cli_spool *s, struct bytes record);

/* Waits until all records are delivered and the thread has ended. The spool can be used again.
 * Returns as cli_spool_put(). */
int cli_spool_drain(struct cli_spool *s);

#endif
