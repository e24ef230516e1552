/* Finding, writing and removing the files of an export; see tree.h. */
#include "keyfiles/tree.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "keyfiles/keyfiles_int.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/seed.h"
#include "os/signal.h"

enum {
    DIRECTORY_FLAGS = O_PATH | O_DIRECTORY | O_CLOEXEC,
    STAGED_BYTES = 4 * 1024 * 1024, /* from which on the staged files are written */
    TEMP_NAME_BYTES = sizeof KEYTEXT_RESERVED + 16
};

/* Where the file of a key belongs. */
struct place {
    int dir; /* -1: it does not exist yet */
    char name[NAME_MAX + 1];
    size_t path_len; /* of the path up to the end of `name` */
    bool exists;
    struct stat st;
};

static int result_of(int returned)
{
    return returned < 0 ? err_from_errno(errno) : 0;
}

static int blame(const struct keyfiles_tree *t, int rc, const char *action, struct bytes name,
                 struct errmsg *em)
{
    if (rc == 0) return 0;
    (void)keyfiles__explain(rc, em);
    errmsg_prefix(em, "cannot %s %s/%.*s", action, t->path, (int)name.len, (const char *)name.data);
    return rc;
}

static int sync_changes(struct keyfiles_tree *t, struct errmsg *em)
{
    return blame(t, keyfiles_sync_run(&t->unsynced), "sync", bytes_str(""), em);
}

/* The list forgets a file only once its removal is durable. */
static int commit(struct keyfiles_tree *t, struct errmsg *em)
{
    int rc = sync_changes(t, em);
    if (rc < 0 || t->list == NULL) return rc;
    rc = keyfiles_list_commit(t->list, em);
    if (rc < 0) errmsg_prefix(em, "%s", t->path);
    return rc;
}

/* --- finding a file --------------------------------------------------------------------------- */

/* Fails if `p->name` exists with another type than `type`. */
static int inspect(struct place *p, mode_t type, struct errmsg *em)
{
    p->exists = fstatat(p->dir, p->name, &p->st, AT_SYMLINK_NOFOLLOW) == 0;
    if (!p->exists) return errno == ENOENT ? 0 : err_from_errno(errno);
    if ((p->st.st_mode & S_IFMT) == type) return 0;
    return KEYFILES__INVALID(em, "\"%s\" exists, and is %s; remove it first", p->name,
                             S_ISLNK(p->st.st_mode) ? "a symbolic link"
                             : type == S_IFDIR      ? "not a directory"
                                                    : "not a regular file");
}

static int make_directory(struct keyfiles_tree *t, struct bytes name, struct place *p)
{
    if (mkdirat(p->dir, p->name, ACCESSPERMS) < 0 && errno != EEXIST) return err_from_errno(errno);
    p->exists = true;
    int rc = keyfiles_sync_add(&t->unsynced, p->dir);
    if (rc < 0 || t->list == NULL) return rc;
    return keyfiles_list_add(t->list, bytes_of(name.data, p->path_len + 1));
}

static int enter(struct place *p)
{
    const int parent = p->dir;
    p->dir = p->exists ? openat(parent, p->name, DIRECTORY_FLAGS | O_NOFOLLOW) : -1;
    int rc = p->exists ? result_of(p->dir) : 0;
    (void)close(parent);
    return rc;
}

/* Finds the place of a file, or with a final slash that of a directory. Always call leave(). */
static int locate(struct keyfiles_tree *t, struct bytes name, bool creates, struct place *p,
                  struct errmsg *em)
{
    *p = (struct place){.dir = -1};
    if (!t->is_open) return 0;
    p->dir = fcntl(t->root, F_DUPFD_CLOEXEC, 0);
    int rc = result_of(p->dir);
    for (size_t at = 0; rc == 0 && p->dir >= 0; at = p->path_len + 1) {
        const struct bytes part = keytext_part(name, at);
        memcpy(p->name, part.data, part.len);
        p->name[part.len] = '\0';
        p->path_len = at + part.len;
        rc = inspect(p, p->path_len == name.len ? S_IFREG : S_IFDIR, em);
        if (p->path_len + 1 >= name.len) break; /* the last part */
        if (rc == 0 && creates && !p->exists) rc = make_directory(t, name, p);
        if (rc == 0) rc = enter(p);
    }
    return rc;
}

static void leave(const struct place *p)
{
    if (p->dir >= 0) (void)close(p->dir);
}

/* Returns whether what locate() has found in the way of `name` is in the list. */
static bool is_listed(const struct keyfiles_tree *t, struct bytes name, const struct place *p)
{
    char path[PATH_MAX + 1];
    const bool is_directory = S_ISDIR(p->st.st_mode);
    memcpy(path, name.data, p->path_len);
    path[p->path_len] = '/';
    return (is_directory || S_ISREG(p->st.st_mode)) &&
           map_bytes_get(&t->list->entries, bytes_of(path, p->path_len + is_directory)) != NULL;
}

