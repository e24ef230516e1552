/* Lets signals end process 1, as in a container. The kernel drops every signal for which that
 * process has the default action, even one that it raises itself. Any thread, or a handler. */
#ifndef OS_TERMINATE_H
#define OS_TERMINATE_H

#include <signal.h>

enum { TERMINATE_EXIT_BASE = 128 /* plus its number is a shell's exit code for a signal */ };

/* Returns the action with which a signal ends this process: SIG_DFL, or in process 1 a handler that
 * exits with a shell's code for the signal. Use it in place of SIG_DFL. */
sighandler_t terminate_action(void);

/* Sets that action for SIGHUP, SIGINT, SIGQUIT, SIGPIPE and SIGTERM, unless they are ignored. */
void terminate_init(void);

#endif
