/* The digest behind a snapshot, piece by piece. */
#include "offline/snap_digest.h"

#include "base/err.h"
#include "bbolt/bbolt.h"

enum { PIECE_BYTES = 1 << 18 };

static void *trailer_begin(void)
{
    return sha256_new();
}

static void trailer_put(void *state, struct bytes piece)
{
    sha256_put(state, piece);
}

static void trailer_end(void *state, uint8_t *out)
{
    sha256_end(state, out);
    sha256_free(state);
}

const struct convert_digest offline_snap_trailer = {trailer_begin, trailer_put, trailer_end};

static int hash_file(const struct disk *d, struct disk_file *f, uint64_t size_bytes,
                     const struct offline_snap_origin *origin, uint8_t *piece, struct sha256 *s)
{
    for (uint64_t at = 0; at < size_bytes;) {
        size_t got = 0;
        size_t want = size_bytes - at < PIECE_BYTES ? (size_t)(size_bytes - at) : PIECE_BYTES;
        int rc = d->read(d->arg, f, at, piece, want, &got);
        if (rc < 0) return rc;
        if (got < want) return E_EOF;
        if (at == 0 && origin != NULL && got / 2 >= origin->page_bytes) {
            bbolt_renumber(piece, origin->txn_id);
            bbolt_renumber(piece + origin->page_bytes, origin->txn_id - 1);
        }
        sha256_put(s, bytes_of(piece, got));
        at += got;
    }
    return 0;
}

static int digests(const struct disk *d, const struct alloc *a, struct disk_file *f,
                   uint64_t size_bytes, const struct offline_snap_origin *origin,
                   struct offline_digests *out)
{
    size_t got = 0;
    int rc = d->read(d->arg, f, size_bytes, out->stored, SHA256_BYTES, &got);
    if (rc < 0) return rc;
    if (got < SHA256_BYTES) return E_EOF;
    uint8_t *piece = alloc_lined(a, PIECE_BYTES);
    struct sha256 *s = sha256_new();
    rc = piece == NULL || s == NULL ? E_NOMEM : hash_file(d, f, size_bytes, origin, piece, s);
    if (rc == 0) sha256_end(s, out->computed);
    sha256_free(s);
    alloc_lined_free(a, piece, PIECE_BYTES);
    return rc;
}

int offline_snap_digests(const struct disk *d, const struct alloc *a, struct disk_file *f,
                         uint64_t size_bytes, struct offline_digests *out)
{
    return digests(d, a, f, size_bytes, NULL, out);
}

bool offline_snap_was(const struct disk *d, const struct alloc *a, struct disk_file *f,
                      uint64_t size_bytes, struct offline_snap_origin origin)
{
    struct offline_digests both;
    return digests(d, a, f, size_bytes, &origin, &both) == 0 &&
           memcmp(both.stored, both.computed, SHA256_BYTES) == 0;
}

int offline_snap_digest(const struct disk *d, const struct alloc *a, struct disk_file *f,
                        uint64_t size_bytes, struct errmsg *em)
{
    struct offline_digests both;
    int rc = offline_snap_digests(d, a, f, size_bytes, &both);
    if (rc < 0 || memcmp(both.stored, both.computed, SHA256_BYTES) == 0) return rc;
    errmsg_set(em, "snapshot checksum mismatch (SHA-256)");
    return E_CORRUPT;
}
