/* The log output of a member. */
#ifndef ETCD_SERVER_OPEN_LOG_H
#define ETCD_SERVER_OPEN_LOG_H

#include "config/config.h"
#include "os/log.h"

/* Gives the log that the settings describe; it may start threads. Errors: E_CONFIG; as
 * os_log_open(). */
int open_log(const struct config *c, struct os_log **out, struct errmsg *em);

/* Checks that open_log() could open the outputs, as log_output_check() does. Errors: the same. */
int check_log(const struct config *c, struct errmsg *em);

#endif
