/* The scheduling priority of the calling thread. */
#ifndef OS_PRIORITY_H
#define OS_PRIORITY_H

/* From now on the calling thread runs almost only when no other thread wants the processor, so a
 * busy machine can delay it for seconds. This cannot be undone without privileges. Does nothing
 * where the system refuses. */
void priority_set_lowest(void);

#endif
