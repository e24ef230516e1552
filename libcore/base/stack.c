/* The growth of a stack beyond its caller's storage. */
#include "base/stack.h"

#include <string.h>

#include "base/assert.h"
#include "base/err.h"

void stack_deinit(struct stack *s)
{
    if (s->frames != s->first) alloc_free(s->alloc, s->frames, s->capacity * s->frame_bytes);
    s->frames = s->first;
}

int stack_grow(struct stack *s)
{
    ASSERT(s->capacity > 0);
    uint8_t *frames = s->alloc == NULL ? NULL
                                       : alloc_new(s->alloc, 2 * s->capacity * s->frame_bytes);
    if (frames == NULL) return E_NOMEM;
    memcpy(frames, s->frames, s->count * s->frame_bytes);
    stack_deinit(s);
    s->frames = frames;
    s->capacity *= 2;
    return 0;
}
