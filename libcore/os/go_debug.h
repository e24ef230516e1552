/* The debug output of Go that upstream's tests read. Only a FAILPOINTS=1 build imitates it. */
#ifndef OS_GO_DEBUG_H
#define OS_GO_DEBUG_H

#include "base/bytes.h"

#ifdef FAILPOINTS
/* With GODEBUG=http2debug=2, writes a call's :authority to standard error, in the words of Go's
 * HTTP/2 library. Borrows it for the call. Any thread. */
void go_debug_authority(struct bytes authority);
#endif

#endif
