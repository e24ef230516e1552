/* env/crew.h over the system's threads. */
#ifndef OS_CREW_H
#define OS_CREW_H

#include "env/crew.h"

extern const struct crew os_crew;

#endif
