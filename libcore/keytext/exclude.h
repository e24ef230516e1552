/* The names that import and export neither write nor delete. All functions borrow their arguments.
 * Any thread. */
#ifndef KEYTEXT_EXCLUDE_H
#define KEYTEXT_EXCLUDE_H

#include "keytext/name.h"

/* All zero, it lets every name pass. */
struct keytext_filter {
    const struct bytes *patterns; /* of --exclude */
    size_t pattern_count;
    bool for_files;     /* the names are paths of files, so those of git are excluded too */
    bool skips_invalid; /* --skip-invalid */
};

static inline bool keytext_passes_all(const struct keytext_filter *filter)
{
    return filter->pattern_count == 0 && !filter->for_files && !filter->skips_invalid;
}

/* Refuses the patterns whose syntax keytext_excludes() would take for ordinary characters.
 * Errors: E_INVAL, with the pattern and the cause in `em`. */
int keytext_check_filter(const struct keytext_filter *filter, struct errmsg *em);

/* Returns whether `name` or a directory above it is excluded. A pattern with a slash before its end
 * is matched against the path from the top, and any other against each part. As in git, a part that
 * is two asterisks stands for any number of directories. */
bool keytext_excludes(const struct keytext_filter *filter, struct bytes name);

/* Returns whether a sync leaves the key of `name` as it is: the name is excluded, or it cannot be a
 * file's and such names are skipped. */
bool keytext_spares(const struct keytext_filter *filter, struct bytes name);

/* Both point into the pattern. */
struct keytext_start {
    struct bytes top;  /* its first part */
    struct bytes rest; /* what follows the root */
};

/* Returns whether `pattern` begins with the whole parts of `root` or the last of them, and
 * continues below. `root` is a prefix, or a path with a final slash. Empty parts and "." do not
 * count. */
bool keytext_repeats_root(struct bytes pattern, struct bytes root, struct keytext_start *out);

#endif
