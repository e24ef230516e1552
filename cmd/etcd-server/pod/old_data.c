/* Deleting the data that restores and rejoins have set aside. The image has no `rm`. */
#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <unistd.h>

#include "../print_line.h"
#include "base/err.h"
#include "os/disk.h"
#include "os/heap.h"
#include "pod_int.h"

enum { OPEN_DIRECTORIES_MAX = 8 };

static int delete_entry(const char *path, const struct stat *st, int kind, struct FTW *place)
{
    return remove(path);
}

static int delete_tree(const char *dir, const char *name, struct errmsg *em)
{
    struct wal_path path;
    const int rc = wal_fs_join(dir, name, &path, em);
    if (rc < 0) return rc;
    if (nftw(path.text, delete_entry, OPEN_DIRECTORIES_MAX, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) != 0)
        return wal_fs_fail(em, err_from_errno(errno), "delete", path.text);
    print_line(STDOUT_FILENO, "Deleted ", bytes_str(path.text));
    return 0;
}

/* Deletes each `path`.replaced.N. */
static int delete_generations(const char *path, struct errmsg *em)
{
    const char *slash = strrchr(path, '/');
    struct wal_path dir, prefix;
    struct wal_fs_names names;
    (void)snprintf(prefix.text, sizeof prefix.text, "%s" WAL_FS_REPLACED,
                   slash == NULL ? path : slash + 1);
    int rc = wal_fs_parent(path, &dir, em);
    if (rc == 0) rc = wal_fs_list(os_disk(), &os_heap, dir.text, &names, em);
    if (rc < 0) return rc;
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        if (wal_fs_has_prefix(names.v[i], prefix.text)) rc = delete_tree(dir.text, names.v[i], em);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

int pod__delete_old_data(const char *data_dir, struct errmsg *em)
{
    struct wal_path member;
    int rc = wal_fs_join(data_dir, "member", &member, em);
    if (rc == 0) rc = delete_generations(member.text, em);
    return rc < 0 ? rc : delete_generations(data_dir, em);
}