int keyfiles_tree_check(struct keyfiles_tree *t, struct bytes name, bool spares_listed,
                        struct errmsg *em)
{
    struct place p;
    int rc = locate(t, name, false, &p, em);
    leave(&p);
    if (rc != E_INVAL || !spares_listed || !is_listed(t, name, &p)) return rc;
    em->text[0] = '\0';
    return 0;
}

/* --- writing ---------------------------------------------------------------------------------- */

static void name_temp(const struct keyfiles_tree *t, struct bytes name, char out[TEMP_NAME_BYTES])
{
    (void)snprintf(out, TEMP_NAME_BYTES, KEYTEXT_RESERVED "%016" PRIx64,
                   map_hash_bytes(t->seed, name));
}

static int inherit(struct keyfiles_tree *t, struct bytes name, int fd, const struct place *p)
{
    const char *lost = NULL;
    int rc = keyfiles__inherit(fd, p->dir, p->name, &p->st, &lost);
    if (rc < 0 || lost == NULL || t->loss.text[0] != '\0') return rc;
    errmsg_set(&t->loss, "cannot keep the %s of %s/%.*s", lost, t->path, (int)name.len,
               (const char *)name.data);
    return 0;
}

/* Writes a staged file under its temporary name. An error leaves no such file. */
static int write_draft(struct keyfiles_tree *t, const struct keyfiles_staged *s, struct errmsg *em)
{
    char temp_name[TEMP_NAME_BYTES];
    struct place p;
    name_temp(t, s->name, temp_name);
    int rc = locate(t, s->name, true, &p, em);
    const int fd = rc < 0 ? -1
                          : openat(p.dir, temp_name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                                   p.exists ? S_IRUSR | S_IWUSR : DEFFILEMODE);
    if (rc == 0) rc = fd < 0 ? err_from_errno(errno) : file_write_fd(fd, s->value);
    if (rc == 0 && p.exists) rc = inherit(t, s->name, fd, &p);
    if (rc == 0) rc = keyfiles_sync_add(&t->unsynced, fd);
    if (fd >= 0 && close(fd) < 0 && rc == 0) rc = err_from_errno(errno);
    if (fd >= 0 && rc < 0) (void)unlinkat(p.dir, temp_name, 0);
    leave(&p);
    return blame(t, rc, "write", s->name, em);
}

static int rename_draft(struct keyfiles_tree *t, struct bytes name, struct errmsg *em)
{
    char temp_name[TEMP_NAME_BYTES];
    struct place p;
    name_temp(t, name, temp_name);
    int rc = locate(t, name, false, &p, em);
    if (rc == 0) rc = p.dir < 0 ? E_NOTFOUND : result_of(renameat(p.dir, temp_name, p.dir, p.name));
    if (rc == 0) rc = keyfiles_sync_add(&t->unsynced, p.dir);
    t->written += rc == 0;
    leave(&p);
    return blame(t, rc, "write", name, em);
}

static void remove_draft(struct keyfiles_tree *t, struct bytes name)
{
    char temp_name[TEMP_NAME_BYTES];
    struct place p;
    name_temp(t, name, temp_name);
    (void)locate(t, name, false, &p, NULL);
    if (p.dir >= 0) (void)unlinkat(p.dir, temp_name, 0);
    leave(&p);
}

/* Writes as many of the staged files from `*next` on as there is room for, and advances it. */
static int write_drafts(struct keyfiles_tree *t, size_t *next, struct errmsg *em)
{
    const size_t first = *next;
    int rc = 0;
    while (*next < t->staged_count && (rc = write_draft(t, &t->staged[*next], em)) == 0)
        ++*next;
    if (rc == E_NOSPACE && *next > first) { /* replacing the old files makes room */
        em->text[0] = '\0';
        rc = 0;
    }
    if (rc == 0) rc = sync_changes(t, em);
    for (size_t i = first; i < *next; i++) {
        if (rc == 0) rc = rename_draft(t, t->staged[i].name, em);
        if (rc < 0) remove_draft(t, t->staged[i].name);
    }
    return rc;
}

/* Records that the files are about to change. */
static int announce(struct keyfiles_tree *t, struct errmsg *em)
{
    int rc = t->list != NULL ? keyfiles_list_set_due(t->list, true) : 0;
    return rc < 0 || t->list == NULL ? rc : commit(t, em);
}

