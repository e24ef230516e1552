/* Which names can be files; see name.h. */
#include "keytext/name.h"

#include <limits.h>
#include <strings.h>

#include "keytext/keytext_int.h"

struct bytes keytext_part(struct bytes path, size_t at)
{
    if (at == path.len) return bytes_str("");
    const uint8_t *slash = memchr(path.data + at, '/', path.len - at);
    return bytes_of(path.data + at, (slash != NULL ? (size_t)(slash - path.data) : path.len) - at);
}

/* Some file systems ignore the case of letters. */
bool keytext_is_reserved(struct bytes part)
{
    const size_t len = strlen(KEYTEXT_RESERVED);
    return part.len >= len && strncasecmp((const char *)part.data, KEYTEXT_RESERVED, len) == 0;
}

/* Git too refuses every spelling of the name, for the same reason. */
bool keytext_is_of_git(struct bytes path)
{
    static const char GIT[] = ".git";
    for (size_t at = 0; at < path.len;) {
        const struct bytes part = keytext_part(path, at);
        if (part.len == strlen(GIT) && strncasecmp((const char *)part.data, GIT, part.len) == 0)
            return true;
        at += part.len + 1;
    }
    return false;
}

int keytext_check_path(struct bytes name, struct errmsg *em)
{
    if (name.len == 0 || name.data[name.len - 1] == '/')
        return KEYTEXT__INVALID(em, "it names a directory, not a file");
    if (memchr(name.data, '\0', name.len) != NULL)
        return KEYTEXT__INVALID(em, "a path cannot contain NUL");
    for (size_t at = 0, depth = 1; at <= name.len; depth++) {
        const struct bytes part = keytext_part(name, at);
        if (part.len <= 2 && memcmp(part.data, "..", part.len) == 0)
            return KEYTEXT__INVALID(
                em, "after the prefix, a part of its path is empty, \".\" or \"..\"");
        if (part.len > NAME_MAX || name.len >= PATH_MAX || depth > KEYTEXT_DEPTH_MAX)
            return KEYTEXT__INVALID(em, "too long for the path of a file");
        if (keytext_is_reserved(part))
            return KEYTEXT__INVALID(em, "names that begin with " KEYTEXT_RESERVED
                                        " belong to export itself");
        at += part.len + 1;
    }
    return 0;
}
