/* Keeps the apply actor from holding an I/O thread while a transaction reads uncached rows.
 *
 * Entries are applied in order, so later writes must wait for those pages. Reads, renewals and
 * probes need not. Once a row has been waited for, each run ends at its first such wait, and the
 * actor continues on a worker until some runs have passed without one.
 *
 * Thread: the apply actor. */
#ifndef SERVER_APPLY_COLD_H
#define SERVER_APPLY_COLD_H

#include "os/loop.h"
#include "server/worker.h"

struct server;

/* All zeros is the beginning. */
struct apply_cold {
    bool has_read;       /* a row, in this run */
    uint64_t counted_ns; /* or when that row was read, if that is later */
    unsigned runs_left;  /* on a worker */
    struct work work;
    struct task *task;
};

/* The `may_read` of an apply_row_gate; `arg` is the server. A run's first row is always allowed. */
bool server__cold_may_read(void *arg);

/* To be called after each run of node_apply. */
void server__cold_end_run(struct server *s);

/* The `post_aside` of the actor; `arg` is the server. Any thread. */
void server__cold_post(void *arg, struct task *task);

#endif
