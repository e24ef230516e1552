/* export --dir: keys as files. Each part of a path is opened relative to the one before it and
 * without following links, so even a link that appears during the export leads nowhere. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "export.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/seed.h"

enum { DIRECTORY_FLAGS = O_PATH | O_DIRECTORY | O_CLOEXEC };

struct tree {
    int root; /* -1: it does not exist yet */
    char temp_name[NAME_MAX];
    /* The last name that was checked. is_key[n]: its first n bytes are a key too. */
    uint8_t last[PATH_MAX];
    size_t last_len;
    bool is_key[PATH_MAX];
};

/* Where the file of a key belongs. */
struct place {
    int dir; /* -1: it does not exist yet */
    char name[NAME_MAX + 1];
    bool exists;
    struct stat st;
};

static int refuse(struct errmsg *em, const char *cause)
{
    errmsg_set(em, "%s", cause);
    return E_INVAL;
}

static int result_of(int returned)
{
    return returned < 0 ? err_from_errno(errno) : 0;
}

static size_t part_len(struct bytes name, size_t at)
{
    const uint8_t *slash = memchr(name.data + at, '/', name.len - at);
    return (slash != NULL ? (size_t)(slash - name.data) : name.len) - at;
}

static int check_path(struct bytes name, struct errmsg *em)
{
    if (memchr(name.data, '\0', name.len) != NULL) return refuse(em, "a path cannot contain NUL");
    for (size_t at = 0, len = 0, depth = 1; at <= name.len; at += len + 1, depth++) {
        len = part_len(name, at);
        if (len <= 2 && memcmp(name.data + at, "..", len) == 0)
            return refuse(em, "after the prefix, a part of its path is empty, \".\" or \"..\"");
        if (len > NAME_MAX || name.len >= PATH_MAX || depth > EXPORT_DEPTH_MAX)
            return refuse(em, "too long for the path of a file");
    }
    return 0;
}

/* In key order a.txt comes between a and a/b, but all that lies between them begins with a. */
static int check_parents(struct tree *t, struct bytes name, struct errmsg *em)
{
    size_t common = 0;
    while (common < t->last_len && common < name.len && t->last[common] == name.data[common])
        common++;
    if (common < name.len && name.data[common] == '/' && t->is_key[common]) {
        errmsg_set(em, "\"%.*s\" is a key too, and cannot be both a file and a directory",
                   (int)common, (const char *)name.data);
        return E_INVAL;
    }
    memset(t->is_key + common + 1, 0, name.len - common);
    t->is_key[name.len] = true;
    memcpy(t->last, name.data, name.len);
    t->last_len = name.len;
    return 0;
}

/* Fails if `p->name` exists with another type than `type`. */
static int inspect(struct place *p, mode_t type, struct errmsg *em)
{
    p->exists = fstatat(p->dir, p->name, &p->st, AT_SYMLINK_NOFOLLOW) == 0;
    if (!p->exists) return errno == ENOENT ? 0 : err_from_errno(errno);
    if ((p->st.st_mode & S_IFMT) == type) return 0;
    errmsg_set(em, "\"%s\" exists, and is %s; remove it first", p->name,
               S_ISLNK(p->st.st_mode) ? "a symbolic link"
               : type == S_IFDIR      ? "not a directory"
                                      : "not a regular file");
    return E_INVAL;
}

static int enter(struct place *p, bool creates)
{
    const int parent = p->dir;
    const bool opens = p->exists || creates;
    if (!p->exists && creates && mkdirat(parent, p->name, ACCESSPERMS) < 0 && errno != EEXIST)
        return err_from_errno(errno);
    p->dir = opens ? openat(parent, p->name, DIRECTORY_FLAGS | O_NOFOLLOW) : -1;
    int rc = opens ? result_of(p->dir) : 0;
    (void)close(parent);
    return rc;
}