static int write_staged(struct keyfiles_tree *t, struct errmsg *em)
{
    sigset_t all;
    if (t->staged_count == 0) return 0;
    int rc = announce(t, em);
    /* A signal waits, so that it leaves no temporary file. */
    (void)sigfillset(&all);
    const sigset_t before = signals_mask(SIG_BLOCK, all);
    for (size_t next = 0; rc == 0 && next < t->staged_count;)
        rc = write_drafts(t, &next, em);
    (void)signals_mask(SIG_SETMASK, before);
    t->staged_count = t->staged_bytes = 0;
    arena_reset(&t->arena);
    return rc;
}

static bool has_content(const struct keyfiles_tree *t, const struct place *p, struct bytes value)
{
    struct buf old;
    if (!p->exists || (uint64_t)p->st.st_size != value.len) return false;
    int fd = openat(p->dir, p->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) return false;
    buf_init(&old, t->alloc, value.len + 1);
    const bool same = file_read_fd(fd, &old, NULL) == 0 && bytes_eq(buf_bytes(&old), value);
    buf_deinit(&old);
    (void)close(fd);
    return same;
}

static int stage(struct keyfiles_tree *t, struct bytes name, struct bytes value, struct errmsg *em)
{
    const struct keyfiles_staged s = {arena_copy(&t->arena, name), arena_copy(&t->arena, value)};
    if (s.name.data == NULL || s.value.data == NULL) return E_NOMEM;
    t->staged[t->staged_count++] = s;
    t->staged_bytes += value.len;
    const bool full = t->staged_count == KEYFILES_STAGED_MAX || t->staged_bytes >= STAGED_BYTES;
    return full ? write_staged(t, em) : 0;
}

/* Lists a file, and the directories that are missing from `at` on, before any of them is made. */
static int list_path(struct keyfiles_list *list, struct bytes name, size_t at)
{
    int rc = 0;
    for (; at < name.len && rc == 0; at++) {
        if (name.data[at] == '/') rc = keyfiles_list_add(list, bytes_of(name.data, at + 1));
    }
    return rc < 0 ? rc : keyfiles_list_add(list, name);
}

/* What is still in the way of a checked name would have been removed by now. */
static int rehearse_put(struct keyfiles_tree *t, struct bytes name, struct bytes value,
                        struct errmsg *em)
{
    struct place p;
    const int rc = locate(t, name, false, &p, NULL);
    const bool exists = rc == 0 && p.exists;
    const bool same = exists && has_content(t, &p, value);
    leave(&p);
    if (rc < 0 && rc != E_INVAL) return blame(t, rc, "write", name, em);
    if (!same) t->dry_run(t->arg, exists ? '!' : '+', name);
    t->written += !same;
    return 0;
}

int keyfiles_tree_put(struct keyfiles_tree *t, struct bytes name, struct bytes value,
                      struct errmsg *em)
{
    struct place p;
    ASSERT(!keytext_is_of_git(name));
    if (t->dry_run != NULL) return rehearse_put(t, name, value, em);
    int rc = locate(t, name, false, &p, em);
    const bool same = rc == 0 && has_content(t, &p, value);
    /* A run that was killed may have renamed the file without syncing that. */
    if (same) rc = keyfiles_sync_add(&t->unsynced, p.dir);
    leave(&p);
    if (rc == 0 && t->list != NULL) rc = list_path(t->list, name, p.path_len);
    if (rc < 0 || same) return blame(t, rc, "write", name, em);
    return stage(t, name, value, em);
}

int keyfiles_tree_flush(struct keyfiles_tree *t, struct errmsg *em)
{
    if (t->dry_run != NULL) return 0;
    int rc = write_staged(t, em);
    return rc < 0 ? rc : commit(t, em);
}

/* --- removing --------------------------------------------------------------------------------- */

static int unlink_place(struct keyfiles_tree *t, const struct place *p, struct errmsg *em)
{
    const bool is_directory = S_ISDIR(p->st.st_mode);
    int rc = t->list->due ? 0 : announce(t, em);
    if (rc < 0) return rc;
    if (unlinkat(p->dir, p->name, is_directory ? AT_REMOVEDIR : 0) < 0)
        return is_directory ? E_EXIST : err_from_errno(errno);
    t->deleted += !is_directory;
    return keyfiles_sync_add(&t->unsynced, p->dir);
}

/* What has been replaced by something of another type is no longer ours, and is only forgotten.
 * Errors: E_EXIST a directory stays. */
static int remove_entry(struct keyfiles_tree *t, struct bytes name, struct errmsg *em)
{
    struct place p;
    int rc = locate(t, name, false, &p, NULL);
    if (rc == 0 && p.exists) rc = unlink_place(t, &p, em);
    leave(&p);
    return rc == 0 || rc == E_INVAL ? keyfiles_list_remove(t->list, name) : rc;
}

