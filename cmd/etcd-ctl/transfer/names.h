/* A name is the rest of a key after the prefix: the path of a file, or a variable. These are the
 * rules that import and export share. Any thread. */
#ifndef ETCD_CTL_NAMES_H
#define ETCD_CTL_NAMES_H

#include "cli/cli.h"
#include "cli/out.h"

/* Begins the names of export's own files: its list, and temporary files. */
#define NAMES_RESERVED ".etcd-export."

enum { NAMES_DEPTH_MAX = 128 /* parts of a path; import keeps a directory open for each */ };

struct name_filter {
    struct cli_words excluded; /* the patterns of --exclude */
    bool skips_invalid;
};

/* Returns the name of `key`, which begins with `prefix`. It points into the key. */
static inline struct bytes names_after(struct bytes prefix, struct bytes key)
{
    return prefix.len == 0 ? key : bytes_of(key.data + prefix.len, key.len - prefix.len);
}

static inline bool names_is_directory(struct bytes name)
{
    return name.len > 0 && name.data[name.len - 1] == '/';
}

/* Returns the part of `path` that starts at `at`, without its slash. */
struct bytes names_part(struct bytes path, size_t at);

/* Returns whether a part of a path belongs to export itself. */
bool names_is_reserved(struct bytes part);

/* Checks that `name` can be the relative path of a file. Errors: E_INVAL, with the cause in `em`,
 * which may be NULL. */
int names_check_path(struct bytes name, struct errmsg *em);

/* Refuses the patterns whose syntax names_excluded() would take for ordinary characters. Returns
 * an exit code (names_exclude.c). */
int names_check_filter(const struct name_filter *filter, struct errmsg *em);

/* Returns whether a pattern matches `name` or a directory above it. A pattern with a slash before
 * its end is matched against the path from the top, and any other against each part. As in git, a
 * part that is two asterisks stands for any number of directories (names_exclude.c). */
bool names_excluded(const struct name_filter *filter, struct bytes name);

/* If a part of `path` is .git, prints a warning and sets `*warnings` to NULL, which silences it. */
void names_warn_of_git(struct cli_out **warnings, struct bytes path);

#endif
