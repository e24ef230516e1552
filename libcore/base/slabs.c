/* See slabs.h. A slot ends with its offset in the slab, so a slab needs no alignment. */
#include "base/slabs.h"

#include <string.h>

#include "base/assert.h"
#include "base/poison.h"

typedef uint16_t slot_offset;
_Static_assert(SLAB_BYTES <= UINT16_MAX, "an offset fits");

enum { BLOCK_BYTES_MAX = SLAB_SIZES * SLAB_STEP_BYTES - (int)sizeof(slot_offset) };

struct slab {
    struct list link; /* alone while it is full */
    uint16_t slot_bytes, slots, used;
    slot_offset fresh; /* the first slot that has never been used */
    slot_offset hole;  /* the last one that was freed, which begins with the one before; or 0 */
    bool leaving;
};
_Static_assert(sizeof(struct slab) % SLAB_STEP_BYTES == 0, "the slots are aligned");

static size_t slot_bytes_of(size_t bytes)
{
    return (bytes + sizeof(slot_offset) + SLAB_STEP_BYTES - 1) / SLAB_STEP_BYTES * SLAB_STEP_BYTES;
}

static struct list *open_slabs(struct slabs *s, size_t slot_bytes)
{
    return &s->open[slot_bytes / SLAB_STEP_BYTES - 1];
}

static struct slab *slab_at(const struct list *link)
{
    return LIST_OBJECT(link, struct slab, link);
}

/* The offset is poisoned, so that AddressSanitizer sees the first byte beyond a block. */
__attribute__((no_sanitize_address)) static struct slab *slab_of(const void *block, size_t bytes)
{
    const slot_offset *end = (const slot_offset *)((uintptr_t)block + slot_bytes_of(bytes));
    struct slab *slab = (struct slab *)((uintptr_t)block - end[-1]);
    ASSERT(slab->slot_bytes == slot_bytes_of(bytes));
    return slab;
}

static bool add_slab(struct slabs *s, size_t slot_bytes)
{
    struct slab *slab = alloc_new(s->heap, SLAB_BYTES);
    if (slab == NULL) return false;
    *slab = (struct slab){.slot_bytes = (uint16_t)slot_bytes,
                          .slots = (uint16_t)((SLAB_BYTES - sizeof *slab) / slot_bytes),
                          .fresh = sizeof *slab};
    poison(slab + 1, SLAB_BYTES - sizeof *slab);
    list_push_front(open_slabs(s, slot_bytes), &slab->link);
    s->bytes += SLAB_BYTES;
    return true;
}

static void *take_large(struct slabs *s, size_t bytes)
{
    void *block = alloc_new(s->heap, bytes);
    if (block == NULL) return NULL;
    s->bytes += bytes;
    s->used_bytes += bytes;
    return block;
}

static void *take(struct slabs *s, size_t bytes)
{
    if (bytes > BLOCK_BYTES_MAX) return take_large(s, bytes);
    const size_t slot_bytes = slot_bytes_of(bytes);
    struct list *open = open_slabs(s, slot_bytes);
    if (list_empty(open) && !add_slab(s, slot_bytes)) return NULL;
    struct slab *slab = slab_at(open->next);
    const slot_offset at = slab->hole != 0 ? slab->hole : slab->fresh;
    uint8_t *block = (uint8_t *)slab + at;
    poison_lift(block, slot_bytes);
    if (slab->hole != 0) {
        memcpy(&slab->hole, block, sizeof slab->hole);
    } else {
        slab->fresh = (slot_offset)(at + slot_bytes);
        memcpy(block + slot_bytes - sizeof at, &at, sizeof at);
    }
    const size_t open_bytes = bytes > sizeof slab->hole ? bytes : sizeof slab->hole;
    poison(block + open_bytes, slot_bytes - open_bytes);
    if (++slab->used == slab->slots) list_remove(&slab->link);
    s->used_bytes += slot_bytes;
    return block;
}

static void give(struct slabs *s, void *block, size_t bytes)
{
    if (bytes > BLOCK_BYTES_MAX) {
        s->bytes -= bytes;
        s->used_bytes -= bytes;
        alloc_free(s->heap, block, bytes);
        return;
    }
    struct slab *slab = slab_of(block, bytes);
    ASSERT(slab->used > 0);
    memcpy(block, &slab->hole, sizeof slab->hole);
    slab->hole = (slot_offset)((uint8_t *)block - (uint8_t *)slab);
    poison(block, slab->slot_bytes);
    s->used_bytes -= slab->slot_bytes;
    if (slab->used-- == slab->slots) list_push_front(open_slabs(s, slab->slot_bytes), &slab->link);
    if (slab->used > 0) return;
    list_remove(&slab->link);
    s->bytes -= SLAB_BYTES;
    poison_lift(slab, SLAB_BYTES);
    alloc_free(s->heap, slab, SLAB_BYTES);
}

static void *resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    void *block = new_bytes == 0 ? NULL : take(arg, new_bytes);
    if (old == NULL || (block == NULL && new_bytes > 0)) return block;
    if (block != NULL) memcpy(block, old, old_bytes < new_bytes ? old_bytes : new_bytes);
    give(arg, old, old_bytes);
    return block;
}

void slabs_init(struct slabs *s, const struct alloc *heap)
{
    *s = (struct slabs){.alloc = {.resize = resize, .arg = s}, .heap = heap};
    for (size_t i = 0; i < SLAB_SIZES; i++)
        list_init(&s->open[i]);
    list_init(&s->leaving);
}

/* Each slab that leaves costs the others a whole slab's worth of holes: its own, and one for each
 * of its blocks. Those that are emptier than the average go first, since they move fewer blocks. */
static void pick_leaving(struct slabs *s, struct list *open)
{
    struct list *link = NULL;
    struct list *next = NULL;
    size_t holes = 0;
    size_t count = 0;
    LIST_EACH(open, link)
    {
        holes += (size_t)(slab_at(link)->slots - slab_at(link)->used);
        count++;
    }
    const size_t holes_min[] = {count == 0 ? 0 : holes / count, 0};
    for (size_t pass = 0; pass < sizeof holes_min / sizeof *holes_min; pass++) {
        LIST_EACH_SAFE(open, link, next)
        {
            struct slab *slab = slab_at(link);
            if (holes < slab->slots) return;
            if ((size_t)(slab->slots - slab->used) < holes_min[pass]) continue;
            holes -= slab->slots;
            slab->leaving = true;
            list_remove(link);
            list_push_back(&s->leaving, link);
        }
    }
}

void slabs_shrink_begin(struct slabs *s)
{
    for (size_t i = 0; i < SLAB_SIZES; i++)
        pick_leaving(s, &s->open[i]);
}

bool slabs_is_leaving(const void *block, size_t bytes)
{
    return bytes <= BLOCK_BYTES_MAX && slab_of(block, bytes)->leaving;
}

void slabs_shrink_end(struct slabs *s)
{
    while (!list_empty(&s->leaving)) {
        struct slab *slab = slab_at(list_pop_front(&s->leaving));
        slab->leaving = false;
        list_push_back(open_slabs(s, slab->slot_bytes), &slab->link);
    }
}
