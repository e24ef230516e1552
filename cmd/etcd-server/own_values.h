/* Checks the name and URLs that a member is about to give its cluster. Main thread only. */
#ifndef ETCD_SERVER_OWN_VALUES_H
#define ETCD_SERVER_OWN_VALUES_H

#include "base/log.h"
#include "config/config.h"

/* Checks --name and the advertised URLs. A member that has run with bad ones must keep starting, so
 * unless it `is_new` it only gets a warning.
 * Errors: E_CONFIG, with the cause and the next step in `em`; E_NOMEM. */
int check_own_values(struct config *c, bool is_new, const struct log *log, struct errmsg *em);

/* Checks the URLs in --initial-cluster if the new member founds a cluster with them. The start
 * itself reports a value that does not parse. Errors: E_CONFIG, as above. */
int check_founders(struct config *c, struct errmsg *em);

#endif
