/* Signals: how they end a program, what it cleans up first, and how a loop receives them.
 *
 * The stop signals are SIGHUP, SIGINT and SIGTERM. One that the program has inherited as ignored,
 * as under nohup, gets no handler here.
 *
 * Thread: any, and also a signal handler, unless a function says otherwise. Masks are those of the
 * calling thread. Only signals_open() can fail. */
#ifndef OS_SIGNAL_H
#define OS_SIGNAL_H

#include <signal.h>

#include "base/errmsg.h"
#include "os/loop.h"

enum { SIGNALS_EXIT_BASE = 128 /* plus its number is a shell's exit code for a signal */ };

#define SIGNALS_STOP SIGHUP, SIGINT, SIGTERM

/* The set of the arguments, as in SIGNALS(SIGNALS_STOP, SIGQUIT). */
#define SIGNALS(...) signals_set((const int[]){__VA_ARGS__, 0})
sigset_t signals_set(const int *until_zero);

/* Returns `set` without the signals that are ignored. Blocked, those would be pending too. */
sigset_t signals_not_ignored(sigset_t set);

/* As pthread_sigmask(). Returns the previous mask. */
sigset_t signals_mask(int how, sigset_t set);

/* Raises a signal and unblocks it, so that it has its action now. */
void signals_deliver(int signum);

/* Call once at the start. The kernel drops every signal for which process 1 has the default action,
 * as in a container. So that process gets a handler for the stop signals, SIGQUIT and SIGPIPE,
 * which exits with a shell's code. Also undoes an ignored SIGCHLD, which discards exit statuses. */
void signals_init(void);

/* Ignores SIGPIPE and SIGXFSZ, so that a write to a closed socket, or beyond the limit on the size of files, is an error
 * and not the end. Call once at start. */
void signals_ignore_pipe(void);

/* Gives `handler` the stop signals that would end the program, until signals_release_stop(). It
 * runs with all signals blocked, and interrupts system calls. */
void signals_catch_stop(sighandler_t handler);
void signals_release_stop(sighandler_t handler);

/* Has a stop signal remove `count` files, which need not exist yet, before it ends the program.
 * Borrows `paths` and its strings until a call with a count of 0. One thread at a time. */
void signals_guard_files(const char *const *paths, size_t count);

/* Likewise has it send SIGTERM to `target`, as kill() takes it, until a call with 0. */
void signals_guard_child(pid_t target);

struct signals;

/* `signum` is SIGTERM, SIGINT, SIGHUP, ... */
typedef void (*signals_fn)(void *arg, int signum);

/* Calls `fn` in the loop's thread for SIGTERM, SIGINT, SIGHUP
 * and SIGUSR1 from now on; call it before other threads
 * are started, for it blocks both in this thread and in those. Gives a handle; signals_close() ends
 * it, after which both kill again. `fn` may call it. Loop's thread. Errors: E_NOMEM, E_FILES. */
int signals_open(struct loop *l, signals_fn fn, void *arg, struct signals **out, struct errmsg *em);
void signals_close(struct signals *s);

#endif
