/* Turns off copy-on-write for a member's files on btrfs. With it, every overwrite needs free space,
 * so a full disk refuses even the writes for which the member has reserved space. Any thread. */
#ifndef OS_NOCOW_H
#define OS_NOCOW_H

/* Does as `chattr +C` if `path` is an empty directory on btrfs; what is created there inherits the
 * attribute, and so has no checksums: mark no directory that others may use. A failure is ignored,
 * since the directory works without it. */
void nocow_mark_if_empty(const char *path);

#endif
