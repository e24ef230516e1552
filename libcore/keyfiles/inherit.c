/* What a file takes over from the one that it replaces. */
#include <errno.h>
#include <fcntl.h>
#include <linux/limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "keyfiles/keyfiles_int.h"
#include "os/optional.h"

static const char ACL[] = "system.posix_acl_access";

/* These attributes certify the old content, so a write in place would not keep them either. */
static bool belongs_to_content(const char *attribute)
{
    return strcmp(attribute, "security.capability") == 0 ||
           strcmp(attribute, "security.ima") == 0 || strcmp(attribute, "security.evm") == 0;
}

/* Returns whether `to` now has the attribute as `from` has it, or lacks it too. */
static bool copy_attribute(int from, int to, const char *name)
{
    uint8_t value[XATTR_SIZE_MAX];
    const ssize_t len = fgetxattr(from, name, value, sizeof value);
    if (len >= 0) return fsetxattr(to, name, value, (size_t)len, 0) == 0;
    if (errno != ENODATA) return errno == ENOTSUP;
    return fremovexattr(to, name) == 0 || errno == ENODATA || errno == ENOTSUP;
}

/* Returns whether all were copied. The ACL is left out: it may forbid writing the others. */
static bool copy_attributes(int from, int to)
{
    char names[XATTR_LIST_MAX];
    const ssize_t len = flistxattr(from, names, sizeof names);
    bool all = len >= 0 || errno == ENOTSUP;
    for (const char *name = names; name - names < len; name += strlen(name) + 1) {
        if (strcmp(name, ACL) != 0 && !belongs_to_content(name))
            all &= copy_attribute(from, to, name);
    }
    return all;
}

/* Returns whether the file now has this owner and group. An owner of -1 stands for any. */
static bool give_to(int fd, uid_t owner, gid_t group)
{
    struct stat now;
    if (fstat(fd, &now) == 0 && (owner == (uid_t)-1 || now.st_uid == owner) && now.st_gid == group)
        return true;
    return optional_is_safe(OPTIONAL_CHOWN) && fchown(fd, owner, group) == 0;
}

int keyfiles__inherit(int fd, int dir, const char *name, const struct stat *old, const char **lost)
{
    const int from = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    const bool has_owner = give_to(fd, old->st_uid, old->st_gid);
    const bool has_group = has_owner || give_to(fd, (uid_t)-1, old->st_gid);
    const bool has_attributes = from >= 0 && copy_attributes(from, fd);
    /* A file without an ACL must not get the one that its directory gives to new files. */
    const bool has_acl = from >= 0 && copy_attribute(from, fd, ACL);
    mode_t mode = old->st_mode & ACCESSPERMS;
    if (from >= 0) (void)close(from);
    if (!has_attributes) *lost = "extended attributes";
    if (!has_acl) *lost = "ACL";
    if (!has_owner) *lost = has_group ? "owner" : "owner and group";
    /* With an ACL, the bits of the group are the mask of all its entries. */
    if (!has_group || !has_acl) mode = (mode & ~(mode_t)S_IRWXG) | (mode & S_IRWXO) << 3;
    return fchmod(fd, mode) < 0 ? err_from_errno(errno) : 0;
}
