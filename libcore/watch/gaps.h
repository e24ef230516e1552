/* A summary of the keys that a sifted batch has left out. It may claim more keys, but never fewer.
 *
 * Pure; zero is empty. */
#ifndef WATCH_GAPS_H
#define WATCH_GAPS_H

#include <stdbool.h>

#include "base/bytes.h"

enum { WATCH_GAPS_MAX = 4, WATCH_GAP_KEY_BYTES = 127 };

/* The beginning of a key. */
struct watch_gap_key {
    uint8_t len;
    uint8_t data[WATCH_GAP_KEY_BYTES];
};

struct watch_gaps {
    struct watch_gap {
        struct watch_gap_key lowest, highest;
    } at[WATCH_GAPS_MAX];
    size_t count;
    bool open; /* the last key was left out */
};

/* Notes the next key, which is borrowed. The summary is best if the keys come in order. */
void watch_gaps_note(struct watch_gaps *g, struct bytes key, bool left_out);

/* Returns whether a watcher of this range could want a key that was left out. */
bool watch_gaps_meet(const struct watch_gaps *g, struct bytes key, struct bytes end);

#endif
