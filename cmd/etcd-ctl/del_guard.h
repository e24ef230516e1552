/* del --dry-run and del --expect. */
#ifndef ETCD_CTL_DEL_GUARD_H
#define ETCD_CTL_DEL_GUARD_H

#include "ctl.h"

/* Runs a `del` that has one or both of these flags. Returns an exit code. */
int del_guarded(struct ctl *ctl, struct cli_call *call, struct errmsg *em);

#endif
