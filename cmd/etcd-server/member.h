/* The runs of one member within its process. Main thread only. */
#ifndef ETCD_SERVER_MEMBER_H
#define ETCD_SERVER_MEMBER_H

#include "server/server.h"

/* Discovers the cluster and runs the member, and does both again if it must rejoin. `end` is zeroed
 * at first. Errors: those of own_values.h, discover_cluster() and server_run(). */
int run_member(struct config *c, const struct log *log, struct server_end *end, struct errmsg *em);

/* Takes the steps of run_member() that server_check() allows. Errors: theirs. */
int check_member(struct config *c, const struct log *log, struct errmsg *em);

#endif
