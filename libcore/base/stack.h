/* A stack of equal frames, for walking nested input without recursion.
 *
 * It starts in storage of the caller, so shallow input allocates nothing, and moves to the
 * allocator when that is full. A push can move the frames: pointers to them are then invalid. */
#ifndef BASE_STACK_H
#define BASE_STACK_H

#include <stdint.h>

#include "base/alloc.h"

struct stack {
    const struct alloc *alloc; /* NULL: the stack never grows */
    uint8_t *frames;
    void *first; /* the caller's storage */
    size_t frame_bytes;
    size_t count;
    size_t capacity;
};

/* An empty stack that starts in the array `storage`, which it borrows until stack_deinit(). */
#define STACK_IN(storage, allocator)                                                               \
    ((struct stack){.alloc = (allocator),                                                          \
                    .frames = (uint8_t *)(storage),                                                \
                    .first = (storage),                                                            \
                    .frame_bytes = sizeof *(storage),                                              \
                    .capacity = sizeof(storage) / sizeof *(storage)})

void stack_deinit(struct stack *s);

/* Doubles the capacity. Errors: E_NOMEM. */
int stack_grow(struct stack *s);

static inline void *stack_at(const struct stack *s, size_t i)
{
    return s->frames + i * s->frame_bytes;
}

/* Returns the newest frame of a stack that is not empty. */
static inline void *stack_top(const struct stack *s)
{
    return stack_at(s, s->count - 1);
}

/* Adds an uninitialized frame and returns it; NULL without memory. To pop, decrement `count`. */
static inline void *stack_push(struct stack *s)
{
    if (s->count == s->capacity && stack_grow(s) < 0) return NULL;
    return stack_at(s, s->count++);
}

#endif
