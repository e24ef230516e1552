/* env/parallel.h over the system's threads. */
#ifndef OS_PARALLEL_H
#define OS_PARALLEL_H

#include "env/parallel.h"

extern const struct parallel os_parallel;

#endif
