/* What `etcd-utl snapshot install` parses: each input is taken as a tar archive, and as a unit's
 * environment file. An error must have a message, and no file may leave the staging directories.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "config/env_file.h"
#include "offline/install/copy.h"
#include "os/heap.h"
#include "simdisk.h"

#define ROOT "/no-such-disk/data"

enum { FREE_BYTES = 1 << 20, SCRATCH_BYTES_MAX = 1 << 24 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int little_space(void *arg, const char *dir, struct disk_space *out)
{
    *out = (struct disk_space){.free_bytes = FREE_BYTES};
    return 0;
}

static bool is_file_in(const char *path, const char *dir)
{
    return wal_fs_has_prefix(path, dir) && path[strlen(dir)] != '.' &&
           strchr(path + strlen(dir), '/') == NULL;
}

static void read_archive(int fd)
{
    struct simdisk *d = simdisk_new();
    struct disk disk = *simdisk_face(d);
    const struct snap_opts o = {.disk = &disk, .alloc = &os_heap};
    struct offline_swap s;
    struct errmsg em = {""};
    disk.space = little_space;
    int rc = offline_swap_init(&s, &o, ROOT, "", NULL, &em);
    if (rc == 0) rc = offline_swap_stage(&s, &em);
    ASSERT(rc == 0);
    const size_t first = simdisk_op_count(d);
    rc = offline__stage_tar(&s, fd, &em);
    ASSERT(rc == 0 || em.text[0] != '\0');
    for (size_t i = first; i < simdisk_op_count(d); i++) {
        const char *path = simdisk_op(d, i).path;
        ASSERT(is_file_in(path, ROOT "/member.restore/snap/") ||
               is_file_in(path, ROOT "/member.restore/wal/"));
    }
    simdisk_free(d);
}

static void read_environment(int fd)
{
    char path[32];
    struct arena scratch;
    struct config c;
    struct errmsg em = {""};
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    arena_init(&scratch, &os_heap, SCRATCH_BYTES_MAX);
    const int rc = config_parse_env_file(&c, &os_heap, path, &scratch, &em);
    ASSERT(rc == 0 || rc == E_NOMEM || em.text[0] != '\0');
#ifdef PLANT_OVERFLOW
    char room[8]; /* the bug: a name is taken to be short */
    if (rc == 0) strcpy(room, c.name);
    ASSERT(rc < 0 || room[0] == c.name[0]);
#endif
    config_deinit(&c);
    arena_deinit(&scratch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const int fd = memfd_create("input", MFD_CLOEXEC);
    const ssize_t written = pwrite(fd, data, size, 0);
    ASSERT(written == (ssize_t)size);
    read_archive(fd);
    /* A configuration file would be one of this machine's. */
    if (memmem(data, size, "CONFIG", strlen("CONFIG")) == NULL &&
        memmem(data, size, "config", strlen("config")) == NULL)
        read_environment(fd);
    (void)close(fd);
    return 0;
}
