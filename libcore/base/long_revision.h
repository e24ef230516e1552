/* The revisions that some clients cannot represent; doc/decisions/restore.md has the reasons. */
#ifndef BASE_LONG_REVISION_H
#define BASE_LONG_REVISION_H

#include <stdint.h>

/* The first revision of 15 digits, which Lua's JSON encoder rounds. */
#define LONG_REVISION INT64_C(100000000000000)
/* Follows "revision N" in a message about such a revision. */
#define LONG_REVISION_TEXT                                                                         \
    "has more than 14 digits, which clients in Lua, such as APISIX, round; see \"Going back to "   \
    "small revisions\" in backup.md"

#endif
