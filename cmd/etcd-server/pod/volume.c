/* The files beside a pod's data directory, and exchanging that directory.
 *
 * The file COMMITTED decides an installation. Before it exists, the old data stays in place. Once
 * it exists, every start finishes the remaining steps, each of which can be repeated. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/small_file.h"
#include "base/text.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "pod_int.h"

#define COMMITTED ".restore-committed"

enum { SUFFIX_BYTES_MAX = 64, GENERATIONS_MAX = 10000 };

struct wal_path pod__path(const struct config *c, const char *suffix)
{
    struct wal_path path;
    (void)snprintf(path.text, sizeof path.text, "%s%s", c->data_dir, suffix);
    return path;
}

bool pod__exists(const struct config *c, const char *suffix)
{
    struct disk_stat st;
    return os_disk()->stat(os_disk()->arg, pod__path(c, suffix).text, &st) != E_NOENT;
}

static int is_segment(void *arg, const char *name)
{
    return wal_fs_has_suffix(name, ".wal");
}

bool pod__has_data(const struct config *c)
{
    const struct disk *d = os_disk();
    const int rc = d->list(d->arg, pod__path(c, "/member/wal").text, is_segment, NULL);
    return (rc != 0 && rc != E_NOENT) || pod__exists(c, "/member/snap/db");
}

int pod__read_number(const char *path, uint64_t *out, struct errmsg *em)
{
    struct buf text;
    struct errmsg why = {""};
    buf_init(&text, &os_heap, POD_TEXT_BYTES_MAX);
    *out = 0;
    int rc = file_read_all(os_disk(), path, &text, &why);
    if (rc == 0) rc = small_file_check(buf_bytes(&text), path, &why);
    if (rc == 0 &&
        text_parse_uint(text_trim(small_file_line(buf_bytes(&text))), 10, out, NULL) < 0) {
        errmsg_set(&why, "%s does not begin with a number", path);
        rc = E_INVAL;
    }
    buf_deinit(&text);
    if (rc == E_NOENT) return 0;
    if (rc < 0) *em = why;
    return rc < 0 ? rc : 1;
}

int pod__read_setting(const char *dir, const char *name, uint64_t *out, struct errmsg *em)
{
    struct wal_path path;
    const int rc = wal_fs_join(dir, name, &path, em);
    return rc < 0 ? rc : pod__read_number(path.text, out, em);
}

int pod__write_number(const struct config *c, const char *suffix, uint64_t number,
                      struct errmsg *em)
{
    char text[SUFFIX_BYTES_MAX];
    (void)snprintf(text, sizeof text, "%" PRIu64, number);
    return file_write_atomic(os_disk(), pod__path(c, suffix).text, bytes_str(text), 0600, em);
}

static int sync_volume(const struct config *c, struct errmsg *em)
{
    struct wal_path volume;
    int rc = wal_fs_parent(c->data_dir, &volume, em);
    if (rc == 0) rc = os_disk()->sync_dir(os_disk()->arg, volume.text);
    return rc < 0 ? wal_fs_fail(em, rc, "sync the directory of", c->data_dir) : 0;
}

int pod__remove(const struct config *c, const char *suffix, struct errmsg *em)
{
    const struct wal_path path = pod__path(c, suffix);
    if (!pod__exists(c, suffix)) return 0;
    const int rc = os_disk()->unlink(os_disk()->arg, path.text);
    return rc < 0 ? wal_fs_fail(em, rc, "delete", path.text) : sync_volume(c, em);
}

static int move(const struct config *c, const char *from, const char *to, struct errmsg *em)
{
    const struct wal_path path = pod__path(c, from);
    const int rc = os_disk()->rename(os_disk()->arg, path.text, pod__path(c, to).text);
    return rc < 0 ? wal_fs_fail(em, rc, "rename", path.text) : sync_volume(c, em);
}

static int set_aside(const struct config *c, const struct log *log, struct errmsg *em)
{
    if (!pod__exists(c, "") || os_disk()->rmdir(os_disk()->arg, c->data_dir) == 0) return 0;
    for (unsigned n = 1; n <= GENERATIONS_MAX; n++) {
        char suffix[SUFFIX_BYTES_MAX];
        (void)snprintf(suffix, sizeof suffix, WAL_FS_REPLACED "%u", n);
        if (pod__exists(c, suffix)) continue;
        const struct wal_path aside = pod__path(c, suffix);
        LOG(log, LOG_WARN, "restore: setting the old data aside", LOGF_STR("path", aside.text));
        return move(c, "", suffix, em);
    }
    return wal_fs_fail(em, E_EXIST, "set aside", c->data_dir);
}

static int finish(const struct config *c, const struct log *log, struct errmsg *em)
{
    int rc = pod__remove(c, POD_AUTH, em);
    if (rc == 0 && pod__exists(c, POD_NEXT)) {
        rc = set_aside(c, log, em);
        if (rc == 0) rc = move(c, POD_NEXT, "", em);
    }
    if (rc == 0) rc = pod__remove(c, POD_PROMISE, em);
    return rc < 0 ? rc : move(c, COMMITTED, POD_NUMBER, em);
}

int pod__install(const struct config *c, uint64_t number, const struct log *log, struct errmsg *em)
{
    int rc = wal_fs_mkdir_all(os_disk(), pod__path(c, POD_NEXT).text, em);
    if (rc == 0) rc = sync_volume(c, em);
    if (rc == 0) rc = pod__write_number(c, COMMITTED, number, em);
    return rc < 0 ? rc : finish(c, log, em);
}

int pod__recover(const struct config *c, const struct log *log, struct errmsg *em)
{
    static const char *const UNUSED[] = {POD_NEXT "/member.restore/snap",
                                         POD_NEXT "/member.restore/wal",
                                         POD_NEXT "/member.restore/wal.tmp",
                                         POD_NEXT "/member.restore",
                                         POD_NEXT "/member/snap",
                                         POD_NEXT "/member/wal",
                                         POD_NEXT "/member",
                                         POD_NEXT};
    int rc = pod__exists(c, COMMITTED) ? finish(c, log, em) : 0;
    for (size_t i = 0; rc == 0 && i < sizeof UNUSED / sizeof *UNUSED; i++)
        rc = wal_fs_remove_dir(os_disk(), &os_heap, pod__path(c, UNUSED[i]).text, em);
    return rc < 0 ? rc : pod__remove(c, POD_DOWNLOAD, em);
}
