/* Temporary copies of snapshots that cannot be read in place: standard input, and zstd-compressed
 * files. A copy has no name, so it vanishes however the program ends. Memory does not grow with the
 * file. Thread: one at a time. */
#ifndef OFFLINE_SPOOL_H
#define OFFLINE_SPOOL_H

#include "offline/db_file.h"

/* All zero: there is no copy. */
struct offline_spool {
    char path[32]; /* opens the copy, in this process only */
    int fd;
};

/* Copies standard input into `o->temp_dir`, unless `*s` holds it already.
 *
 * Owner: gives `*s` (offline_spool_close()).   Errors: E_NOSPACE, E_IO, E_NOMEM, ... */
int offline_spool_stdin(const struct offline_opts *o, struct offline_spool *s, struct errmsg *em);

/* If `path` is zstd-compressed, decompresses it into `o->temp_dir` and returns 1. Without that, it
 * uses /tmp, or the file's directory if only that is a disk with room. Returns 0 for any other
 * file, also one that cannot be read. Messages call the file `name`.
 *
 * Owner:  gives `*s` (offline_spool_close()) if it returns 1.
 * Errors: E_CORRUPT the file is damaged or incomplete; E_NOSPACE, E_IO, E_NOMEM, ... */
int offline_spool_unpack(const struct offline_opts *o, const char *path, const char *name,
                         struct offline_spool *s, struct errmsg *em);

void offline_spool_close(struct offline_spool *s);

/* Compresses the whole file `from` into the empty file `to`, and then checks that `to`, which must
 * be open for reading too, decompresses to the same bytes.
 *
 * Errors: E_CORRUPT it does not; E_NOSPACE, E_IO, E_NOMEM, ... */
int offline_spool_pack(const struct alloc *a, int from, int to, struct errmsg *em);

#endif
