/* A command that runs during a session: it gets our signals, and its end is awaited. Main
 * thread. */
#ifndef ETCD_CTL_SESSION_SUPERVISE_H
#define ETCD_CTL_SESSION_SUPERVISE_H

#include "descendants.h"
#include "session.h"
#include "warden.h"

/* It begins as zeros, apart from `is_bound`. */
struct supervisor {
    struct session *session;
    struct descendants descendants;
    struct warden warden;
    bool is_bound;     /* until supervise_finish(), the command and its descendants end with us */
    bool signaled;     /* a signal has arrived */
    bool is_unguarded; /* the warden has died, so supervise_finish() ends the command */
};

/* Starts the command as child_start() does, but with our standard input if `shares_input`. Borrows
 * `session`. Returns an exit code. */
int supervise_start(struct supervisor *v, struct session *session, const struct cli_words *command,
                    char *const *variables, bool shares_input, struct errmsg *em);

/* Collects what has ended, and returns whether the command still runs. */
bool supervise_runs(struct supervisor *v);

/* As session_wait(), and passes a signal on to the command. */
enum session_event supervise_wait(struct supervisor *v, uint64_t deadline_ns);

/* Ends the command and all that it has started, and waits for that, if `force` is set or the
 * command has died of a signal: a shell then leaves its current program running. */
void supervise_finish(struct supervisor *v, bool force);

#endif
