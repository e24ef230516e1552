/* Which names can be files; see names.h. */
#include "names.h"

#include <limits.h>
#include <strings.h>

struct bytes names_part(struct bytes path, size_t at)
{
    if (at == path.len) return bytes_str("");
    const uint8_t *slash = memchr(path.data + at, '/', path.len - at);
    return bytes_of(path.data + at, (slash != NULL ? (size_t)(slash - path.data) : path.len) - at);
}

/* Some file systems ignore the case of letters. */
bool names_is_reserved(struct bytes part)
{
    const size_t len = strlen(NAMES_RESERVED);
    return part.len >= len && strncasecmp((const char *)part.data, NAMES_RESERVED, len) == 0;
}

int names_check_path(struct bytes name, struct errmsg *em)
{
    if (name.len == 0 || name.data[name.len - 1] == '/')
        return CLI_INVALID(em, "it names a directory, not a file");
    if (memchr(name.data, '\0', name.len) != NULL)
        return CLI_INVALID(em, "a path cannot contain NUL");
    for (size_t at = 0, depth = 1; at <= name.len; depth++) {
        const struct bytes part = names_part(name, at);
        if (part.len <= 2 && memcmp(part.data, "..", part.len) == 0)
            return CLI_INVALID(em,
                               "after the prefix, a part of its path is empty, \".\" or \"..\"");
        if (part.len > NAME_MAX || name.len >= PATH_MAX || depth > NAMES_DEPTH_MAX)
            return CLI_INVALID(em, "too long for the path of a file");
        if (names_is_reserved(part))
            return CLI_INVALID(em,
                               "names that begin with " NAMES_RESERVED " belong to export itself");
        at += part.len + 1;
    }
    return 0;
}

void names_warn_of_git(struct cli_out **warnings, struct bytes path)
{
    for (size_t at = 0; *warnings != NULL && at < path.len;) {
        const struct bytes part = names_part(path, at);
        at += part.len + 1;
        if (!bytes_eq(part, bytes_str(".git"))) continue;
        cli_warn(*warnings,
                 "%.*s is copied too, and may hold credentials and hooks; "
                 "--exclude .git skips it",
                 (int)(at - 1), (const char *)path.data);
        *warnings = NULL;
    }
}
