/* Commands that change the cluster: what they share with the command table of `member`. */
#ifndef ETCD_CTL_MEMBER_H
#define ETCD_CTL_MEMBER_H

#include "ctl.h"

struct ctl_member_values {
    struct bytes peer_urls;
    bool learner;
    bool wait;
};

int ctl_member_add(void *arg, struct cli_call *call, struct errmsg *em);
int ctl_member_remove(void *arg, struct cli_call *call, struct errmsg *em);
int ctl_member_update(void *arg, struct cli_call *call, struct errmsg *em);
int ctl_member_promote(void *arg, struct cli_call *call, struct errmsg *em);

/* Finds the ID of the member that `word` names, in hexadecimal or by its name; needs ctl->client.
 * Returns an exit code: CLI_BAD_ARGS, with the parser's message, if it is neither. */
int ctl_member_id(struct ctl *ctl, struct bytes word, uint64_t *id, struct errmsg *em);

/* Connects ctl->client to that one of `endpoints` which leads, and sets `*leader`, which must be 0,
 * to its ID. Returns an exit code. */
int ctl_find_leader(struct ctl *ctl, const struct cli_words *endpoints, uint64_t *leader,
                    struct errmsg *em);

#endif
