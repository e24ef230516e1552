/* The client URL of a member that listens on every address, but advertises the default.
 *
 * Clients that follow the member list, such as Patroni, would dial their own machine. So, as on
 * upstream, if the first client listener is on 0.0.0.0 and the only advertised client URL is
 * http://localhost:2379, the member advertises the address of its default route with that
 * listener's port. The peer URL is left alone, since the IDs of new members follow from it. */
#ifndef ETCD_SERVER_ADVERTISE_H
#define ETCD_SERVER_ADVERTISE_H

#include "base/log.h"
#include "config/config.h"

/* Applies that rule to `c`, and logs the outcome. Main thread. Errors: E_NOMEM. */
int advertise_default_host(struct config *c, const struct log *log);

#endif
