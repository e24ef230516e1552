/* Reading a tree; see walk.h. Links are not followed, so that nothing outside the
 * tree is published. They are not skipped either, since --sync would then delete their keys.
 *
 * The exception is a ConfigMap or Secret that the kubelet has mounted. There `..data` links to a
 * directory beside it, such as `..2026_01_02`, and each NAME links to `..data/NAME`. */
#include "keyfiles/walk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

#include "keyfiles/keyfiles_int.h"
#include "os/file_util.h"

enum { MIB = 1024 * 1024 };

struct walk {
    struct level {
        DIR *dir;
        size_t key_len; /* of what precedes the names in it */
        int data;       /* what its ..data links to; -1: it is not a mounted volume */
    } levels[KEYTEXT_DEPTH_MAX];
    size_t depth;
    struct buf key, value;
    const struct keyfiles_walk *o;
    struct keytext_filter filter;
    struct errmsg *em;
};

static const char DATA[] = "..data";

/* Reads the link `name`, and returns whether its target is `start` and one part of a path. */
static bool links_to(int parent, const char *name, const char *start, char target[PATH_MAX])
{
    const ssize_t len = readlinkat(parent, name, target, PATH_MAX - 1);
    target[len > 0 ? len : 0] = '\0';
    if (strncmp(target, start, strlen(start)) != 0) return false;
    const char *part = target + strlen(start);
    return strchr(part, '/') == NULL && keytext_check_path(bytes_str(part), NULL) == 0;
}

/* Returns the directory that holds the files of a mounted volume, or -1. */
static int open_data(int dir)
{
    char target[PATH_MAX];
    if (!links_to(dir, DATA, "..", target)) return -1;
    return openat(dir, target, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* The kubelet empties the old directory after an update, so files may have been missed. */
static int check_volume(const struct level *level, struct errmsg *em)
{
    struct stat before;
    struct stat now;
    if (level->data < 0) return 0;
    if (fstat(level->data, &before) == 0 && fstatat(dirfd(level->dir), DATA, &now, 0) == 0 &&
        before.st_ino == now.st_ino)
        return 0;
    return KEYFILES__INVALID(em, "the volume was updated while it was read; run the import again");
}

static void ascend(struct walk *w)
{
    const struct level *level = &w->levels[--w->depth];
    if (level->data >= 0) (void)close(level->data);
    (void)closedir(level->dir);
}

/* Takes `fd`, the result of open(). */
static int descend(struct walk *w, int fd)
{
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (dir != NULL) {
        w->levels[w->depth++] = (struct level){dir, w->key.len, open_data(fd)};
        return 0;
    }
    int rc = err_from_errno(errno);
    if (fd >= 0) (void)close(fd);
    return rc;
}

static int read_file(struct walk *w, int parent, const char *name)
{
    int fd = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) return err_from_errno(errno);
    buf_reset(&w->value);
    int rc = file_read_fd(fd, &w->value, NULL);
    (void)close(fd);
    if (rc == E_TOOBIG) errmsg_set(w->em, "longer than %zu MiB, the limit", w->o->bytes_max / MIB);
    return rc < 0 ? rc : w->o->each(w->o->arg, buf_bytes(&w->key), buf_bytes(&w->value));
}

static int visit(struct walk *w, int parent, const char *name)
{
    struct stat st;
    if (fstatat(parent, name, &st, AT_SYMLINK_NOFOLLOW) < 0) return err_from_errno(errno);
    if (S_ISREG(st.st_mode)) return read_file(w, parent, name);
    if (!S_ISDIR(st.st_mode))
        return KEYFILES__INVALID(
            w->em, S_ISLNK(st.st_mode)
                       ? "symbolic links are not followed; skip it with --exclude, or "
                         "import a copy made with `cp -rL`"
                       : "neither a regular file nor a directory; skip it with --exclude");
    if (w->depth == KEYTEXT_DEPTH_MAX) {
        errmsg_set(w->em, "more than %d levels of directories", KEYTEXT_DEPTH_MAX);
        return E_TOOBIG;
    }
    int rc = buf_put_u8(&w->key, '/');
    if (rc < 0) return rc;
    return descend(w, openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

static int take_entry(struct walk *w, const struct level *level, const char *name)
{
    char target[PATH_MAX];
    const bool mounted = level->data >= 0;
    if (keytext_is_reserved(bytes_str(name)) || (mounted && strncmp(name, "..", 2) == 0)) return 0;
    int rc = buf_put_str(&w->key, name);
    if (rc < 0) return rc;
    if (keytext_excludes(&w->filter, keytext_name(w->o->prefix, buf_bytes(&w->key)))) return 0;
    if (mounted && links_to(dirfd(level->dir), name, "..data/", target))
        return visit(w, level->data, target + sizeof DATA);
    return visit(w, dirfd(level->dir), name);
}

static int step(struct walk *w)
{
    const struct level *level = &w->levels[w->depth - 1];
    w->key.len = level->key_len;
    errno = 0;
    const struct dirent *entry = readdir(level->dir);
    if (entry == NULL && errno != 0) return err_from_errno(errno);
    if (entry == NULL) {
        int rc = check_volume(level, w->em);
        ascend(w);
        return rc;
    }
    if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) return 0;
    return take_entry(w, level, entry->d_name);
}

int keyfiles_walk(const struct keyfiles_walk *o, struct errmsg *em)
{
    const struct bytes prefix = o->prefix;
    const char *dir = o->path;
    struct walk w = {.o = o, .filter = o->filter, .em = em};
    w.filter.for_files = true;
    buf_init(&w.key, o->alloc, o->bytes_max);
    buf_init(&w.value, o->alloc, o->bytes_max);
    int rc = buf_put_bytes(&w.key, prefix);
    if (rc == 0) rc = descend(&w, open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    while (rc == 0 && w.depth > 0)
        rc = step(&w);
    (void)keyfiles__explain(rc, em);
    if (rc < 0 && w.key.len > prefix.len) {
        errmsg_prefix(em, "%s/%.*s", dir, (int)(w.key.len - prefix.len),
                      (const char *)w.key.data + prefix.len);
    } else if (rc < 0) {
        errmsg_prefix(em, "%s", dir);
    }
    while (w.depth > 0)
        ascend(&w);
    buf_deinit(&w.key);
    buf_deinit(&w.value);
    return rc;
}
