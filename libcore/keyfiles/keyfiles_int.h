/* What the files of keyfiles share. Any thread. */
#ifndef KEYFILES_KEYFILES_INT_H
#define KEYFILES_KEYFILES_INT_H

#include <sys/stat.h>

#include "base/err.h"
#include "base/errmsg.h"

/* Sets the text of `em`, which may be NULL, and is E_INVAL. */
#define KEYFILES__INVALID(em, ...) (errmsg_set(em, __VA_ARGS__), E_INVAL)

/* Returns `rc`, and describes an error by its code unless `em` has a text. */
static inline int keyfiles__explain(int rc, struct errmsg *em)
{
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc;
}

/* Gives the file `fd` the owner, mode, ACL and extended attributes of the file `name` in `dir`,
 * whose status is `old`. What it may not keep is named in `*lost`. If the group could gain
 * permissions by that, it gets only those that everybody has. Errors: those of fchmod(). */
int keyfiles__inherit(int fd, int dir, const char *name, const struct stat *old, const char **lost);

#endif
