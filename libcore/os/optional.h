/* System calls that the programs can do without, and that upstream's programs do not make.
 *
 * An inherited seccomp filter may kill the process for a call instead of returning an error, as
 * systemd's SystemCallFilter= does by default. A process can neither read its filter nor catch
 * that signal. So under any filter a child process makes the call first, with arguments that have
 * no effect, and the program uses the call only if the child has survived. Each result is kept.
 * Without a filter, no child is started. */
#ifndef OS_OPTIONAL_H
#define OS_OPTIONAL_H

#include <stdbool.h>

enum optional_call {
    OPTIONAL_SANDBOX,    /* seccomp() and Landlock's calls */
    OPTIONAL_SCHEDULING, /* sched_getattr(), sched_setattr() and sched_setscheduler() */
    OPTIONAL_CHOWN,      /* fchown() and lchown() */
    OPTIONAL_MINCORE,
    OPTIONAL_SYNC_FILE_RANGE,
    OPTIONAL_FADVISE,
    OPTIONAL_GETRUSAGE,
    OPTIONAL_COUNT
};

/* Returns true if the call does not end the process; it may still fail. Returns false if no child
 * could be started to find out. Any thread; the first use for a call may wait for a child. */
bool optional_is_safe(enum optional_call call);

/* Tries all calls now, for a process that is about to give up the right to start children. */
void optional_try_all(void);

#endif
