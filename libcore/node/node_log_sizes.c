/* The sizes of a log's entries (node/node_log_sizes.h). */
#include "node/node_log_sizes.h"

#include <string.h>

#include "base/assert.h"

enum { ENTRY_HEAD_BYTES = 16 /* its term, index, type and length in a message */ };

void node_log_sizes_reset(struct node_log_sizes *s, raft_index index)
{
    ASSERT(s->count <= NODE_LOG_MARKS_MAX);
    s->last = s->marks[0] = (struct node_log_mark){.index = index};
    s->count = 1;
}

static void remove_marks(struct node_log_sizes *s, size_t at, size_t count)
{
    ASSERT(at + count < s->count);
    s->count -= count;
    memmove(&s->marks[at], &s->marks[at + count], (s->count - at) * sizeof *s->marks);
}

/* Returns the mark whose neighbours are closest to each other. */
static size_t least_useful(const struct node_log_sizes *s)
{
    const struct node_log_mark *m = s->marks;
    size_t best = 1;
    ASSERT(s->count > 2);
    for (size_t i = 2; i + 1 < s->count; i++) {
        if (m[i + 1].bytes - m[i - 1].bytes < m[best + 1].bytes - m[best - 1].bytes) best = i;
    }
    return best;
}

void node_log_sizes_add(struct node_log_sizes *s, raft_index index, size_t data_bytes)
{
    ASSERT(index > 0);
    if (s->count == 0 || index > s->last.index + 1) node_log_sizes_reset(s, index - 1);
    if (index <= s->last.index) return;
    s->last = (struct node_log_mark){index, s->last.bytes + data_bytes + ENTRY_HEAD_BYTES};
    uint64_t step = (s->last.bytes - s->marks[0].bytes) / (NODE_LOG_MARKS_MAX / 2);
    if (s->last.bytes - s->marks[s->count - 1].bytes < step) return;
    if (s->count == NODE_LOG_MARKS_MAX) remove_marks(s, least_useful(s), 1);
    s->marks[s->count++] = s->last;
}

raft_index node_log_sizes_reach(const struct node_log_sizes *s, uint64_t bytes)
{
    ASSERT(s->count <= NODE_LOG_MARKS_MAX);
    for (size_t i = 0; i < s->count; i++) {
        if (s->last.bytes - s->marks[i].bytes < bytes) return s->marks[i].index;
    }
    return s->last.index;
}

void node_log_sizes_drop(struct node_log_sizes *s, raft_index index)
{
    size_t count = 0;
    ASSERT(s->count <= NODE_LOG_MARKS_MAX);
    while (count + 1 < s->count && s->marks[count + 1].index <= index)
        count++;
    if (count > 0) remove_marks(s, 0, count);
}
