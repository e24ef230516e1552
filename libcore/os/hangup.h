/* Stops a server whose terminal has hung up, although SIGHUP otherwise only reloads files.
 *
 * A hang-up consists of two events: the process loses its controlling terminal, and the kernel or
 * the shell sends SIGHUP. Neither suffices alone. A job that was disowned, or left behind by
 * `exit`, loses its terminal without a signal, and must keep running. The events come in either
 * order, since some terminal emulators signal the shell before they close the terminal.
 *
 * So a thread checks a few times a second whether the terminal is still there, and sends SIGTERM to
 * the process if both events fall within three seconds. A process that starts without a terminal,
 * or with SIGHUP ignored as under nohup, has no such thread.
 *
 * Thread: the main thread, except for hangup_note(). The state belongs to the process. */
#ifndef OS_HANGUP_H
#define OS_HANGUP_H

#include <sys/types.h>

#include "base/log.h"

/* Notes whether there is a terminal to watch, and keeps SIGHUP from ending the process. Call it
 * before anything else changes the action of SIGHUP. */
void hangup_init(void);

/* Starts the thread, if one is needed; a failure is logged. Borrows `log` until hangup_unwatch(),
 * which does nothing if there is no thread. */
void hangup_watch(const struct log *log);
void hangup_unwatch(void);

/* Reports a SIGHUP that was read from a signalfd. `sender` is 0 for the kernel. Any thread. */
void hangup_note(pid_t sender);

#endif
