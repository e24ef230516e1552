/* Files under a temporary name; see part_file.h. Only the holder of a file's lock renames or
 * deletes it. */
#include "os/part_file.h"

#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "os/disk.h"
#include "os/parallel.h"

enum { PIECE_BYTES = 64 * 1024 };

static bool has_name(const struct part_file *p)
{
    struct stat own;
    struct stat named;
    return fstat(os_disk_fd(p->file), &own) == 0 && stat(p->name, &named) == 0 &&
           own.st_dev == named.st_dev && own.st_ino == named.st_ino;
}

/* Opens and locks `p->name`. Without locks in the file system, the commit detects a collision. */
static int hold(struct part_file *p, unsigned flags)
{
    const struct disk *d = p->disk;
    int rc = d->open(d->arg, p->name, DISK_WRITE | flags, 0600, &p->file);
    if (rc < 0) return rc == E_EXIST ? E_LOCKED : rc;
    if (d->lock(d->arg, p->file, false) != E_LOCKED && has_name(p)) return 0;
    d->close(d->arg, p->file);
    p->file = NULL;
    return E_LOCKED;
}

int part_file_open(struct part_file *p, const struct disk *disk, const char *path,
                   struct errmsg *em)
{
    *p = (struct part_file){.disk = disk, .path = path};
    if (strlen(path) + sizeof ".part.NN" > sizeof p->name) {
        errmsg_set(em, "could not open %.64s...: its name is too long", path);
        return E_TOOBIG;
    }
    int rc = E_LOCKED;
    for (int i = 0; i < PART_FILE_WRITERS_MAX && rc == E_LOCKED; i++) {
        if (i == 0) (void)snprintf(p->name, sizeof p->name, "%s.part", path);
        if (i > 0) (void)snprintf(p->name, sizeof p->name, "%s.part.%d", path, i);
        /* A leftover is not reused: a program that takes no lock may still be writing to it. */
        if (hold(p, 0) == 0) part_file_close(p);
        rc = hold(p, DISK_CREATE | DISK_EXCLUSIVE | DISK_STREAM);
    }
    if (rc == E_LOCKED) {
        errmsg_set(em, "%d other commands are writing %s; end them, or name another file",
                   PART_FILE_WRITERS_MAX, path);
    } else if (rc < 0) {
        errmsg_set(em, "could not open %s (open %s: %s)", p->name, p->name, err_text(rc));
    }
    return rc;
}

int part_file_append(struct part_file *p, struct bytes data)
{
    int rc = p->disk->write(p->disk->arg, p->file, p->bytes, data);
    if (rc < 0) return rc;
    p->crc = crc32c_update(p->crc, data.data, data.len);
    p->bytes += data.len;
    return 0;
}

/* A range of the file, and what reading it gave. */
struct half {
    const struct part_file *p;
    uint64_t from, to;
    uint32_t crc;
    int rc;
};

static void read_half(void *arg)
{
    struct half *h = arg;
    const struct disk *d = h->p->disk;
    uint8_t piece[PIECE_BYTES];
    for (uint64_t at = h->from; at < h->to && h->rc == 0; at += sizeof piece) {
        const size_t len = h->to - at < sizeof piece ? (size_t)(h->to - at) : sizeof piece;
        size_t got = 0;
        h->rc = d->read(d->arg, h->p->file, at, piece, len, &got);
        if (h->rc == 0 && got < len) h->rc = E_CORRUPT;
        h->crc = crc32c_update(h->crc, piece, got);
    }
}

static int read_back(const struct part_file *p)
{
    struct half front = {.p = p, .to = p->bytes / 2};
    struct half back = {.p = p, .from = front.to, .to = p->bytes};
    struct disk_stat st = {0};
    void *thread = os_parallel.start(read_half, &back);
    read_half(&front);
    if (thread != NULL) os_parallel.join(thread);
    if (thread == NULL) read_half(&back);
    int rc = front.rc < 0 ? front.rc : back.rc;
    if (rc == 0) rc = p->disk->file_stat(p->disk->arg, p->file, &st);
    if (rc < 0) return rc;
    const uint32_t crc = crc32c_combine(front.crc, back.crc, back.to - back.from);
    return st.size_bytes == p->bytes && crc == p->crc && has_name(p) ? 0 : E_CORRUPT;
}

static int fail(struct errmsg *em, int rc, const char *step, const char *path)
{
    const char *changed = "another program has changed it; run the command again";
    errmsg_set(em, "could not %s %s: %s", step, path, rc == E_CORRUPT ? changed : err_text(rc));
    return rc;
}

int part_file_commit(struct part_file *p, struct errmsg *em)
{
    const struct disk *d = p->disk;
    char parent[PATH_MAX];
    int rc = d->datasync(d->arg, p->file);
    if (rc < 0) return fail(em, rc, "fsync", p->name);
    rc = read_back(p);
    if (rc < 0) return fail(em, rc, "verify", p->name);
    rc = d->rename(d->arg, p->name, p->path);
    if (rc < 0) return fail(em, rc, "rename", p->name);
    part_file_close(p); /* readers take a locked file for a running member's */
    memcpy(parent, p->name, sizeof parent);
    rc = d->sync_dir(d->arg, dirname(parent));
    /* A drop box cannot be opened, and some network file systems sync no directory. */
    if (rc == E_ACCES || rc == E_INVAL) return 0;
    return rc < 0 ? fail(em, rc, "fsync the directory of", p->path) : 0;
}

void part_file_close(struct part_file *p)
{
    if (p->file == NULL) return;
    if (has_name(p)) (void)p->disk->unlink(p->disk->arg, p->name);
    p->disk->close(p->disk->arg, p->file);
    p->file = NULL;
}
