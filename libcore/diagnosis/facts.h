/* What a client has found out about the members of a cluster, and what follows directly from it.
 *
 * The caller fills these structs, and owns all that they point to. The functions only read and
 * borrow them, and none fails. Thread: any. */
#ifndef DIAGNOSIS_FACTS_H
#define DIAGNOSIS_FACTS_H

#include "base/bytes.h"
#include "base/errmsg.h"
#include "etcdserverpb.pb-c.h"
#include "health/condition.h"

enum { DIAGNOSIS_MEMBERS_MAX = 64, DIAGNOSIS_ENDPOINT_BYTES = 320, DIAGNOSIS_NAME_BYTES = 64 };

/* A member, or a given endpoint that has not turned out to be one. */
struct diagnosis_member {
    uint64_t id;                             /* 0: not known to be a member */
    char name[DIAGNOSIS_NAME_BYTES];         /* or the ID in hexadecimal; "" if `id` is 0 */
    char endpoint[DIAGNOSIS_ENDPOINT_BYTES]; /* "": the member has never started */
    bool learner;
    bool foreign; /* the endpoint belongs to another cluster */
    bool proxy;   /* a gRPC proxy, named so and without an ID; any member may answer for it */
    const Etcdserverpb__StatusResponse *status;      /* with a header; NULL: `why` has the reason */
    const Etcdserverpb__MemberListResponse *members; /* or NULL */
    const Etcdserverpb__StatusResponse *split_off;   /* its status, if `foreign` with our ID */
    struct errmsg why;
    int rc;            /* of the login or the status request */
    bool login_stalls; /* it has accepted the connection, but the login has timed out */
    bool serves;       /* the last linearizable read succeeded; otherwise `why` has the reason */
    bool knows_root;   /* it has accepted a login as root with a password that is not empty */
    int read_rc;
    int64_t read_revision;
    struct bytes metrics; /* as base/prom_read.h takes them; empty if they are not known */
};

struct diagnosis_cluster {
    const struct diagnosis_member *members[DIAGNOSIS_MEMBERS_MAX];
    size_t count;
    bool has_members; /* a member list has been read */
};

/* For a member with a status: return whether its condition has the reason, and whether it has one
 * that makes its data worthless. */
bool diagnosis_has_reason(const struct diagnosis_member *m, enum health_reason reason);
bool diagnosis_is_closed(const struct diagnosis_member *m);

/* Returns true for the status of a member without a usable store: it gives only its condition. */
bool diagnosis_is_brief(const Etcdserverpb__StatusResponse *status);

/* Returns the member with a status that has applied the most entries, or NULL. A closed one comes
 * last. With `with_list`, only members that have given their member list count. */
const struct diagnosis_member *diagnosis_newest(const struct diagnosis_cluster *c, bool with_list);

/* Returns the list of the newest member that has given one, or NULL. */
const Etcdserverpb__MemberListResponse *diagnosis_member_list(const struct diagnosis_cluster *c);

/* Returns the entry of the member `id` in `list`, which may be NULL, or NULL. */
const Etcdserverpb__Member *diagnosis_listed(const Etcdserverpb__MemberListResponse *list,
                                             uint64_t id);

/* What a member's metrics report of its program; "" for upstream. */
struct diagnosis_build {
    char release[32], commit[48];
};
struct diagnosis_build diagnosis_build(struct bytes metrics);

/* Writes "0.4.0 (COMMIT)", or "unknown". */
enum { DIAGNOSIS_BUILD_TEXT_BYTES = sizeof(struct diagnosis_build) + 4 };
void diagnosis_build_text(const struct diagnosis_build *b, char out[DIAGNOSIS_BUILD_TEXT_BYTES]);

/* Writes what a member of ours uses its memory for, as a clause that begins with "uses". */
enum { DIAGNOSIS_MEMORY_TEXT_BYTES = 256 };
void diagnosis_memory_text(struct bytes metrics, char out[DIAGNOSIS_MEMORY_TEXT_BYTES]);

#endif
