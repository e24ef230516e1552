/* A simulated disk on which any one call can fail, also one that only reads. It counts its open
 * files, and reports whatever free space the test sets. There is one at a time. */
#ifndef TEST_UNIT_WAL_FAULTY_DISK_H
#define TEST_UNIT_WAL_FAULTY_DISK_H

#include "base/err.h"
#include "simdisk.h"

static struct faulty_disk {
    struct disk face; /* what the code under test gets */
    const struct disk *real;
    size_t fail_in; /* counts down with each call; the one that makes it 0 returns `rc` */
    int rc;
    const char *failed; /* the name of that call */
    size_t open_files;
    uint64_t free_bytes;
} faulty;

static inline bool faulty_fails(const char *call)
{
    if (faulty.fail_in == 0 || --faulty.fail_in > 0) return false;
    faulty.failed = call;
    return true;
}

#define FAULTY(call, parameters, arguments)                                                        \
    static inline int faulty_##call parameters                                                     \
    {                                                                                              \
        return faulty_fails(#call) ? faulty.rc : faulty.real->call arguments;                      \
    }

FAULTY(read, (void *arg, struct disk_file *f, uint64_t at, void *data, size_t len, size_t *got),
       (arg, f, at, data, len, got))
FAULTY(write, (void *arg, struct disk_file *f, uint64_t at, struct bytes data), (arg, f, at, data))
FAULTY(datasync, (void *arg, struct disk_file *f), (arg, f))
FAULTY(truncate, (void *arg, struct disk_file *f, uint64_t bytes), (arg, f, bytes))
FAULTY(allocate, (void *arg, struct disk_file *f, uint64_t bytes), (arg, f, bytes))
FAULTY(file_stat, (void *arg, struct disk_file *f, struct disk_stat *out), (arg, f, out))
FAULTY(own_like, (void *arg, struct disk_file *f, const char *path), (arg, f, path))
FAULTY(lock, (void *arg, struct disk_file *f, bool wait), (arg, f, wait))
FAULTY(stat, (void *arg, const char *path, struct disk_stat *out), (arg, path, out))
FAULTY(mkdir, (void *arg, const char *path, uint32_t mode), (arg, path, mode))
FAULTY(rename, (void *arg, const char *from, const char *to), (arg, from, to))
FAULTY(unlink, (void *arg, const char *path), (arg, path))
FAULTY(rmdir, (void *arg, const char *path), (arg, path))
FAULTY(list, (void *arg, const char *path, disk_list_fn fn, void *fn_arg), (arg, path, fn, fn_arg))
FAULTY(sync_dir, (void *arg, const char *path), (arg, path))

static inline int faulty_open(void *arg, const char *path, unsigned flags, uint32_t mode,
                              struct disk_file **out)
{
    const int rc = faulty_fails("open") ? faulty.rc
                                        : faulty.real->open(arg, path, flags, mode, out);
    faulty.open_files += rc == 0;
    return rc;
}

static inline void faulty_close(void *arg, struct disk_file *f)
{
    faulty.open_files--;
    faulty.real->close(arg, f);
}

static inline int faulty_space(void *arg, const char *path, struct disk_space *out)
{
    *out = (struct disk_space){.free_bytes = faulty.free_bytes};
    return 0;
}

static inline void faulty_init(struct simdisk *d)
{
    faulty = (struct faulty_disk){.real = simdisk_face(d), .rc = E_IO, .free_bytes = UINT64_MAX};
    faulty.face = (struct disk){.open = faulty_open,
                                .close = faulty_close,
                                .read = faulty_read,
                                .write = faulty_write,
                                .datasync = faulty_datasync,
                                .truncate = faulty_truncate,
                                .allocate = faulty_allocate,
                                .file_stat = faulty_file_stat,
                                .own_like = faulty_own_like,
                                .lock = faulty_lock,
                                .stat = faulty_stat,
                                .mkdir = faulty_mkdir,
                                .rename = faulty_rename,
                                .unlink = faulty_unlink,
                                .rmdir = faulty_rmdir,
                                .list = faulty_list,
                                .sync_dir = faulty_sync_dir,
                                .space = faulty_space,
                                .arg = faulty.real->arg};
}

#endif
