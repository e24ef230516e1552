/* Name lookups that do not block an event loop.
 *
 * getaddrinfo() cannot be cancelled, so each lookup runs on a short-lived thread of its own that
 * nobody joins: a name server that hangs delays neither other lookups nor the process's exit.
 *
 * Equal lookups share a thread, so one name that gets no answer cannot use up the threads.
 *
 * A lookup that succeeds slowly is remembered for a few seconds, even if its caller has given up.
 * So the next attempt of a caller whose deadline is shorter than the name server's delay succeeds.
 * Quick lookups are never remembered. */
#ifndef OS_SOCK_LOOKUP_H
#define OS_SOCK_LOOKUP_H

#include "os/loop.h"
#include "os/sock.h"

enum {
    SOCK_LOOKUPS_MAX = 256, /* in the process: open lookups; and threads, abandoned ones included */
    SOCK_LOOKUP_SHARED_MS = 2000, /* a thread that is older takes no further equal lookups, */
    SOCK_LOOKUPS_EQUAL_MAX = 8,   /* unless this many threads have the same query */
    SOCK_LOOKUP_SLOW_MS = 500,
    SOCK_LOOKUP_KEPT_MS = 15 * 1000 /* longer than the pauses of callers that retry */
};

struct sock_lookup;

/* Runs `work(copy)` on a new thread, where `copy` is a copy of the `job_bytes` bytes at `job`, or
 * waits for a thread that has the same query. Then calls `done(arg, copy)` on the loop's thread.
 * `work` may outlive the caller and must use nothing but the copy. Gives `*out`, which
 * sock_lookup_close() ends. Loop's thread.
 * Errors: E_BUSY too many lookups or threads, E_FILES, E_NOMEM. */
struct sock_lookup_opts {
    const void *job;
    size_t job_bytes;
    size_t query_bytes; /* these first bytes of the job decide its result, and stay unchanged */
    bool (*work)(void *copy); /* returns whether it has succeeded */
    void (*done)(void *arg, const void *copy);
    void *arg;
};
int sock_lookup_start(struct loop *loop, const struct sock_lookup_opts *opts,
                      struct sock_lookup **out);

/* Ends a lookup, finished or not; `done` is not called afterwards. May be called from `done`,
 * whose copy stays valid until it returns. NULL is allowed. */
void sock_lookup_close(struct sock_lookup *l);

#endif
