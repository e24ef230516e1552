/* Finds out how much of ext4's reserve this process may use; see disk_reserve.h. */
#include "os/disk_reserve.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/err.h"

enum {
    DISKS_MAX = 4,
    KEPT_BLOCKS = 4096 + 64, /* by the kernel, unless clusters are larger; and for an extent tree */
    STEP_BLOCKS_MIN = 256,
    FAILURES_MAX = 3 /* an allocation that fails takes all free space for a moment */
};

struct reserve {
    _Atomic dev_t device;          /* 0: the place is unused */
    _Atomic uint64_t floor_blocks; /* the fewest free ones that an allocation has left; 0: none */
    atomic_bool probing;
    unsigned failures; /* of the thread that probes */
};

/* Root of a user namespace is an ordinary user to the file system. The look-up is slow, and no
 * program changes its namespace. */
static bool is_real_root(void)
{
    const ino_t first_namespace = 0xEFFFFFFD; /* the kernel's PROC_USER_INIT_INO */
    static _Atomic ino_t known;               /* 0: not yet */
    struct stat ns;
    if (geteuid() != 0) return false;
    if (known == 0 && stat("/proc/self/ns/user", &ns) == 0) known = ns.st_ino;
    return known == 0 || known == first_namespace;
}

/* Returns NULL if this process can have no reserve there. */
static struct reserve *reserve_of(const char *path, dev_t device, const struct statvfs *fs)
{
    static struct reserve reserves[DISKS_MAX];
    struct statfs kind;
    if (fs->f_bfree <= fs->f_bavail + KEPT_BLOCKS || !is_real_root()) return NULL;
    if (statfs(path, &kind) != 0 || kind.f_type != EXT4_SUPER_MAGIC) return NULL;
    for (struct reserve *r = reserves; r < reserves + DISKS_MAX; r++) {
        dev_t seen = 0;
        if (atomic_compare_exchange_strong(&r->device, &seen, device) || seen == device) return r;
    }
    return NULL;
}

static uint64_t usable_blocks(const struct reserve *r, const struct statvfs *fs)
{
    const uint64_t floor = r != NULL ? atomic_load(&r->floor_blocks) : 0;
    return floor != 0 && fs->f_bfree > floor + fs->f_bavail ? fs->f_bfree - floor : fs->f_bavail;
}

static int open_beside(const char *path)
{
    char copy[PATH_MAX];
    int fd = open(path, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
    if (fd >= 0 || errno != ENOTDIR) return fd;
    (void)snprintf(copy, sizeof copy, "%s", path);
    return open(dirname(copy), O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
}

/* Taking half of the rest needs few probes, and mostly leaves the other half to root's other
 * programs meanwhile. */
static void probe(struct reserve *r, const char *path, const struct statvfs *fs, uint64_t wanted)
{
    const uint64_t usable = usable_blocks(r, fs);
    const uint64_t most = fs->f_bfree - KEPT_BLOCKS;
    if (r->failures == FAILURES_MAX || most < usable + STEP_BLOCKS_MIN) return;
    const uint64_t half = usable + (most - usable) / 2;
    uint64_t blocks = half > 2 * wanted ? half : 2 * wanted;
    if (blocks > most) blocks = most;
    struct statvfs after;
    const int fd = open_beside(path);
    if (fd < 0) return;
    /* One that fails keeps the blocks that it has got. */
    r->failures += fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)(blocks * fs->f_frsize)) != 0;
    struct stat st;
    if (fstat(fd, &st) == 0 && st.st_blocks > 0 && fstatvfs(fd, &after) == 0) {
        const uint64_t floor = atomic_load(&r->floor_blocks);
        if (floor == 0 || after.f_bfree < floor) atomic_store(&r->floor_blocks, after.f_bfree);
    }
    (void)close(fd);
}

int disk_reserve_space(const char *path, uint64_t wanted_bytes, struct disk_space *out)
{
    struct stat st;
    struct statvfs fs;
    if (stat(path, &st) != 0 || statvfs(path, &fs) != 0) return err_from_errno(errno);
    struct reserve *r = reserve_of(path, st.st_dev, &fs);
    const bool lacks = r != NULL && usable_blocks(r, &fs) * fs.f_frsize < wanted_bytes;
    if (lacks && !atomic_exchange(&r->probing, true)) {
        probe(r, path, &fs, wanted_bytes / fs.f_frsize);
        atomic_store(&r->probing, false);
    }
    /* A file system without a size, such as ramfs, reports no blocks at all. */
    const uint64_t bytes = fs.f_blocks == 0 ? INT64_MAX / 4 : usable_blocks(r, &fs) * fs.f_frsize;
    *out = (struct disk_space){.free_bytes = bytes, .device = st.st_dev};
    return 0;
}
