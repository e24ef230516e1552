/* Staging the files of a restored member; see copy.h.
 *
 * The input may be a tar archive, because the image has neither a shell nor tar, and kubectl cp
 * needs one. Only plain files are taken, and their directories are chosen here, so that needs no
 * library. */
#include "offline/install/copy.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/text.h"
#include "os/disk.h"
#include "os/disk_reserve.h"
#include "os/file_util.h"

enum { CHUNK_BYTES = 64 * 1024 };

/* The offsets and sizes in a header of a tar archive (POSIX, "pax"). */
enum {
    BLOCK_BYTES = 512,
    NAME_BYTES = 100,
    SIZE_AT = 124,
    SIZE_BYTES = 12,
    TYPE_AT = 156,
    MAGIC_AT = 257,
    PREFIX_AT = 345,
    PREFIX_BYTES = 155
};

static int read_fully(int fd, uint8_t *data, size_t len, struct errmsg *em)
{
    while (len > 0) {
        const ssize_t got = file_read_some(fd, data, len);
        if (got < 0) return wal_fs_fail(em, (int)got, "read", "the restored member");
        if (got == 0) {
            errmsg_set(em, "the restored member's data ends early; copy it again");
            return E_CORRUPT;
        }
        data += got;
        len -= (size_t)got;
    }
    return 0;
}

static bool is_zero(const uint8_t *data, size_t len)
{
    ASSERT(len > 0);
    return data[0] == 0 && memcmp(data, data + 1, len - 1) == 0;
}

/* Without `to`, the bytes are skipped. Zeros are too, since a WAL segment has little else. */
static int copy(const struct disk *d, int fd, uint64_t size, struct disk_file *to, const char *path,
                struct errmsg *em)
{
    uint8_t chunk[CHUNK_BYTES];
    for (uint64_t at = 0; at < size; at += sizeof chunk) {
        const size_t len = size - at < sizeof chunk ? (size_t)(size - at) : sizeof chunk;
        int rc = read_fully(fd, chunk, len, em);
        if (rc < 0) return rc;
        if (to == NULL || is_zero(chunk, len)) continue;
        rc = d->write(d->arg, to, at, bytes_of(chunk, len));
        if (rc < 0) return wal_fs_fail(em, rc, "write", path);
    }
    return 0;
}

static int check_space(const struct disk *d, const char *dir, uint64_t size, struct errmsg *em)
{
    struct disk_space space;
    char needed[TEXT_SIZE_BYTES_MAX];
    char available[TEXT_SIZE_BYTES_MAX];
    (void)disk_reserve_space(dir, size, &space); /* root may have more than is known so far */
    if (d->space == NULL || d->space(d->arg, dir, &space) < 0 || space.free_bytes >= size) return 0;
    text_size(size, needed);
    text_size(space.free_bytes, available);
    errmsg_set(em, "%s needs %s beside the old data, but has %s; free some space, and repeat", dir,
               needed, available);
    return E_NOSPACE;
}

static int stage_file(const struct offline_swap *s, enum offline_place place, const char *name,
                      int fd, uint64_t size, struct errmsg *em)
{
    ASSERT(place == OFFLINE_SNAP || place == s->wal);
    /* A name from a tar archive must not lead out of the staging directory. */
    ASSERT(name[0] != '.');
    ASSERT(strchr(name, '/') == NULL);
    const struct disk *d = s->disk;
    const struct wal_path dir = offline_swap_path(s, place, OFFLINE_STAGED);
    struct disk_file *f = NULL;
    struct wal_path path;
    int rc = check_space(d, dir.text, size, em);
    if (rc == 0) rc = wal_fs_join(dir.text, name, &path, em);
    if (rc < 0) return rc;
    rc = d->open(d->arg, path.text, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &f);
    if (rc == 0 && size > 0) rc = d->allocate(d->arg, f, size);
    const int copied = rc == 0 ? copy(d, fd, size, f, path.text, em) : 0;
    if (rc == 0 && copied == 0) rc = d->datasync(d->arg, f);
    if (f != NULL) d->close(d->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "write", path.text) : copied;
}

/* Names with a leading dot are the metadata that macOS adds. */
static bool is_wanted(enum offline_place place, const char *name)
{
    if (name[0] == '.' || strchr(name, '/') != NULL) return false;
    if (place != OFFLINE_SNAP) return wal_fs_has_suffix(name, ".wal");
    return strcmp(name, "db") == 0 || wal_fs_has_suffix(name, ".snap");
}

/* --- a directory ------------------------------------------------------------------------------ */

