/* Landlock: where the process may write. Reading stays free, so that name services, time zones and
 * certificates behind changing symbolic links need no rules.
 *
 * A rule belongs to an inode, not to a name. So a directory or file must exist before its rule, and
 * the target of a symbolic link needs a rule of its own.
 *
 * No file may move into another directory. Landlock's first version cannot allow that, so it is not
 * allowed with later ones either, and the tests would show code that needs it. */
#include <errno.h>
#include <fcntl.h>
#include <linux/landlock.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "os/disk.h"
#include "os/file_util.h"
#include "os/log_output.h"
#include "sandbox/sandbox_int.h"

/* What Linux added after 5.13, whose headers are enough to build this file. */
enum { ABI_TRUNCATE = 3, ABI_SCOPE = 6, FS_TRUNCATE = 1 << 14, SCOPE_SIGNAL = 1 << 1 };

struct ruleset_attr {
    uint64_t handled_access_fs;
    uint64_t handled_access_net;
    uint64_t scoped;
};

enum {
    WRITE = LANDLOCK_ACCESS_FS_WRITE_FILE | FS_TRUNCATE,
    FILES = WRITE | LANDLOCK_ACCESS_FS_MAKE_REG | LANDLOCK_ACCESS_FS_REMOVE_FILE,
    TREE = FILES | LANDLOCK_ACCESS_FS_MAKE_DIR | LANDLOCK_ACCESS_FS_REMOVE_DIR,
    SOCKETS = LANDLOCK_ACCESS_FS_MAKE_SOCK | LANDLOCK_ACCESS_FS_REMOVE_FILE,
    LINKS = LANDLOCK_ACCESS_FS_MAKE_SYM,
    NEVER = LANDLOCK_ACCESS_FS_MAKE_CHAR | LANDLOCK_ACCESS_FS_MAKE_BLOCK |
            LANDLOCK_ACCESS_FS_MAKE_FIFO
};

/* File systems on which a rule does not match later accesses to its files. */
enum { MAGIC_9P = 0x01021997, MAGIC_ECRYPTFS = 0xf15f };

/* --- the ruleset ------------------------------------------------------------------------------ */

static void give_up(struct sandbox *s, const char *why)
{
    sandbox__lacks(s, "Landlock", why);
    if (s->ruleset >= 0) (void)close(s->ruleset);
    s->ruleset = -1;
}

void sandbox__files_begin(struct sandbox *s, bool for_sanitizer)
{
    long abi = syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION);
    s->abi = abi < 0 ? 0 : (int)abi;
    if (abi < 0) {
        give_up(s, strerror(errno));
        return;
    }
    s->handled = TREE | SOCKETS | LINKS | NEVER | (for_sanitizer ? 0 : LANDLOCK_ACCESS_FS_EXECUTE);
    if (abi < ABI_TRUNCATE) s->handled &= ~(uint64_t)FS_TRUNCATE;
    const struct ruleset_attr attr = {s->handled, 0, abi >= ABI_SCOPE ? SCOPE_SIGNAL : 0};
    s->ruleset = (int)syscall(SYS_landlock_create_ruleset, &attr, sizeof attr, 0);
    if (s->ruleset < 0) give_up(s, strerror(errno));
}

void sandbox__files_enter(struct sandbox *s)
{
    if (s->ruleset < 0) return;
    s->landlock = syscall(SYS_landlock_restrict_self, s->ruleset, 0) == 0;
    if (!s->landlock) sandbox__lacks(s, "Landlock", strerror(errno));
    (void)close(s->ruleset);
    s->ruleset = -1;
}

static void grant_open(struct sandbox *s, int fd, const char *path, uint64_t rights)
{
    struct stat st;
    struct statfs fs;
    struct errmsg why;
    if (fstat(fd, &st) == 0 && !S_ISDIR(st.st_mode)) rights &= WRITE;
    const struct landlock_path_beneath_attr rule = {rights & s->handled, fd};
    if (rights == 0) return;
    if (fstatfs(fd, &fs) == 0 && (fs.f_type == MAGIC_9P || fs.f_type == MAGIC_ECRYPTFS)) {
        errmsg_set(&why, "it does not work on the file system of %s", path);
        give_up(s, why.text);
    } else if (syscall(SYS_landlock_add_rule, s->ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) ==
               0) {
        if ((rights & (WRITE | SOCKETS)) != 0) sandbox__list_add(&s->writable, path);
    } else if (errno != EBADFD) { /* a pipe behind /dev/stderr, which Landlock does not limit */
        errmsg_set(&why, "%s: %s", path, strerror(errno));
        give_up(s, why.text);
    }
}

/* Adds a rule for what `path` leads to, if it exists. Only O_DIRECTORY mounts an idle automount
 * point; a rule for the directory that the mount will hide has no effect. */
