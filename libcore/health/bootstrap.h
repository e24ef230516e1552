/* A blank initial member's wait for the other initial members, as other threads see it.
 * Thread: any. */
#ifndef HEALTH_BOOTSTRAP_H
#define HEALTH_BOOTSTRAP_H

#include "health/status.h"

struct health_wait {
    size_t count;                         /* 0: the member does not wait, or not for long yet */
    const char *labels[RAFT_MEMBERS_MAX]; /* NAME=URL of each missing member, in `status` */
    bool has_majority;                    /* upstream would bootstrap with the others */
};

/* Returns the wait that was last published. Borrows `status` for the life of the result. */
struct health_wait health_wait(const struct health_status *status);

#endif
