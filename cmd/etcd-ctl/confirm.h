/* `snapshot confirm`. */
#ifndef ETCD_CTL_CONFIRM_H
#define ETCD_CTL_CONFIRM_H

#include "ctl.h"

/* Runs the command; `arg` is the struct ctl. Returns an exit code. */
int ctl_snapshot_confirm(void *arg, struct cli_call *call, struct errmsg *em);

#endif
