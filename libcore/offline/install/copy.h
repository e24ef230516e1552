/* Copies a restored member's files to the volumes on which they will be installed.
 * Thread: one at a time. */
#ifndef OFFLINE_INSTALL_COPY_H
#define OFFLINE_INSTALL_COPY_H

#include "offline/install/swap.h"

/* Both write and sync the files of member/snap and member/wal as the generation OFFLINE_STAGED. The
 * space for a file is reserved before it is written.
 * Errors: E_NOSPACE; E_NOMEM; those of the disk. */

/* Reads the data directory `source`. */
int offline__stage_directory(const struct offline_swap *s, const char *source, struct errmsg *em);

/* Reads a tar archive of one data directory, in the POSIX or GNU format. It skips links, sparse
 * files and names that do not fit into a header, so the caller must check what has arrived.
 * Errors: also E_CORRUPT it is not one, or is truncated. */
int offline__stage_tar(const struct offline_swap *s, int fd, struct errmsg *em);

#endif