static int stage_named(const struct offline_swap *s, enum offline_place place, const char *dir,
                       const char *name, struct errmsg *em)
{
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct disk_stat st = {0};
    struct wal_path path;
    int rc = wal_fs_join(dir, name, &path, em);
    if (rc < 0) return rc;
    rc = d->open(d->arg, path.text, DISK_READ, 0, &f);
    if (rc == 0) rc = d->file_stat(d->arg, f, &st);
    rc = rc < 0 ? wal_fs_fail(em, rc, "open", path.text)
                : stage_file(s, place, name, os_disk_fd(f), st.size_bytes, em);
    if (f != NULL) d->close(d->arg, f);
    return rc;
}

static int stage_all(const struct offline_swap *s, enum offline_place place, const char *dir,
                     struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = wal_fs_list(s->disk, s->alloc, dir, &names, em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (is_wanted(place, names.v[i])) rc = stage_named(s, place, dir, names.v[i], em);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

int offline__stage_directory(const struct offline_swap *s, const char *source, struct errmsg *em)
{
    struct datadir from;
    if (datadir_init(&from, source, NULL) < 0) return wal_fs_fail(em, E_TOOBIG, "open", source);
    const int rc = stage_all(s, OFFLINE_SNAP, from.snap, em);
    return rc < 0 ? rc : stage_all(s, s->wal, from.wal, em);
}

/* --- a tar archive ---------------------------------------------------------------------------- */

/* GNU tar writes 8 GiB and more in base 256, and sets the first bit. */
static uint64_t size_of(const uint8_t header[BLOCK_BYTES])
{
    char octal[SIZE_BYTES + 1] = "";
    uint64_t size = 0;
    memcpy(octal, header + SIZE_AT, SIZE_BYTES);
    if ((header[SIZE_AT] & 0x80) == 0) return strtoull(octal, NULL, 8);
    for (size_t i = SIZE_BYTES - sizeof size; i < SIZE_BYTES; i++)
        size = size << 8 | header[SIZE_AT + i];
    return size;
}

/* Returns what follows `dir`, which begins and ends with a slash, in `path`; or NULL. */
static const char *name_in(const char *path, const char *dir)
{
    const char *found = strstr(path, dir);
    return found == NULL ? NULL : found + strlen(dir);
}

static int stage_entry(const struct offline_swap *s, int fd, const uint8_t header[BLOCK_BYTES],
                       struct errmsg *em)
{
    const char *text = (const char *)header;
    const bool has_prefix = text[MAGIC_AT + strlen("ustar")] == '\0';
    const uint64_t size = size_of(header);
    char path[PREFIX_BYTES + NAME_BYTES + sizeof "//"];
    (void)snprintf(path, sizeof path, "/%.*s/%.*s", has_prefix ? PREFIX_BYTES : 0, text + PREFIX_AT,
                   NAME_BYTES, text);
    const char *in_snap = name_in(path, "/member/snap/");
    const char *name = in_snap != NULL ? in_snap : name_in(path, "/member/wal/");
    const enum offline_place place = in_snap != NULL ? OFFLINE_SNAP : s->wal;
    const bool wanted = text[TYPE_AT] == '0' && name != NULL && is_wanted(place, name);
    int rc = wanted ? stage_file(s, place, name, fd, size, em)
                    : copy(s->disk, fd, size, NULL, "", em);
    if (rc == E_EXIST) errmsg_set(em, "the tar archive has several members; send only this one's");
    const uint64_t padding = (BLOCK_BYTES - size % BLOCK_BYTES) % BLOCK_BYTES;
    return rc < 0 ? rc : copy(s->disk, fd, padding, NULL, "", em);
}

int offline__stage_tar(const struct offline_swap *s, int fd, struct errmsg *em)
{
    enum { PADDING_BLOCKS_MAX = 2048 };
    uint8_t header[BLOCK_BYTES];
    int rc = read_fully(fd, header, sizeof header, em);
    while (rc == 0 && !is_zero(header, sizeof header)) {
        if (memcmp(header + MAGIC_AT, "ustar", strlen("ustar")) != 0) {
            errmsg_set(em, "standard input is not a plain tar archive; send `tar -cC OUT/NAME .`");
            return E_CORRUPT;
        }
        rc = stage_entry(s, fd, header, em);
        if (rc == 0) rc = read_fully(fd, header, sizeof header, em);
    }
    /* The sender would fail if it could not write the padding. */
    for (int i = 0; i < PADDING_BLOCKS_MAX && rc == 0; i++) {
        if (read_fully(fd, header, sizeof header, NULL) < 0) break;
    }
    return rc;
}
