/* A name is the rest of a key after the prefix: the path of a file, or a variable. These are the
 * rules that import and export share. All functions borrow their arguments. Any thread. */
#ifndef KEYTEXT_NAME_H
#define KEYTEXT_NAME_H

#include "base/bytes.h"
#include "base/errmsg.h"

/* Begins the names of export's own files: its list, and temporary files. */
#define KEYTEXT_RESERVED ".etcd-export."

enum { KEYTEXT_DEPTH_MAX = 128 /* parts of a path; import keeps a directory open for each */ };

/* Returns the name of `key`, which begins with `prefix`. It points into the key. */
static inline struct bytes keytext_name(struct bytes prefix, struct bytes key)
{
    return prefix.len == 0 ? key : bytes_of(key.data + prefix.len, key.len - prefix.len);
}

static inline bool keytext_is_directory(struct bytes name)
{
    return name.len > 0 && name.data[name.len - 1] == '/';
}

/* Returns the part of `path` that starts at `at`, without its slash. */
struct bytes keytext_part(struct bytes path, size_t at);

/* Returns whether a part of a path belongs to export itself. */
bool keytext_is_reserved(struct bytes part);

/* Returns whether any part of `path` is .git. */
bool keytext_is_of_git(struct bytes path);

/* Checks that `name` can be the relative path of a file. Errors: E_INVAL, with the cause in `em`,
 * which may be NULL. */
int keytext_check_path(struct bytes name, struct errmsg *em);

#endif
