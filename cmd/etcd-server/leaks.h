/* LeakSanitizer's own check does not run in a process that ends by a signal. */
#ifndef ETCD_SERVER_LEAKS_H
#define ETCD_SERVER_LEAKS_H

#include "base/poison.h"

#if POISON_ON
#include <sanitizer/lsan_interface.h>
#endif

/* Under AddressSanitizer, ends the process with a report if memory has leaked. */
static inline void leaks_check(void)
{
#if POISON_ON
    __lsan_do_leak_check();
#endif
}

#endif
