/* The next step after a failed start, where the code that met the error has not named one.
 *
 * An error code alone does not say what to do: "permission denied" may be about a port or about a
 * file. So each step of the start passes its result through server__start_advice(), which has a row
 * for each step and kind of error. An error without a row gets no advice. */
#ifndef SERVER_START_ADVICE_H
#define SERVER_START_ADVICE_H

#include "base/errmsg.h"

enum start_step {
    START_ANY = 1 << 0,         /* the start as a whole: the process's limits and its settings */
    START_TCP = 1 << 1,         /* listening on an IP address */
    START_UNIX_SOCKET = 1 << 2, /* listening on a path */
    START_FILE = 1 << 3,        /* opening certificates, keys or the audit log */
    START_DATA = 1 << 4         /* opening the data directory */
};

/* Returns `rc`, the result of `step`. If that is an error whose message `em` names no next step
 * yet, appends one. Any thread. */
int server__start_advice(enum start_step step, int rc, struct errmsg *em);

#endif
