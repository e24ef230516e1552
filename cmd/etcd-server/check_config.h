/* etcd-server --check-config. Main thread only. */
#ifndef ETCD_SERVER_CHECK_CONFIG_H
#define ETCD_SERVER_CHECK_CONFIG_H

#include "config/config.h"

/* Checks the parsed settings as a start would, prints the findings, and returns the exit status:
 * 0 or 1. `envp` is the environment that they were parsed with. Enters the sandbox. */
int check_config(struct config *c, char *const *envp);

#endif
