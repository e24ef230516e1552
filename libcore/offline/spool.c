/* Temporary copies, and zstd streams between files; see spool.h. */
#include "offline/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include <zstd.h>
#include <zstd_errors.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "os/file_util.h"
#include "os/interrupt.h"
#include "wal/wal_fs.h"

/* The window bounds the memory of decompression. This is the limit of the zstd program too. */
enum { PIECE_BYTES = 1 << 18, WINDOW_LOG_MAX = 27, FRAME_HEADER_BYTES_MAX = 18 };

/* One pass over a file, through zstd, into a function. */
struct pump {
    const struct alloc *alloc;
    int from;
    ZSTD_CCtx *compressor; /* one of the two */
    ZSTD_DCtx *decompressor;
    int (*put)(struct pump *p, struct bytes piece);
    int to;
    uint64_t put_bytes;
    uint8_t *in, *out, *spare; /* PIECE_BYTES each */
    size_t pending;            /* the last result of zstd; 0: a frame has ended */
    const char *damage;        /* with E_CORRUPT */
};

static int damaged(struct pump *p, const char *how)
{
    p->damage = how;
    return E_CORRUPT;
}

static int put_to_file(struct pump *p, struct bytes piece)
{
    return file_write_fd(p->to, piece);
}

static int compare_with_file(struct pump *p, struct bytes piece)
{
    ASSERT(piece.len <= PIECE_BYTES);
    size_t got = 0;
    int rc = file_read_at(p->to, p->put_bytes, p->spare, piece.len, &got);
    if (rc < 0 || bytes_eq(bytes_of(p->spare, got), piece)) return rc;
    return damaged(p, "its content differs from the snapshot");
}

/* Passes on all that `in` yields. An empty `in` is the end of the file. */
static int pump_piece(struct pump *p, ZSTD_inBuffer in)
{
    const bool is_end = in.size == 0;
    bool more = !is_end || p->compressor != NULL;
    int rc = 0;
    while (rc == 0 && more) {
        ZSTD_outBuffer out = {p->out, PIECE_BYTES, 0};
        p->pending = p->compressor == NULL
                         ? ZSTD_decompressStream(p->decompressor, &out, &in)
                         : ZSTD_compressStream2(p->compressor, &out, &in,
                                                is_end ? ZSTD_e_end : ZSTD_e_continue);
        if (ZSTD_getErrorCode(p->pending) == ZSTD_error_memory_allocation) return E_NOMEM;
        if (ZSTD_isError(p->pending)) return damaged(p, ZSTD_getErrorName(p->pending));
        rc = p->put(p, bytes_of(p->out, out.pos));
        p->put_bytes += out.pos;
        more = in.pos < in.size || (p->pending > 0 && (is_end || out.pos == out.size));
    }
    return rc;
}

static int pump_all(struct pump *p)
{
    ASSERT((p->compressor == NULL) != (p->decompressor == NULL));
    p->in = alloc_new(p->alloc, 3 * PIECE_BYTES);
    if (p->in == NULL) return E_NOMEM;
    p->out = p->in + PIECE_BYTES;
    p->spare = p->out + PIECE_BYTES;
    size_t got = 1;
    int rc = 0;
    for (uint64_t at = 0; rc == 0 && got > 0; at += got) {
        rc = file_read_at(p->from, at, p->in, PIECE_BYTES, &got);
        if (rc == 0) rc = interrupt_check();
        if (rc == 0) rc = pump_piece(p, (ZSTD_inBuffer){p->in, got, 0});
    }
    alloc_free(p->alloc, p->in, 3 * PIECE_BYTES);
    return rc == 0 && p->pending > 0 ? damaged(p, "it is truncated") : rc;
}

static int decompress(struct pump *p)
{
    p->decompressor = ZSTD_createDCtx();
    if (p->decompressor == NULL) return E_NOMEM;
    (void)ZSTD_DCtx_setParameter(p->decompressor, ZSTD_d_windowLogMax, WINDOW_LOG_MAX);
    int rc = pump_all(p);
    (void)ZSTD_freeDCtx(p->decompressor);
    return rc;
}

static int compress(struct pump *p, uint64_t bytes)
{
    p->compressor = ZSTD_createCCtx();
    if (p->compressor == NULL) return E_NOMEM;
    (void)ZSTD_CCtx_setParameter(p->compressor, ZSTD_c_checksumFlag, 1);
    (void)ZSTD_CCtx_setPledgedSrcSize(p->compressor, bytes);
    int rc = pump_all(p);
    (void)ZSTD_freeCCtx(p->compressor);
    return rc;
}

int offline_spool_pack(const struct alloc *a, int from, int to, struct errmsg *em)
{
    ASSERT(from != to);
    struct pump forth = {.alloc = a, .from = from, .put = put_to_file, .to = to};
    struct pump back = {.alloc = a, .from = to, .put = compare_with_file, .to = from};
    struct stat st = {0};
    int rc = fstat(from, &st) < 0 ? err_from_errno(errno) : compress(&forth, (uint64_t)st.st_size);
    if (rc == 0) rc = decompress(&back);
    if (rc == 0 && back.put_bytes != (uint64_t)st.st_size) rc = damaged(&back, "it is truncated");
    if (rc < 0) errmsg_set(em, "%s", forth.damage != NULL ? forth.damage : err_text(rc));
    if (back.damage != NULL) errmsg_set(em, "the compressed file is damaged: %s", back.damage);
    return rc;
}

