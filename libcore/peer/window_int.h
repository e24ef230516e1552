/* The bytes of a snapshot on their way between the peer thread and a thread of the owner.
 *
 * Both threads hold a reference, and so does a posted wake-up; the last one frees the transfer in
 * which the window is embedded. */
#ifndef PEER_WINDOW_INT_H
#define PEER_WINDOW_INT_H

#include "peer/peer_int.h"

struct peer_window;

struct peer_window_ops {
    void (*woken)(struct peer_window *w); /* on the peer thread, without the lock */
    void (*free)(struct peer_window *w);
};

struct peer_window {
    struct peer_transport *t;
    const struct peer_window_ops *ops;
    struct task task;
    struct mutex lock; /* guards the fields below */
    struct cond changed;
    struct buf bytes;
    bool ended;  /* the producer has put its last byte */
    bool failed; /* either side has given up */
    bool posted;
    unsigned refs;
};

/* Prepares a window with one reference. */
void peer__window_init(struct peer_window *w, struct peer_transport *t,
                       const struct peer_window_ops *ops);
/* Has ops->woken() called soon. Returns false after the stop. The caller holds the lock. */
bool peer__window_wake(struct peer_window *w);
/* Marks the transfer as failed and wakes the owner's thread. */
void peer__window_fail(struct peer_window *w);
void peer__window_unref(struct peer_window *w);

#endif
