/* Which address leads to which member.
 *
 * An address is not an identity: several members may advertise the same one, such as 0.0.0.0, and
 * another cluster may have taken it. So only the header of a response shows who was reached.
 * The functions borrow their arguments, and none fails. Thread: any. */
#ifndef DIAGNOSIS_ROUTE_H
#define DIAGNOSIS_ROUTE_H

#include <stdbool.h>

#include "etcdserverpb.pb-c.h"

struct diagnosis_address {
    const char *url;
    bool answered;
    uint64_t cluster_id, member_id; /* of the answer */
};

enum diagnosis_reach {
    DIAGNOSIS_REACHED,
    DIAGNOSIS_SILENT, /* one of its URLs has not answered */
    DIAGNOSIS_MISLED  /* all of its URLs lead to others */
};

struct diagnosis_route {
    enum diagnosis_reach reach;
    size_t address; /* that shows this */
};

/* Returns true for the list of a gRPC proxy, which names only proxies, without IDs. */
bool diagnosis_lists_proxies(const Etcdserverpb__MemberListResponse *list);

/* Returns whether a response with these IDs comes from `m`, which is an entry of `list`. Any member
 * may answer for a proxy. */
bool diagnosis_is_from(const Etcdserverpb__MemberListResponse *list, const Etcdserverpb__Member *m,
                       uint64_t cluster_id, uint64_t member_id);

/* Returns how `m`, an entry of `list`, is reached. It has client URLs, which are all in
 * `addresses`. Those are preferred to the others, and otherwise earlier addresses to later ones. */
struct diagnosis_route diagnosis_route(const Etcdserverpb__MemberListResponse *list,
                                       const Etcdserverpb__Member *m,
                                       const struct diagnosis_address *addresses, size_t count);

#endif
