/* One member, from its settings to its end. */
#ifndef SERVER_SERVER_H
#define SERVER_SERVER_H

#include <stdbool.h>

#include "base/errmsg.h"
#include "base/log.h"
#include "config/config.h"

/* How a run ended. It is zeroed before the first one. */
struct server_end {
    /* The member must be replaced (--auto-rejoin): run it again, with this `end`. An error of this
     * run has been logged. */
    bool rejoins;
    bool removed;            /* with `rejoins`: because its ID was removed */
    uint64_t origin;         /* with `removed`: of its lineage, if it has data; else 0 */
    const char *advice_code; /* with an error: its advice for programs, or NULL; static */
    int stop_signal;         /* the signal that ended it, 0 for none */
    bool
        threads_left; /* not everything could be taken down: leave the process by _exit() or a signal, at once */
};

/* Our own release and commit; both static. */
struct server_build {
    const char *release, *commit;
};

/* Runs a member until a signal stops it or it cannot go on. Main thread, once at a time in a process.
 *
 * A second signal cuts the draining of clients short, a third does not wait for the last commit of the store either (the
 * log has it all). Borrows `config` and `log`, for the life of the process when `threads_left`.
 * Errors: whatever kept it from starting or going on, in words in `em`. */
int server_run(const struct config *config, struct server_build build, const struct log *log,
               struct server_end *end, struct errmsg *em);

/* Takes the steps of server_run() up to opening the store, but binds no port, contacts nobody and
 * writes nothing. A member may be running on the same directory. Main thread.
 *
 * Borrows `config` and `log`. Errors: those with which these steps would end a start. */
int server_check(const struct config *config, const struct log *log, struct errmsg *em);

#endif
