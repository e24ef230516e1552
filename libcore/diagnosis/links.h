/* Whether the running members reach each other at their recorded peer URLs.
 *
 * Only the members' metrics can tell: the peer network may refuse this machine, and a cluster keeps
 * working while some of its links can be opened from one side only. The functions borrow their
 * arguments, and none fails. Thread: any. */
#ifndef DIAGNOSIS_LINKS_H
#define DIAGNOSIS_LINKS_H

#include "diagnosis/facts.h"

/* The next step for a member that its peers cannot reach. */
#define DIAGNOSIS_LINKS_ADVICE                                                                     \
    "if it has moved, run `etcd-ctl member update NAME --peer-urls URL` with its new peer URL; "   \
    "otherwise check its --listen-peer-urls, the peer certificates and the network"

/* Returns true if the metrics show a link that is down. Members that have just started are still
 * dialling, so the caller fetches the metrics again for a while. */
bool diagnosis_links_down(const struct diagnosis_cluster *c);

/* Returns true if running members cannot reach `p`, and then names them and its URLs in `why`. */
bool diagnosis_links_miss(const struct diagnosis_cluster *c, const struct diagnosis_member *p,
                          struct errmsg *why);

/* Returns true if a member is known to reach `p`. */
bool diagnosis_links_reach(const struct diagnosis_cluster *c, const struct diagnosis_member *p);

#endif