/* --- copies ----------------------------------------------------------------------------------- */

static const char *temp_dir(const struct offline_opts *o)
{
    return o->temp_dir != NULL ? o->temp_dir : "/tmp";
}

static int spool_open(const struct offline_opts *o, struct offline_spool *s, struct errmsg *em)
{
    int rc = file_open_nameless(temp_dir(o), &s->fd, em);
    if (rc < 0) errmsg_advise(em, rc, "set TMPDIR to a writable directory");
    if (rc == 0) (void)snprintf(s->path, sizeof s->path, "/proc/self/fd/%d", s->fd);
    return rc;
}

void offline_spool_close(struct offline_spool *s)
{
    if (s->path[0] != '\0') (void)close(s->fd);
    *s = (struct offline_spool){.fd = 0};
}

static int copy_all(const struct alloc *a, int from, int to)
{
    uint8_t *piece = alloc_new(a, PIECE_BYTES);
    int rc = piece == NULL ? E_NOMEM : 0;
    while (rc == 0) {
        ssize_t got = file_read_some(from, piece, PIECE_BYTES);
        if (got < 0) rc = (int)got;
        if (got <= 0) break;
        rc = file_write_fd(to, bytes_of(piece, (size_t)got));
    }
    alloc_free(a, piece, PIECE_BYTES);
    return rc;
}

int offline_spool_stdin(const struct offline_opts *o, struct offline_spool *s, struct errmsg *em)
{
    if (s->path[0] != '\0') return 0;
    int rc = spool_open(o, s, em);
    if (rc < 0) return rc;
    interrupt_end(); /* the read may block for good */
    rc = copy_all(o->alloc, STDIN_FILENO, s->fd);
    if (rc == 0) return 0;
    offline_spool_close(s);
    errmsg_set(em, "cannot copy standard input to %s: %s", temp_dir(o), err_text(rc));
    return rc;
}

static bool is_compressed(int fd)
{
    uint8_t head[4];
    size_t got = 0;
    if (file_read_at(fd, 0, head, sizeof head, &got) < 0 || got < sizeof head) return false;
    const uint32_t magic = endian_load_le32(head);
    return magic == ZSTD_MAGICNUMBER ||
           (magic & ZSTD_MAGIC_SKIPPABLE_MASK) == ZSTD_MAGIC_SKIPPABLE_START;
}

/* Returns the size that the first frame declares, or 0. */
static uint64_t declared_bytes(int fd)
{
    uint8_t head[FRAME_HEADER_BYTES_MAX];
    size_t got = 0;
    (void)file_read_at(fd, 0, head, sizeof head, &got);
    const uint64_t bytes = ZSTD_getFrameContentSize(head, got);
    return bytes == ZSTD_CONTENTSIZE_UNKNOWN || bytes == ZSTD_CONTENTSIZE_ERROR ? 0 : bytes;
}

static bool has_disk_for(const char *dir, uint64_t bytes)
{
    struct statfs fs;
    return access(dir, W_OK | X_OK) == 0 && statfs(dir, &fs) == 0 && fs.f_type != TMPFS_MAGIC &&
           (uint64_t)fs.f_bavail * (uint64_t)fs.f_frsize > bytes;
}

/* /tmp is often small, in memory, or read-only, while a backup was checked where it lies. */
static const char *unpack_dir(const struct offline_opts *o, const char *path, int fd,
                              struct wal_path *beside)
{
    const uint64_t bytes = declared_bytes(fd);
    if (o->temp_dir != NULL || has_disk_for(temp_dir(o), bytes)) return temp_dir(o);
    bool fits = wal_fs_parent(path, beside, NULL) == 0 && has_disk_for(beside->text, bytes);
    return fits ? beside->text : temp_dir(o);
}

static int unpack(const struct offline_opts *o, int from, const char *name, struct offline_spool *s,
                  struct errmsg *em)
{
    int rc = spool_open(o, s, em);
    if (rc < 0) return rc;
    struct pump p = {.alloc = o->alloc, .from = from, .put = put_to_file, .to = s->fd};
    rc = decompress(&p);
    if (rc == 0) return 1;
    offline_spool_close(s);
    if (p.damage != NULL) {
        errmsg_set(em, "%s: cannot decompress the file: %s; use another copy", name, p.damage);
        return rc;
    }
    errmsg_set(em, "%s: cannot decompress the file into %s: %s", name, temp_dir(o), err_text(rc));
    if (rc == E_NOSPACE) errmsg_advise(em, rc, "set TMPDIR to a directory with enough space");
    return rc;
}

int offline_spool_unpack(const struct offline_opts *o, const char *path, const char *name,
                         struct offline_spool *s, struct errmsg *em)
{
    int from = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (from < 0) return 0;
    int rc = 0;
    if (is_compressed(from)) {
        struct wal_path beside;
        struct offline_opts there = *o;
        there.temp_dir = unpack_dir(o, path, from, &beside);
        rc = unpack(&there, from, name, s, em);
    }
    (void)close(from);
    return rc;
}
