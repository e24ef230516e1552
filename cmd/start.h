/* What every program does first. */
#ifndef CMD_START_H
#define CMD_START_H

#include "os/fault.h"
#include "os/signal.h"
#include "version.h"

/* Prepares the signals, and has crashes reported under `name`, a constant. */
static inline void start_program(const char *name)
{
    signals_init();
    fault_report_crashes(name, version_text());
}

#endif
