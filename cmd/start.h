/* What every program does first. */
#ifndef CMD_START_H
#define CMD_START_H

#include "os/fault.h"
#include "os/terminate.h"
#include "version.h"

/* Has crashes reported under `name`, a constant, and lets signals end process 1. */
static inline void start_program(const char *name)
{
    terminate_init();
    fault_report_crashes(name, version_text());
}

#endif
