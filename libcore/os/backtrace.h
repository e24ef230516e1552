/* The call stack of a thread that a signal has interrupted, as offsets into the loaded files. */
#ifndef OS_BACKTRACE_H
#define OS_BACKTRACE_H

#include <signal.h>
#include <stdint.h>

#include "base/bytes.h"

/* Notes where the program and its libraries are. Call it once, before the first other thread. The
 * other functions may then be called in a signal handler. */
void backtrace_init(void);

/* Returns the linker's identifier of the program, which stripping keeps; empty if it has none. */
struct bytes backtrace_build_id(void);

/* `file` is the name of a library, "" for the program, or NULL for an address in neither, whose
 * offset is 0. The offset is inside the failed instruction or the call, as addr2line needs it. */
typedef void (*backtrace_fn)(const char *file, uintptr_t offset);

/* Calls `visit` for a limited number of frames, innermost first. Borrows the handler's arguments.
 * A damaged stack can make it fault. */
void backtrace_walk(const siginfo_t *info, ucontext_t *context, backtrace_fn visit);

#endif
