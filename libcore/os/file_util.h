/* Small jobs on whole files over any `struct disk`, and on descriptors. Any thread.
 *
 * The functions on descriptors wait even if O_NONBLOCK is set, as it is when Node.js shares a pipe.
 * stdio fails then, so the programs do not use it for standard input, output or error. */
#ifndef OS_FILE_UTIL_H
#define OS_FILE_UTIL_H

#include <sys/types.h>

#include "base/buf.h"
#include "base/errmsg.h"
#include "env/disk.h"

/* Appends the file's content. E_TOOBIG when it does not fit in `out`'s bound; E_NOENT, E_ACCES,
 * ...; the file is named in `em`. On error `out` is as before. */
int file_read_all(const struct disk *d, const char *path, struct buf *out, struct errmsg *em);

/* The same from an open descriptor, a pipe or terminal: until its end. */
int file_read_fd(int fd, struct buf *out, struct errmsg *em);

/* Makes the folder and those above it that are missing, mode 0700 (or `mode`). */
int file_mkdir_all(const struct disk *d, const char *path, uint32_t mode, struct errmsg *em);

/* Replaces the file in one step: written and synced under PATH.tmp, renamed, folder synced. On
 * error the old content stands; when only the folder's sync failed, the new one does, but may not
 * survive a crash. */
int file_write_atomic(const struct disk *d, const char *path, struct bytes content, uint32_t mode,
                      struct errmsg *em);

/* Returns TMPDIR, or `fallback` if that is unset or empty. */
const char *file_temp_dir(const char *fallback);

/* Gives `*fd`, a new file in `dir` that has no name and mode 0600, open for reading and writing. */
int file_open_nameless(const char *dir, int *fd, struct errmsg *em);

/* Reads `len` bytes of a file from `offset`; `*got` is less only at its end. Errors: E_IO, ... */
int file_read_at(int fd, uint64_t offset, void *data, size_t len, size_t *got);

/* Writes all of `data` to a file at `offset`. Errors: E_NOSPACE, E_IO, ... */
int file_write_at(int fd, uint64_t offset, struct bytes data);

/* As read() and write(), but a signal does not interrupt them, and a failure is an E_ code. */
ssize_t file_read_some(int fd, void *data, size_t len);
ssize_t file_write_some(int fd, struct bytes data);

/* Writes all of `data` to a descriptor (stdout, a pipe), also in a signal handler.
 * Errors: E_CLOSED, E_NOSPACE, E_IO. */
int file_write_fd(int fd, struct bytes data);

/* The same for a formatted message, which is truncated at 8 KiB. Not for a signal handler. */
int file_printf(int fd, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
