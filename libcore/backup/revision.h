/* The revisions that a restore chooses; doc/decisions/restore.md has the reasons. Any thread. */
#ifndef BACKUP_REVISION_H
#define BACKUP_REVISION_H

#include <stdint.h>

/* The first revision of 15 digits, which Lua's JSON encoder rounds. */
#define BACKUP_REVISION_LONG INT64_C(100000000000000)
/* Follows "revision N" in a message about such a revision. */
#define BACKUP_REVISION_LONG_TEXT                                                                  \
    "has more than 14 digits, which clients in Lua, such as APISIX, round; see \"Going back to "   \
    "small revisions\" in backup.md"

/* For the writes after the last known revision, if the clock does not bound them. */
#define BACKUP_REVISION_MARGIN INT64_C(1000000000)

/* A restore takes this many revisions for each millisecond since 1970. */
enum { BACKUP_REVISIONS_PER_MS = 30 };

#endif
