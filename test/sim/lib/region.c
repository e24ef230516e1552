/* Each block is one of malloc's behind a list link, so that the sanitizers still see it. */
#include "region.h"

#include <stdlib.h>
#include <string.h>

/* Freed blocks up to this size are wiped, so that a later use shows without a sanitizer. */
enum { POISONED_BYTES_MAX = 4096 };

static void *resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    struct region *r = arg;
    struct list *block = old == NULL ? NULL : (struct list *)old - 1;
    if (block != NULL) list_remove(block);
    if (new_bytes == 0) {
        if (old != NULL && old_bytes <= POISONED_BYTES_MAX) explicit_bzero(old, old_bytes);
        free(block);
        return NULL;
    }
    struct list *grown = realloc(block, sizeof *block + new_bytes);
    if (grown == NULL) abort();
    list_push_back(&r->blocks, grown);
    return grown + 1;
}

void region_init(struct region *r)
{
    r->alloc = (struct alloc){resize, r};
    list_init(&r->blocks);
}

void region_reset(struct region *r)
{
    for (struct list *block = r->blocks.next; block != &r->blocks;) {
        struct list *next = block->next;
        free(block);
        block = next;
    }
    list_init(&r->blocks);
}
