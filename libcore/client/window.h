/* The part of a range that the next page is requested from. One thread.
 *
 * Upstream visits every key of a range to count it, whatever the limit, so paging through the rest
 * of a large range would take quadratic time. A window holds only the keys that share their first
 * bits with the next key. It narrows while it has many keys, and widens while it has few. */
#ifndef CLIENT_WINDOW_H
#define CLIENT_WINDOW_H

#include "base/buf.h"

struct client_window {
    struct bytes end; /* of the whole range, as in a request */
    struct buf until; /* the end of the window; empty if that is `end` */
    size_t bits;      /* that its keys share */
    size_t widening;  /* by how many bits the next window is wider */
    bool by_bytes;    /* it has been narrowed for a reader that skips directories */
};

/* Starts with the whole range. Borrows `alloc` and `end` until client_window_deinit(). */
void client_window_init(struct client_window *w, const struct alloc *alloc, struct bytes end);
void client_window_deinit(struct client_window *w);

/* Gives the range end of a request that begins at `from`, valid until the next call. Errors:
 * E_NOMEM. */
int client_window_place(struct client_window *w, struct bytes from, struct bytes *end);

/* Notes a page from `first` to `last`, which did not hold all of the window's `count` keys. */
void client_window_note_page(struct client_window *w, struct bytes first, struct bytes last,
                             int64_t count);

/* The same for a page of the keys of a prefix, after which the reader skips a directory. */
void client_window_note_skip(struct client_window *w, size_t prefix_bytes, int64_t count);

/* Returns whether the range has keys after the window. */
static inline bool client_window_has_next(const struct client_window *w)
{
    return w->until.len > 0;
}

/* Moves on from a window that has been read, and sets `from` to the start of the next one. Errors:
 * E_NOMEM. */
int client_window_advance(struct client_window *w, struct buf *from);

#endif
