/* import --dir: the files of a tree as keys. Links are not followed, so that nothing outside the
 * tree is published. They are not skipped either, since --sync would then delete their keys. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "export.h"
#include "import.h"
#include "os/file_util.h"
#include "os/heap.h"

struct walk {
    struct level {
        DIR *dir;
        size_t key_len; /* of what precedes the names in it */
    } levels[EXPORT_DEPTH_MAX];
    size_t depth;
    struct buf key, value;
    import_take_fn take;
    void *arg;
    struct errmsg *em;
};

/* Takes `fd`, the result of open(). */
static int descend(struct walk *w, int fd)
{
    DIR *dir = fd < 0 ? NULL : fdopendir(fd);
    if (dir != NULL) {
        w->levels[w->depth++] = (struct level){dir, w->key.len};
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
    if (rc == E_TOOBIG)
        errmsg_set(w->em, "longer than %d MiB, the limit", INPUT_REQUEST_BYTES_MAX / INPUT_MIB);
    const struct pb_kv kv = {.key = buf_bytes(&w->key), .value = buf_bytes(&w->value)};
    return rc < 0 ? rc : w->take(w->arg, &kv, w->em);
}

static int visit(struct walk *w, int parent, const char *name)
{
    struct stat st;
    int rc = buf_put_str(&w->key, name);
    if (rc < 0) return rc;
    if (fstatat(parent, name, &st, AT_SYMLINK_NOFOLLOW) < 0) return err_from_errno(errno);
    if (S_ISREG(st.st_mode)) return read_file(w, parent, name);
    if (!S_ISDIR(st.st_mode)) {
        errmsg_set(w->em, S_ISLNK(st.st_mode)
                              ? "symbolic links are not followed; import a copy made with `cp -rL`"
                              : "neither a regular file nor a directory");
        return E_INVAL;
    }
    if (w->depth == EXPORT_DEPTH_MAX) {
        errmsg_set(w->em, "more than %d levels of directories", EXPORT_DEPTH_MAX);
        return E_TOOBIG;
    }
    rc = buf_put_u8(&w->key, '/');
    if (rc < 0) return rc;
    return descend(w, openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
}

static int step(struct walk *w)
{
    const struct level *level = &w->levels[w->depth - 1];
    w->key.len = level->key_len;
    errno = 0;
    const struct dirent *entry = readdir(level->dir);
    if (entry == NULL && errno != 0) return err_from_errno(errno);
    if (entry == NULL) {
        (void)closedir(w->levels[--w->depth].dir);
        return 0;
    }
    if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) return 0;
    return visit(w, dirfd(level->dir), entry->d_name);
}

int import_dir(const char *dir, struct bytes prefix, struct errmsg *em, import_take_fn take,
               void *arg)
{
    struct walk w = {.take = take, .arg = arg, .em = em};
    buf_init(&w.key, &os_heap, INPUT_REQUEST_BYTES_MAX);
    buf_init(&w.value, &os_heap, INPUT_REQUEST_BYTES_MAX);
    int rc = buf_put_bytes(&w.key, prefix);
    if (rc == 0) rc = descend(&w, open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    while (rc == 0 && w.depth > 0)
        rc = step(&w);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    if (rc < 0 && w.key.len > prefix.len) {
        errmsg_prefix(em, "%s/%.*s", dir, (int)(w.key.len - prefix.len),
                      (const char *)w.key.data + prefix.len);
    } else if (rc < 0) {
        errmsg_prefix(em, "%s", dir);
    }
    while (w.depth > 0)
        (void)closedir(w.levels[--w.depth].dir);
    buf_deinit(&w.key);
    buf_deinit(&w.value);
    return rc;
}
