/* Actors instead of threads: a queue and a flag.
 *
 * Who has input puts it in. If the actor is idle, the poster runs it at once when it may; else a
 * continuation is posted to the actor's loop. If the actor is not idle, the poster leaves, and who
 * runs it takes the input along. So an actor's handler never runs twice at a time, never waits for
 * a lock, and usually runs in the thread that has the input in its cache.
 *
 * A run ends after a number of inputs or a span of time, and then posts its continuation, so that
 * one busy actor does not starve a loop. Before it leaves the actor idle it clears the flag and
 * looks at the queue once more: an input whose poster saw the flag still set, just before it was
 * cleared, is found by that look.
 *
 * A continuation that the actor's loop has not begun after a few milliseconds is offered to the
 * other loops too, and the first of them takes it. So no actor depends on one particular thread.
 *
 * The protocol is a machine of single atomic steps in actor_core.h; the test that walks through
 * every interleaving of several posters calls the very same step function as the server. */
#ifndef OS_ACTOR_H
#define OS_ACTOR_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "env/clock.h"
#include "os/loop.h"

/* Part of the caller's own message. */
struct actor_input {
    struct mpsc_link link; /* first; the queue's */
};

/* A loop on which an actor may continue. In the owner's storage, which sets only `loop`. */
struct actor_seat {
    struct loop *loop;
    struct actor *actor;
    struct task task;
    atomic_bool posted; /* `task` is in the loop's queue */
};

struct actor_opts {
    /* Handles one input, never two at a time for one actor; the input is the handler's again.
     * Called by whichever thread runs the actor; must not block. */
    void (*handle)(void *arg, struct actor_input *input);
    /* Called at the end of each run in which something was handled, still within the run: the place
     * to hand over outputs gathered over a batch. May be NULL. */
    void (*flush)(void *arg);
    void *arg;
    struct loop *loop;         /* where continuations run; outlives the actor */
    const struct clock *clock; /* for the end of a run */
    uint32_t run_inputs_max;   /* 0: ACTOR_RUN_INPUTS_MAX */
    uint64_t run_ns_max;       /* 0: ACTOR_RUN_NS_MAX */
    struct actor_seat *seats;  /* for when `loop` is held up; must last as long as their loops */
    size_t seat_count;
    /* For actor_keep_aside(): has `task` run once, by a thread that may block. Any thread calls it,
     * but not again before that run has begun. May be NULL. */
    void (*post_aside)(void *arg, struct task *task);
};

enum {
    ACTOR_RUN_INPUTS_MAX = 256,
    ACTOR_RUN_NS_MAX = 200 * 1000,
    ACTOR_OVERDUE_NS = 5 * 1000 * 1000, /* above the round of a loop that is merely busy */
    ACTOR_ASIDE_NS = 500 * 1000 * 1000  /* more for a thread that gives way to the loops */
};

struct actor {
    struct mpsc queue;
    atomic_bool busy;        /* someone runs it, or its continuation is posted */
    struct mpsc_link *batch; /* taken from the queue, not yet handled; of whoever set `busy` */
    /* When the continuation should begin; 0: none waits. The seat that clears this runs it. */
    _Atomic uint64_t scheduled_ns;
    struct actor_seat home;
    struct actor_seat aside; /* has no loop */
    atomic_bool is_aside;
    struct actor_seat *last; /* that has run a continuation; belongs to the owner of `busy` */
    struct actor_opts opts;
};

/* Prepares an idle actor in the caller's storage; it must not move from then on. Borrows what
 * `opts` points to. */
void actor_init(struct actor *a, const struct actor_opts *opts);

/* Asserts that the actor is idle and its queue empty. The owner must know that no thread is or will
 * be in actor_post(): a poster that has just made the actor idle still looks at its queue. */
void actor_deinit(struct actor *a);

/* Puts `input` in; never fails. With `may_run`, an idle actor runs now, in this thread, before this
 * returns; so the caller must hold nothing that the handler may want. Borrows `input` until it is
 * handled. Any thread. */
void actor_post(struct actor *a, struct actor_input *input, bool may_run);

/* Offers an overdue continuation to all seats. actor_post() does so too; this is for a timer that
 * has nothing to post. Any thread. */
void actor_rescue(struct actor *a);

/* If other inputs are queued, puts the one that is being handled after them and returns true. Only
 * from `handle`. */
bool actor_defer(struct actor *a, struct actor_input *input);

/* For a handler that may block after all. While `aside` holds, no poster runs the actor, and its
 * continuations go to `post_aside`. They still come back to the loops if they are overdue there.
 * Only from `handle` or `flush`. */
void actor_keep_aside(struct actor *a, bool aside);

/* Whether nothing runs or waits at this moment. Any thread; for drains and metrics. */
bool actor_idle(struct actor *a);

#endif
