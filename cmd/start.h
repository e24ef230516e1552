/* What every program does first. */
#ifndef CMD_START_H
#define CMD_START_H

#include "os/fault.h"
#include "os/terminate.h"
#include "version.h"

/* Has crashes reported under `name`, a constant, lets signals end process 1, and keeps the exit
 * statuses of children, which are discarded if the parent has left SIGCHLD ignored. */
static inline void start_program(const char *name)
{
    (void)signal(SIGCHLD, SIG_DFL);
    terminate_init();
    fault_report_crashes(name, version_text());
}

#endif
