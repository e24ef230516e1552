/* What a member does as a pod of the Helm chart, whose image has no shell: waiting until it may
 * start, restores, and enabling authentication. doc/decisions/restore.md has the design.
 *
 * All of it runs in child processes, which end with the server. Main thread only. */
#ifndef ETCD_SERVER_POD_POD_H
#define ETCD_SERVER_POD_POD_H

#include "cli/command.h"
#include "config/config.h"

/* The chart's jobs. */
extern const struct cli_command pod_command;

/* Carries out --pod-dir and --root-password-file, and returns 0 once the member may start. Call it
 * before the sandbox and before any thread. It may also return in a child process, with private
 * listeners in `c`. Borrows `c`. Errors: E_CONFIG, E_IO. */
int pod_prepare(struct config *c, struct errmsg *em);

#endif
