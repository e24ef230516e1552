/* A log file that makes room for itself: when it is full it gets a name with its time, and a new one begins.
 *
 * As lumberjack, which upstream uses, so that the same tools find the same files: NAME-2006-01-02T15-04-05.000.EXT beside
 * NAME.EXT, in UTC or local time, with ".gz" behind it once it is compressed. */
#ifndef OS_LOG_ROTATE_H
#define OS_LOG_ROTATE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/errmsg.h"
#include "env/clock.h"

struct log_rotation {
    uint64_t max_bytes;    /* of the file; a line that would lead beyond it goes into a new one */
    uint32_t max_age_days; /* older copies are deleted; 0: none is for its age */
    uint32_t max_backups;  /* so many copies are kept, the newest; 0: all */
    bool local_time;       /* in names; else UTC */
    bool compress;         /* copies, with gzip */
};

enum { LOG_ROTATION_BYTES_DEFAULT = 100 * 1024 * 1024 };

struct log_rotate;

/* Opens (or creates, mode 0600) the file and starts a thread that tends to the copies. `clock` must outlive it. Gives
 * `*out`, log_rotate_close() closes it. Errors: E_NOMEM, E_BUSY (no thread), what open() has. */
int log_rotate_open(const char *path, const struct log_rotation *how, const struct clock *clock,
                    struct log_rotate **out, struct errmsg *em);

/* Ends when the thread has finished with the copy it is at. */
void log_rotate_close(struct log_rotate *r);

/* Appends a line, to a new file if it does not fit; what cannot be written is lost. When a new file cannot be had the
 * old one goes on. Returns the bytes that were written. Any thread. */
size_t log_rotate_write(struct log_rotate *r, struct bytes line);

#endif
