/* The output format of a command that changes something. Upstream makes the change, and then fails
 * if it cannot print the response in the format of --write-out, which is often set for all
 * commands. A script would take that for a change that was not made. Thread: any. */
#ifndef ETCD_CTL_SETTINGS_FORMAT_H
#define ETCD_CTL_SETTINGS_FORMAT_H

#include "../ctl.h"

/* Returns CLI_SIMPLE if the command makes a change and lacks `wanted`, and otherwise `wanted`. */
enum cli_format format_for(const struct cli_call *call, enum cli_format wanted);

#endif
