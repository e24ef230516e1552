/* A lock for tests with one thread. It aborts where a real one would deadlock or be misused: when
 * it is taken twice, or released in another mode than it is held. Even two read holds are wrong,
 * since the real lock prefers a writer that comes between them. */
#ifndef TEST_LIB_CHECKED_LOCK_H
#define TEST_LIB_CHECKED_LOCK_H

#include <stddef.h>

#include "base/assert.h"
#include "env/lock.h"

struct checked_lock {
    enum checked_lock_mode { CHECKED_LOCK_FREE, CHECKED_LOCK_READ, CHECKED_LOCK_WRITE } mode;
    size_t holds; /* how often it was taken */
};

static inline void checked_lock_move(struct checked_lock *l, enum checked_lock_mode from,
                                     enum checked_lock_mode to)
{
    ASSERT(l->mode == from);
    l->mode = to;
    l->holds += to != CHECKED_LOCK_FREE;
}

static inline void checked_lock_read(void *l)
{
    checked_lock_move(l, CHECKED_LOCK_FREE, CHECKED_LOCK_READ);
}

static inline void checked_lock_read_done(void *l)
{
    checked_lock_move(l, CHECKED_LOCK_READ, CHECKED_LOCK_FREE);
}

static inline void checked_lock_write(void *l)
{
    checked_lock_move(l, CHECKED_LOCK_FREE, CHECKED_LOCK_WRITE);
}

static inline void checked_lock_write_done(void *l)
{
    checked_lock_move(l, CHECKED_LOCK_WRITE, CHECKED_LOCK_FREE);
}

/* For a teardown. */
static inline void checked_lock_expect_free(const struct checked_lock *l)
{
    ASSERT(l->mode == CHECKED_LOCK_FREE);
}

/* The initializer of a `struct rwlock` that uses `*l`. */
#define CHECKED_LOCK(l)                                                                            \
    {                                                                                              \
        checked_lock_read, checked_lock_read_done, checked_lock_write, checked_lock_write_done,    \
            (l)                                                                                    \
    }

#endif
