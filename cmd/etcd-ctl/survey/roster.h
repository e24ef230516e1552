/* The targets of a command that has --cluster: the given endpoints or, with that flag, each member
 * once, at an address from which that very member has answered (diagnosis/route.h).
 *
 * Each member's first URL is tried first. Other URLs and the given endpoints are tried only if a
 * member is then missing. Main thread, unless a comment says otherwise. */
#ifndef ETCD_CTL_SURVEY_ROSTER_H
#define ETCD_CTL_SURVEY_ROSTER_H

#include "../ctl.h"
#include "diagnosis/route.h"

struct roster_target {
    struct bytes endpoint;
    const Etcdserverpb__Member *member; /* NULL without --cluster */
    struct diagnosis_route route;
    bool settled; /* roster_connect() may be called */
};

struct roster_link;

/* The arrays are in the run's arena. */
struct roster {
    struct ctl *ctl;
    struct roster_target *targets; /* without the members that have not started */
    size_t count;
    const Etcdserverpb__MemberListResponse *list; /* NULL without --cluster */
    struct diagnosis_address *addresses;
    struct roster_link *links; /* one for each address */
    size_t address_count;
    uint64_t waited_ns;
};

/* Completes the settings, and finds the targets. Only those that answer within --dial-timeout are
 * settled. Reads `*cluster` after the settings, since a variable may set it. Returns an exit code;
 * roster_close() must follow in any case. */
int roster_open(struct roster *r, struct ctl *ctl, struct cli_call *call, const bool *cluster,
                struct errmsg *em);

/* Waits for the missing members for the rest of --command-timeout, names those that stay missing on
 * standard error, and settles all targets. */
void roster_await(struct roster *r);

/* Gives the client of a settled target in `rpc->client`; once for each target. Returns an exit
 * code, as ctl_dial() does, and CLI_ERROR with `rpc->rc` for a member that was not reached.
 * Any thread. */
int roster_connect(const struct roster *r, const struct roster_target *t, struct ctl_rpc *rpc,
                   struct errmsg *em);

/* As ctl_call(), for a response with a header, but fails if another member has answered. */
void *roster_call(const struct roster *r, const struct roster_target *t, struct ctl_rpc *rpc,
                  const ProtobufCMessage *request, struct errmsg *em);

/* Returns whether a target that has failed with `rc` is skipped, and prints so: upstream's learners
 * refuse logins and maintenance. */
bool roster_skips(const struct roster *r, const struct roster_target *t, int rc);

/* Frees the clients, and returns the exit code of a command that has ended with `status`. With
 * --strict-exit, that is a failure unless the targets were all members. */
int roster_close(struct roster *r, int status, struct errmsg *em);

#endif
