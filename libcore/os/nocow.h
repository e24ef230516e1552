/* Turns off copy-on-write for a member's files on btrfs. With it, every overwrite needs free space,
 * so a full disk refuses even the writes for which the member has reserved space. Any thread. */
#ifndef OS_NOCOW_H
#define OS_NOCOW_H

#include <stdbool.h>

/* Does as `chattr +C` if `path` is an empty directory on btrfs; what is created there inherits the
 * attribute, and so has no checksums: mark no directory that others may use. The directory works
 * after a failure too, which nocow_is_missing() shows. */
void nocow_mark_if_empty(const char *path);

/* Returns true if the file `path` is on btrfs and is not known to have the attribute. */
bool nocow_is_missing(const char *path);

#endif
