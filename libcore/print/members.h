/* The results of changes to the cluster. Each function returns an exit code. */
#ifndef PRINT_MEMBERS_H
#define PRINT_MEMBERS_H

#include "print/print.h"

/* In the simple format, also prints the variables that the new member must start with. `urls` is
 * the value of --peer-urls. */
int cli_print_member_added(struct cli_printer *p, const Etcdserverpb__MemberAddResponse *r,
                           const char *name, const char *urls, struct errmsg *em);

/* What the responses of MemberRemove, MemberUpdate and MemberPromote have in common. */
struct cli_member_change {
    const char *phrase; /* "removed from", "updated in" or "promoted in" */
    uint64_t id;
    Etcdserverpb__MemberListResponse list;
};

int cli_print_member_change(struct cli_printer *p, const struct cli_member_change *change,
                            struct errmsg *em);

int cli_print_leader_moved(struct cli_printer *p, const Etcdserverpb__MoveLeaderResponse *r,
                           uint64_t from, uint64_t to, struct errmsg *em);

/* `action` is "validate", "enable" or "cancel". */
int cli_print_downgrade(struct cli_printer *p, const Etcdserverpb__DowngradeResponse *r,
                        const char *action, struct errmsg *em);

#endif
