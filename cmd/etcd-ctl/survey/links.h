/* Whether the running members of a survey reach each other at their recorded peer URLs.
 *
 * Only the members' metrics can tell: the peer network may refuse this machine, and a cluster keeps
 * working while some of its links can be opened from one side only. One thread at a time. */
#ifndef ETCD_CTL_SURVEY_LINKS_H
#define ETCD_CTL_SURVEY_LINKS_H

#include "survey.h"

/* The next step for a member that its peers cannot reach. */
#define LINKS_ADVICE                                                                               \
    "if it has moved, run `etcd-ctl member update NAME --peer-urls URL` with its new peer URL; "   \
    "otherwise check its --listen-peer-urls, the peer certificates and the network"

/* Fetches the metrics again while they show a link that is down, since members that have just
 * started are still dialling. Gives up after `wait_ns`. */
void links_await(struct survey *s, int64_t wait_ns);

/* Returns true if running members cannot reach `p`, and then names them and its URLs in `why`. */
bool links_miss(const struct survey *s, const struct probe *p, struct errmsg *why);

/* Returns true if a member is known to reach `p`. */
bool links_reach(const struct survey *s, const struct probe *p);

#endif