/* Checks `name` and finds its place. The caller closes `p->dir`, also after an error. */
static int locate(const struct tree *t, struct bytes name, bool creates, struct place *p,
                  struct errmsg *em)
{
    *p = (struct place){.dir = -1};
    int rc = check_path(name, em);
    if (rc < 0 || t->root < 0) return rc;
    p->dir = fcntl(t->root, F_DUPFD_CLOEXEC, 0);
    rc = result_of(p->dir);
    for (size_t at = 0, len = 0; rc == 0 && p->dir >= 0; at += len + 1) {
        len = part_len(name, at);
        memcpy(p->name, name.data + at, len);
        p->name[len] = '\0';
        if (at + len == name.len) return inspect(p, S_IFREG, em);
        rc = inspect(p, S_IFDIR, em);
        if (rc == 0) rc = enter(p, creates);
    }
    return rc;
}

static int check_key(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct place p;
    int rc = locate(arg, name, false, &p, em);
    if (p.dir >= 0) (void)close(p.dir);
    return rc < 0 ? rc : check_parents(arg, name, em);
}

static bool has_content(const struct place *p, struct bytes value)
{
    struct buf old;
    if (!p->exists || (uint64_t)p->st.st_size != value.len) return false;
    int fd = openat(p->dir, p->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) return false;
    buf_init(&old, &os_heap, value.len + 1);
    const bool same = file_read_fd(fd, &old, NULL) == 0 && bytes_eq(buf_bytes(&old), value);
    buf_deinit(&old);
    (void)close(fd);
    return same;
}

/* Gives a file the owner and mode of the one that it replaces, as far as we may. Another group
 * gets only the permissions that everybody has. */
static int inherit(int fd, const struct stat *old)
{
    mode_t mode = old->st_mode & ACCESSPERMS;
    if (fchown(fd, old->st_uid, old->st_gid) < 0 && fchown(fd, (uid_t)-1, old->st_gid) < 0)
        mode = (mode & ~(mode_t)S_IRWXG) | (mode & S_IRWXO) << 3;
    return result_of(fchmod(fd, mode));
}

/* Only a replacement is synced: there, a power loss could otherwise destroy the old content. */
static int replace(const struct tree *t, const struct place *p, struct bytes value)
{
    int fd = openat(p->dir, t->temp_name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                    p->exists ? S_IRUSR | S_IWUSR : DEFFILEMODE);
    if (fd < 0) return err_from_errno(errno);
    int rc = file_write_fd(fd, value);
    if (rc == 0 && p->exists) rc = inherit(fd, &p->st);
    if (rc == 0 && p->exists) rc = result_of(fsync(fd));
    if (close(fd) < 0 && rc == 0) rc = err_from_errno(errno);
    if (rc == 0) rc = result_of(renameat(p->dir, t->temp_name, p->dir, p->name));
    if (rc < 0) (void)unlinkat(p->dir, t->temp_name, 0);
    return rc;
}

static int write_key(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct place p;
    sigset_t all;
    sigset_t before;
    int rc = locate(arg, name, true, &p, em);
    if (rc == 0 && !has_content(&p, value)) {
        /* A signal waits, so that it leaves no temporary file. */
        (void)sigfillset(&all);
        (void)pthread_sigmask(SIG_BLOCK, &all, &before);
        rc = replace(arg, &p, value);
        (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    }
    if (p.dir >= 0) (void)close(p.dir);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "cannot write its file: %s", err_text(rc));
    return rc;
}

static int open_root(struct tree *t, const char *dir, bool creates, struct errmsg *em)
{
    if (creates && file_mkdir_all(os_disk(), dir, ACCESSPERMS, em) < 0) return CLI_ERROR;
    t->root = open(dir, DIRECTORY_FLAGS);
    if (t->root >= 0 || (errno == ENOENT && !creates)) return CLI_OK;
    return cli_fail(em, CLI_ERROR, "%s: %s", dir, err_text(err_from_errno(errno)));
}

int export_dir(struct key_pager *keys, const char *dir, struct errmsg *em)
{
    struct tree t = {.root = -1};
    (void)snprintf(t.temp_name, sizeof t.temp_name, ".etcd-export.%016" PRIx64, os_seed());
    int status = open_root(&t, dir, false, em);
    keys->keys_only = true;
    if (status == CLI_OK) status = export_pass(keys, em, check_key, &t);
    if (status == CLI_OK && t.root < 0) status = open_root(&t, dir, true, em);
    keys->keys_only = false;
    if (status == CLI_OK) status = export_pass(keys, em, write_key, &t);
    if (t.root >= 0) (void)close(t.root);
    return status;
}
