/* A key's directories are the empty one and its prefixes that end with a slash; see interest.h. */
#include "watch/interest.h"

#include "base/assert.h"

enum { DEPTH_MAX = 4, DIRECTORY_BYTES_MAX = 128 };

/* Writes the slots of the key's directories, the outermost first. Returns their number. */
static size_t directories(struct bytes key, uint32_t slots[DEPTH_MAX + 1])
{
    size_t count = 1;
    uint32_t hash = 0;
    slots[0] = 0;
    for (size_t i = 0; i < key.len && i < DIRECTORY_BYTES_MAX && count <= DEPTH_MAX; i++) {
        hash = (hash + key.data[i]) * 0x9e3779b1U;
        if (key.data[i] == '/') slots[count++] = 1 + (hash >> 16) % (WATCH_INTEREST_SLOTS - 1);
    }
    return count;
}

/* Returns what all keys of the range begin with. */
static struct bytes common_prefix(struct bytes key, struct bytes end)
{
    if (end.len == 0) return key;
    if (end.len == 1 && end.data[0] == 0) return BYTES_EMPTY;
    size_t n = 0;
    while (n < key.len && n < end.len && key.data[n] == end.data[n])
        n++;
    bool next_byte = n < key.len && n + 1 == end.len && key.data[n] + 1 == end.data[n];
    return bytes_of(key.data, n + next_byte);
}

static _Atomic uint32_t *count_of(struct watch_interest *in, struct bytes key, struct bytes end)
{
    uint32_t slots[DEPTH_MAX + 1];
    return &in->counts[slots[directories(common_prefix(key, end), slots) - 1]];
}

void watch_interest_add(struct watch_interest *in, struct bytes key, struct bytes end)
{
    uint32_t before = atomic_fetch_add(count_of(in, key, end), 1);
    ASSERT(before < UINT32_MAX);
}

void watch_interest_remove(struct watch_interest *in, struct bytes key, struct bytes end)
{
    uint32_t before = atomic_fetch_sub(count_of(in, key, end), 1);
    ASSERT(before > 0);
}

bool watch_interest_has(const struct watch_interest *in, struct bytes key)
{
    uint32_t slots[DEPTH_MAX + 1];
    const size_t count = directories(key, slots);
    for (size_t i = 0; i < count; i++) {
        if (atomic_load(&in->counts[slots[i]]) > 0) return true;
    }
    return false;
}
