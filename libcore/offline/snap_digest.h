/* The SHA-256 that stands behind a file of `snapshot save`. */
#ifndef OFFLINE_SNAP_DIGEST_H
#define OFFLINE_SNAP_DIGEST_H

#include "base/alloc.h"
#include "base/errmsg.h"
#include "convert/copy.h"
#include "env/disk.h"
#include "os/sha256.h"

/* Gives a copy its SHA-256. */
extern const struct convert_digest offline_snap_trailer;

struct offline_digests {
    uint8_t stored[SHA256_BYTES], computed[SHA256_BYTES];
};

/* Reads the 32 bytes at `size_bytes` of `f`, and hashes those before. Any thread. Errors: E_EOF; E_NOMEM; of the disk. */
int offline_snap_digests(const struct disk *d, const struct alloc *a, struct disk_file *f,
                         uint64_t size_bytes, struct offline_digests *out);

/* Whether the 32 bytes at `size_bytes` of `f` are the digest of those before. Errors: E_CORRUPT they are not; E_NOMEM; of the disk. */
int offline_snap_digest(const struct disk *d, const struct alloc *a, struct disk_file *f,
                        uint64_t size_bytes, struct errmsg *em);

struct offline_snap_origin {
    uint64_t txn_id; /* in page 0; page 1 had the one before */
    uint32_t page_bytes;
};

/* Returns whether that digest is right once the meta pages have their original transaction numbers
 * again. Returns false after an error. */
bool offline_snap_was(const struct disk *d, const struct alloc *a, struct disk_file *f,
                      uint64_t size_bytes, struct offline_snap_origin origin);

#endif
