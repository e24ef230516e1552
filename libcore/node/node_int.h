/* Inside of module node: what its files share. */
#ifndef NODE_INT_H
#define NODE_INT_H

#include "base/assert.h"
#include "base/err.h"
#include "base/limits.h"
#include "node/node.h"

/* A chain of waiters by link.next: how they travel in a note. */
struct node_waiter *node__waiter_of(struct list *link);
bool node__is_unwanted(const struct node_waiter *w);

/* Takes all waiters out of `head` and returns them as a chain; NULL for none. */
struct node_waiter *node__chain_from_list(struct list *head);
/* The one behind `w` in a chain; NULL at its end. */
struct node_waiter *node__chain_next(const struct node_waiter *w);

/* Takes the waiters that have `moves` set out of `from`, and appends them to `to`. */
void node__take_moving(struct list *from, struct list *to);

/* T (server-behaviour.md 12). */
int64_t node__timeout_ns(int64_t option_ns, uint32_t election_ticks, int64_t tick_ns);

/* Where a queue stands in its vector: taken at `head`, put at `end`. */
struct node__window {
    size_t head, end, cap;
};

/* The rare part of node__reserve(): moves the items to the front, and grows the vector. */
int node__make_room(const struct alloc *alloc, void **v, struct node__window *w, size_t more,
                    size_t item_bytes);

/* Makes room for `more` items at the end. Errors: E_NOMEM, the queue is as before. */
static inline int node__reserve(const struct alloc *alloc, void **v, struct node__window *w,
                                size_t more, size_t item_bytes)
{
    return w->end + more <= w->cap ? 0 : node__make_room(alloc, v, w, more, item_bytes);
}

/* Takes one off the front; the vector of an empty queue is used from its begin again. */
void node__drop_first(struct node__window *w);

#endif
