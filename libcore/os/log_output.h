/* One place that log lines go to: a stream, a file, a file that makes room for itself, or systemd's journal. */
#ifndef OS_LOG_OUTPUT_H
#define OS_LOG_OUTPUT_H

#include <limits.h>

#include "base/bytes.h"
#include "base/errmsg.h"
#include "base/log.h"
#include "os/log_rotate.h"

struct log_output {
    int fd;                     /* -1 when the file tends to itself */
    struct log_rotate *rotated; /* owned; or NULL */
    bool journal;
};

struct log_output_opts {
    const struct log_rotation *rotation; /* of files; NULL: they grow */
    const struct clock *clock;           /* must outlive the output */
    const char *journal_socket;          /* NULL: the system's */
    bool owner_only; /* a new file gets mode 0600, as a rotated one always does */
};

/* "stdout", "stderr", "systemd/journal" or a path that is appended to. Gives `*out`, log_output_close() closes it.
 * Errors: what open() or connect() has, with upstream's words; E_NOMEM. */
int log_output_open(const char *name, const struct log_output_opts *opts, struct log_output *out,
                    struct errmsg *em);
void log_output_close(struct log_output *o);

/* Returns the error that log_output_open() would, as far as permissions show it, but opens and
 * creates nothing. The directory `coming` counts as created. */
int log_output_check(const char *name, const struct log_output_opts *opts, const char *coming,
                     struct errmsg *em);

/* Returns whether `name`, as log_output_open() takes it, is a file; `path` is then its path. */
bool log_output_path(const char *name, char path[PATH_MAX]);

/* Returns whether rotation applies to `path`. It does not to a pipe, a device, or the name of a
 * descriptor such as /dev/stdout, whose file belongs to the process that opened it. */
bool log_output_rotates(const char *path);

/* True when a write may wait for another process: the output is not a regular file. */
bool log_output_may_block(const struct log_output *o);

/* A whole line, its newline with it; what cannot be written is lost. Returns the bytes that were
 * written. Any thread. */
size_t log_output_write(const struct log_output *o, enum log_level level, struct bytes line);

#endif
