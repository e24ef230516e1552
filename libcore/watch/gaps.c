/* The keys that a sifted batch has left out (watch/gaps.h). */
#include "watch/gaps.h"

#include <string.h>

static struct bytes beginning(struct bytes key)
{
    return bytes_of(key.data, key.len < WATCH_GAP_KEY_BYTES ? key.len : WATCH_GAP_KEY_BYTES);
}

static int compare(struct bytes key, const struct watch_gap_key *bound)
{
    return bytes_cmp(key, bytes_of(bound->data, bound->len));
}

static void set(struct watch_gap_key *bound, struct bytes key)
{
    bound->len = (uint8_t)key.len;
    if (key.len > 0) memcpy(bound->data, key.data, key.len);
}

void watch_gaps_note(struct watch_gaps *g, struct bytes key, bool left_out)
{
    const bool is_new = !g->open && g->count < WATCH_GAPS_MAX;
    g->open = left_out;
    if (!left_out) return;
    g->count += is_new;
    struct watch_gap *gap = &g->at[g->count - 1];
    key = beginning(key);
    if (is_new || compare(key, &gap->lowest) < 0) set(&gap->lowest, key);
    if (is_new || compare(key, &gap->highest) > 0) set(&gap->highest, key);
}

bool watch_gaps_meet(const struct watch_gaps *g, struct bytes key, struct bytes end)
{
    const bool endless = end.len == 1 && end.data[0] == 0;
    for (const struct watch_gap *gap = g->at; gap < g->at + g->count; gap++) {
        if (compare(beginning(key), &gap->highest) > 0) continue;
        if (end.len == 0 && compare(key, &gap->lowest) >= 0) return true;
        if (endless || compare(end, &gap->lowest) > 0) return true;
    }
    return false;
}