static void grant(struct sandbox *s, const char *path, uint64_t rights)
{
    if (s->ruleset < 0) return;
    int fd = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) fd = open(path, O_PATH | O_CLOEXEC);
    if (fd < 0) return;
    grant_open(s, fd, path, rights);
    (void)close(fd);
}

/* --- paths ------------------------------------------------------------------------------------ */

/* Returns the length of the directory part of the first `len` bytes; 0 is the working directory. */
static size_t parent_len(const char *path, size_t len)
{
    while (len > 0 && path[len - 1] != '/')
        len--;
    while (len > 1 && path[len - 1] == '/')
        len--;
    return len;
}

static const char *prefix(const char *path, size_t len, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%.*s", (int)len, path);
    return len > 0 ? out : ".";
}

static const char *parent(const char *path, char out[PATH_MAX])
{
    return prefix(path, parent_len(path, strlen(path)), out);
}

static bool is_absent(const char *path)
{
    return access(path, F_OK) != 0 && errno == ENOENT;
}

/* --- uses ------------------------------------------------------------------------------------- */

/* The directory above gives the right to take the new ones back after a refused start. If they
 * cannot be made, it lets the start try again, and so report the real cause. */
static void make_directory(struct sandbox *s, const char *path)
{
    char above[PATH_MAX];
    size_t len = strlen(path);
    while (len > 0 && is_absent(prefix(path, len, above)))
        len = parent_len(path, len);
    bool made = file_mkdir_all(os_disk(), path, 0700, NULL) == 0;
    grant(s, prefix(path, len, above),
          LANDLOCK_ACCESS_FS_REMOVE_DIR | (made ? 0 : LANDLOCK_ACCESS_FS_MAKE_DIR));
    if (s->made_count == SANDBOX_MADE_MAX) return;
    struct sandbox_made *m = &s->made[s->made_count++];
    (void)snprintf(m->path, sizeof m->path, "%s", path);
    m->kept_len = len;
}

static void allow_directory(struct sandbox *s, const char *path)
{
    if (is_absent(path)) make_directory(s, path);
    grant(s, path, TREE);
}

/* Returns whether `path` is a symbolic link. Renaming one takes the right to create one. */
static bool allow_renaming_link(struct sandbox *s, const char *path)
{
    char directory[PATH_MAX];
    struct stat st;
    if (lstat(path, &st) != 0 || !S_ISLNK(st.st_mode)) return false;
    grant(s, parent(path, directory), LINKS);
    return true;
}

/* Only for links: a rule would keep the space of a replaced store allocated. */
static void allow_link(struct sandbox *s, const char *path)
{
    if (allow_renaming_link(s, path)) grant(s, path, TREE);
}

static void allow_file(struct sandbox *s, const char *path, mode_t mode)
{
    int fd = is_absent(path) ? open(path, O_WRONLY | O_CREAT | O_CLOEXEC, mode) : -1;
    if (fd >= 0) (void)close(fd);
    struct stat st;
    if (stat(path, &st) == 0 && !S_ISDIR(st.st_mode)) grant(s, path, WRITE);
}

static void allow_rotated(struct sandbox *s, const char *path)
{
    char directory[PATH_MAX];
    if (!log_output_rotates(path)) {
        allow_file(s, path, 0600);
        return;
    }
    (void)file_mkdir_all(os_disk(), parent(path, directory), 0755, NULL);
    sandbox__allow_beside(s, path);
    if (allow_renaming_link(s, path)) allow_file(s, path, 0600);
}

void sandbox__allow_beside(struct sandbox *s, const char *path)
{
    char directory[PATH_MAX];
    grant(s, parent(path, directory), FILES);
}

void sandbox_allow(struct sandbox *s, enum sandbox_use use, const char *path)
{
    char directory[PATH_MAX];
    if (s->ruleset < 0 || path[0] == '\0' || strlen(path) >= PATH_MAX) return;
    switch (use) {
    case SANDBOX_DIRECTORY: allow_directory(s, path); break;
    case SANDBOX_LINK: allow_link(s, path); break;
    case SANDBOX_FILE: allow_file(s, path, 0666); break;
    case SANDBOX_PRIVATE: allow_file(s, path, 0600); break;
    case SANDBOX_ROTATED: allow_rotated(s, path); break;
    case SANDBOX_SOCKET: grant(s, parent(path, directory), SOCKETS); break;
    }
}

void sandbox_deinit(struct sandbox *s)
{
    char at[PATH_MAX];
    while (s->made_count > 0) {
        const struct sandbox_made *m = &s->made[--s->made_count];
        for (size_t len = strlen(m->path); len > m->kept_len; len = parent_len(m->path, len))
            (void)rmdir(prefix(m->path, len, at));
    }
}
