/* SCHED_IDLE, not nice 19: Linux wakes other threads on such a processor as if it were idle. */
#include "os/priority.h"

#include <sched.h>

#include "os/optional.h"

void priority_set_lowest(void)
{
    const struct sched_param param = {.sched_priority = 0};
    if (optional_is_safe(OPTIONAL_SCHEDULING)) (void)sched_setscheduler(0, SCHED_IDLE, &param);
}