static int rehearse_removal(struct keyfiles_tree *t, struct bytes name, struct errmsg *em)
{
    struct place p;
    const int rc = locate(t, name, false, &p, NULL);
    leave(&p);
    if (rc < 0 || !p.exists) return rc == E_INVAL ? 0 : blame(t, rc, "remove", name, em);
    t->dry_run(t->arg, '-', name);
    t->deleted++;
    return 0;
}

int keyfiles_tree_remove(struct keyfiles_tree *t, struct bytes name, struct errmsg *em)
{
    ASSERT(!keytext_is_of_git(name));
    if (t->dry_run != NULL) return rehearse_removal(t, name, em);
    int rc = remove_entry(t, name, em);
    for (size_t len = name.len; rc == 0 && len > 0; len--) {
        const struct bytes parent = bytes_of(name.data, len);
        if (name.data[len - 1] != '/') continue;
        if (map_bytes_get(&t->list->entries, parent) == NULL) break;
        rc = remove_entry(t, parent, em);
    }
    return rc == E_EXIST ? 0 : blame(t, rc, "remove", name, em);
}

/* Removes the temporary files that a crash may have left. */
static void sweep(struct keyfiles_tree *t)
{
    struct bytes name;
    void *entry = NULL;
    for (size_t at = 0; map_bytes_next(&t->list->entries, &at, &name, &entry);)
        remove_draft(t, name);
}

/* --- the directory itself --------------------------------------------------------------------- */

/* Makes the missing directories of the path, and syncs the one above each. They are private, since
 * values may be secrets. What is below follows the umask, so that one chmod can share it. */
static int make_root(struct keyfiles_tree *t, struct errmsg *em)
{
    const char *path = t->path;
    char above[PATH_MAX];
    size_t len = strlen(path);
    if (len >= sizeof above) return E_TOOBIG;
    memcpy(above, path, len + 1);
    while (len > 0 && access(above, F_OK) < 0) {
        const char *slash = memrchr(path, '/', len - 1);
        len = slash != NULL ? (size_t)(slash - path) + 1 : 0;
        above[len] = '\0';
    }
    int rc = file_mkdir_all(os_disk(), path, S_IRWXU, em);
    for (; rc == 0 && path[len] != '\0'; len++) {
        if (len > 0 && path[len - 1] != '/') continue;
        (void)snprintf(above, sizeof above, "%.*s.", (int)len, path);
        const int dir = open(above, DIRECTORY_FLAGS);
        rc = dir < 0 ? err_from_errno(errno) : keyfiles_sync_add(&t->unsynced, dir);
        if (rc == 0) rc = keyfiles_sync_run(&t->unsynced);
        if (dir >= 0) (void)close(dir);
    }
    return rc;
}

static int load_list(struct keyfiles_tree *t, struct errmsg *em)
{
    /* Under the list's lock, fixed names let the next run find what a crash has left. */
    t->seed = 0;
    int rc = keyfiles_list_load(t->list, t->root, t->dry_run != NULL, em);
    if (rc == 0 && t->list->due && t->dry_run == NULL) sweep(t);
    return rc;
}

int keyfiles_tree_open(struct keyfiles_tree *t, bool creates, struct errmsg *em)
{
    if (t->is_open) return 0;
    creates &= t->dry_run == NULL;
    keyfiles_sync_init(&t->unsynced);
    int rc = creates ? make_root(t, em) : 0;
    if (rc == 0) t->root = open(t->path, DIRECTORY_FLAGS);
    if (rc == 0 && t->root < 0 && errno == ENOENT && !creates) return 0;
    if (rc == 0) rc = result_of(t->root);
    t->is_open = rc == 0;
    t->seed = os_seed();
    arena_init(&t->arena, t->alloc, (size_t)STAGED_BYTES + INT32_MAX);
    if (rc == 0 && t->list != NULL) rc = load_list(t, em);
    (void)keyfiles__explain(rc, em);
    if (rc < 0) errmsg_prefix(em, "%s", t->path);
    return rc;
}

bool keyfiles_tree_in_place(const struct keyfiles_tree *t)
{
    struct stat opened;
    struct stat now;
    return t->is_open && fstat(t->root, &opened) == 0 && stat(t->path, &now) == 0 &&
           opened.st_ino == now.st_ino && opened.st_dev == now.st_dev;
}

void keyfiles_tree_close(struct keyfiles_tree *t)
{
    if (!t->is_open) return;
    keyfiles_sync_reset(&t->unsynced);
    if (t->list != NULL) keyfiles_list_deinit(t->list);
    arena_deinit(&t->arena);
    (void)close(t->root);
    t->staged_count = t->staged_bytes = 0;
    t->is_open = false;
}
