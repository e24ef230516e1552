/* Histories and digests in the forms in which they pass between threads and between members. */
#include "node/node_history.h"

#include "node/node_history_int.h"
#include "pb/wire.h"

/* --- histories: these numbers are on disk and on the wire, so their formulas are fixed -------- */

static bool parts_differ(uint64_t a, uint64_t b)
{
    return a != 0 && b != 0 && a != b;
}

bool node_histories_differ(struct node_history a, struct node_history b)
{
    return parts_differ(a.origin, b.origin) || parts_differ(a.branch, b.branch);
}

/* Never returns 0. */
uint64_t node__history_mix(uint64_t a, uint64_t b)
{
    uint64_t x = (a + 1) * UINT64_C(0x9e3779b97f4a7c15);
    x = ((x ^ x >> 32) + b) * UINT64_C(0xd6e8feb86659fd93);
    x ^= x >> 32;
    return x != 0 ? x : 1;
}

uint64_t node_history_id(struct node_history h)
{
    return h.origin == 0 || h.branch == 0 ? 0 : node__history_mix(h.origin, h.branch);
}

uint64_t node_history_origin(const struct mvcc_digest *keys, uint32_t tables_crc)
{
    ASSERT(keys->revision >= 1);
    uint64_t x = node__history_mix((uint64_t)keys->revision, (uint64_t)keys->compacted);
    x = node__history_mix(x, keys->live);
    x = node__history_mix(x, keys->changes);
    return node__history_mix(x, tables_crc);
}

struct node_history node_history(const struct node_status *status)
{
    return (struct node_history){.origin = atomic_load(&status->history.origin),
                                 .branch = atomic_load(&status->history.branch)};
}

enum node_divergence node_divergence(const struct node_status *status)
{
    return (enum node_divergence)atomic_load(&status->history.divergence);
}

/* --- on the wire ------------------------------------------------------------------------------ */

enum field { ORIGIN, BRANCH, ROUND, ASKS, ANSWERS, REVISION, COMPACTED, LIVE, CHANGES, FIELDS };
enum { FIRST_NUMBER = 20 };

_Static_assert(FIELDS * 12 <= NODE__EVIDENCE_BYTES_MAX, "a tag and a varint for each field");

uint8_t *node__evidence_write(uint8_t *at, const struct node_evidence *e)
{
    const uint64_t values[FIELDS] = {[ORIGIN] = e->history.origin,
                                     [BRANCH] = e->history.branch,
                                     [ROUND] = e->round,
                                     [ASKS] = e->asks,
                                     [ANSWERS] = e->answers,
                                     [REVISION] = (uint64_t)e->digest.revision,
                                     [COMPACTED] = (uint64_t)e->digest.compacted,
                                     [LIVE] = e->digest.live,
                                     [CHANGES] = e->digest.changes};
    for (uint32_t field = 0; field < FIELDS; field++)
        at = pb_write_uint(at, FIRST_NUMBER + field, values[field]);
    return at;
}

struct node_evidence node__evidence_read(struct bytes wire)
{
    struct pb_reader r = pb_reader_of(wire);
    struct pb_field f;
    uint64_t values[FIELDS] = {0};
    while (pb_next(&r, &f) > 0) {
        bool known = f.number >= FIRST_NUMBER && f.number < FIRST_NUMBER + FIELDS;
        if (known && f.wire == PB_WIRE_VARINT) values[f.number - FIRST_NUMBER] = f.value;
    }
    return (struct node_evidence){.history = {values[ORIGIN], values[BRANCH]},
                                  .round = values[ROUND],
                                  .asks = values[ASKS],
                                  .answers = values[ANSWERS],
                                  .digest = {.revision = (int64_t)values[REVISION],
                                             .compacted = (int64_t)values[COMPACTED],
                                             .live = values[LIVE],
                                             .changes = values[CHANGES]}};
}

/* --- recent digests --------------------------------------------------------------------------- */

/* The place of an index depends on its trailing zeros: one with k of them is kept for 2^(k+3)
 * entries. So whatever the rate of writes, the roundest index of the last seconds is one that every
 * member still has, or will have for long enough. */
static size_t level_of(raft_index index)
{
    ASSERT(index > 0);
    const size_t zeros = (size_t)__builtin_ctzll(index);
    return zeros < NODE_SAMPLE_LEVELS ? zeros : NODE_SAMPLE_LEVELS - 1;
}

static size_t place_of(raft_index index)
{
    const size_t level = level_of(index);
    return level * NODE_SAMPLES_PER_LEVEL + (index >> (level + 1)) % NODE_SAMPLES_PER_LEVEL;
}

/* A sequence lock: a reader that sees a new field also sees that the old index is gone. */
void node__sample_put(struct node_status *status, raft_index index, struct mvcc_digest digest)
{
    struct node_sample *s = &status->samples[place_of(index)];
    atomic_store_explicit(&s->index, 0, memory_order_relaxed);
    atomic_store_explicit(&s->revision, digest.revision, memory_order_release);
    atomic_store_explicit(&s->compacted, digest.compacted, memory_order_release);
    atomic_store_explicit(&s->live, digest.live, memory_order_release);
    atomic_store_explicit(&s->changes, digest.changes, memory_order_release);
    atomic_store_explicit(&s->index, index, memory_order_release);
}

bool node__sample_get(const struct node_status *status, raft_index index, struct mvcc_digest *out)
{
    if (index == 0) return false;
    const struct node_sample *s = &status->samples[place_of(index)];
    if (atomic_load(&s->index) != index) return false;
    const struct mvcc_digest digest = {.revision = atomic_load(&s->revision),
                                       .compacted = atomic_load(&s->compacted),
                                       .live = atomic_load(&s->live),
                                       .changes = atomic_load(&s->changes)};
    if (atomic_load(&s->index) != index) return false;
    *out = digest;
    return true;
}

raft_index node__sample_pick(const struct node_status *status, raft_index after)
{
    raft_index newest = 0;
    raft_index roundest = 0;
    for (size_t i = 0; i < sizeof status->samples / sizeof *status->samples; i++) {
        const raft_index index = atomic_load(&status->samples[i].index);
        if (index > newest) newest = index;
        if (index > after) roundest = index; /* the levels ascend */
    }
    return roundest != 0 ? roundest : newest;
}
