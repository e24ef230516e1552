/* The formats that commands with an effect lack; see format.h. */
#include "format.h"

#include <string.h>

enum { TABLE = 1U << CLI_TABLE, FIELDS = 1U << CLI_FIELDS, PROTOBUF = 1U << CLI_PROTOBUF };

static const struct {
    const char *group, *command;
    unsigned lacks;
} CHANGES[] = {{"", "put", TABLE},
               {"", "del", TABLE},
               {"", "txn", TABLE},
               {"", "update", TABLE},
               {"", "lock", TABLE},
               {"", "elect", TABLE},
               {"", "register", TABLE},
               {"", "move-leader", TABLE | FIELDS},
               {"alarm", "disarm", TABLE},
               {"lease", "grant", TABLE},
               {"lease", "keep-alive", TABLE},
               {"lease", "revoke", TABLE | PROTOBUF},
               {"member", "add", TABLE | FIELDS},
               {"member", "promote", TABLE | FIELDS},
               {"member", "remove", TABLE | FIELDS},
               {"member", "update", TABLE | FIELDS},
               {"downgrade", "cancel", TABLE | FIELDS},
               {"downgrade", "enable", TABLE | FIELDS},
               {"user", "add", TABLE},
               {"user", "delete", TABLE},
               {"user", "grant-role", TABLE},
               {"user", "passwd", TABLE},
               {"user", "revoke-role", TABLE},
               {"role", "add", TABLE},
               {"role", "delete", TABLE},
               {"role", "grant-permission", TABLE},
               {"role", "revoke-permission", TABLE}};

enum cli_format format_for(const struct cli_call *call, enum cli_format wanted)
{
    const char *group = call->group != NULL ? call->group->name : "";
    for (size_t i = 0; i < sizeof CHANGES / sizeof *CHANGES; i++) {
        if (strcmp(CHANGES[i].group, group) == 0 &&
            strcmp(CHANGES[i].command, call->command->name) == 0)
            return (CHANGES[i].lacks & 1U << wanted) != 0 ? CLI_SIMPLE : wanted;
    }
    return wanted;
}
