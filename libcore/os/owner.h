/* For tools that replace a member's files: the member must be able to open the new ones.
 *
 * A server gives its files away only as far as it may, since it goes on using them itself. A tool
 * has to fail instead, unless the old owner is root, who can open any file. Thread: any. */
#ifndef OS_OWNER_H
#define OS_OWNER_H

#include "env/disk.h"

/* Makes own_like() of `d`, which is or wraps os_disk(), fail with E_ACCES in that case. */
void owner_insist(struct disk *d);

/* Checks that the owner of `like` can use `path`. Errors: E_ACCES; those of stat(). */
int owner_check(const char *path, const char *like);

#endif
