/* Lineages, the extent of a store, and recent digests, as they pass between threads
 * (health/lineage.h). */
#include "health/lineage.h"

#include <inttypes.h>

#include "base/assert.h"
#include "health/health_int.h"

/* --- lineages: these numbers are on disk and on the wire, so their formulas are fixed -------- */

static bool parts_differ(uint64_t a, uint64_t b)
{
    return a != 0 && b != 0 && a != b;
}

bool health_lineages_differ(struct health_lineage a, struct health_lineage b)
{
    return parts_differ(a.origin, b.origin) || parts_differ(a.branch, b.branch);
}

/* Never returns 0. */
uint64_t health__lineage_mix(uint64_t a, uint64_t b)
{
    uint64_t x = (a + 1) * UINT64_C(0x9e3779b97f4a7c15);
    x = ((x ^ x >> 32) + b) * UINT64_C(0xd6e8feb86659fd93);
    x ^= x >> 32;
    return x != 0 ? x : 1;
}

uint64_t health_lineage_id(struct health_lineage l)
{
    return l.origin == 0 || l.branch == 0 ? 0 : health__lineage_mix(l.origin, l.branch);
}

uint64_t health_lineage_origin(const struct mvcc_digest *keys, uint32_t tables_crc)
{
    ASSERT(keys->revision >= 1);
    uint64_t x = health__lineage_mix((uint64_t)keys->revision, (uint64_t)keys->compacted);
    x = health__lineage_mix(x, keys->live);
    x = health__lineage_mix(x, keys->changes);
    return health__lineage_mix(x, tables_crc);
}

struct health_lineage health_lineage(const struct health_status *status)
{
    return (struct health_lineage){.origin = atomic_load(&status->lineage.origin),
                                   .branch = atomic_load(&status->lineage.branch)};
}

enum health_divergence health_divergence(const struct health_status *status)
{
    return (enum health_divergence)atomic_load(&status->lineage.divergence);
}

/* Returns true if a removed peer of another lineage may learn of its removal, which stops that
 * peer.
 *
 * The other lineage may still use the peer's ID, so the news normally stays back, and always if
 * only the peer has data. There are two exceptions. A forced member, or a sole voter with the
 * inherited lineage, may in fact share the peer's past. And a working cluster must not let a
 * removed peer begin a second lineage. */
static bool tells_of_removal(const struct health_status *status, struct health_role role,
                             const struct health_contact *contact)
{
    if (contact->holding.written && !health_holding(&status->lineage.holding).written) return false;
    const uint64_t origin = health_lineage(status).origin;
    if (origin == HEALTH__FORCED_ORIGIN) return true;
    if (contact->lineage.branch == 0) return role.sole_voter || role.has_leader;
    return role.sole_voter && origin == HEALTH__INHERITED_ORIGIN;
}

/* An admitted request of a removed member is only answered with the news of its removal. */
bool health_admits(const struct health_status *status, struct health_role role,
                   const struct health_contact *contact)
{
    const struct health_lineage own = health_lineage(status);
    if (contact->claims && atomic_load(&status->lineage.alone)) return false;
    if (health_divergence(status) == HEALTH_DIVERGED_REFOUNDED) return false;
    if (!health_lineages_differ(own, contact->lineage)) return true;
    return contact->removed && tells_of_removal(status, role, contact);
}

/* An emptied member lists the founders as never started. A member that joins by that list would
 * take an ID that has run. */
bool health_lists_members(const struct health_status *status)
{
    return health_divergence(status) != HEALTH_DIVERGED_EMPTIED;
}

/* A founder must hear of data before its first election, also from a peer that is unlisted. */
bool health_heeds(const struct health_status *status, const struct health_contact *contact)
{
    const struct health_lineage own = health_lineage(status);
    return atomic_load(&status->lineage.alone) ||
           (own.origin != 0 && own.branch == 0 && contact->holding.written);
}

/* --- what a store holds: a reader may see the fields of two entries --------------------------- */

bool health_is_written(int64_t revision, bool has_leases, uint64_t auth_revision)
{
    return revision > 1 || has_leases || auth_revision > 1;
}

struct health_holding health_holding(const struct health_holding_status *status)
{
    const int64_t revision = atomic_load(&status->revision);
    return (struct health_holding){revision, atomic_load(&status->keys),
                                   atomic_load(&status->written)};
}

void health_holding_put(struct health_holding_status *status, struct health_holding holding)
{
    atomic_store_explicit(&status->written, holding.written, memory_order_relaxed);
    atomic_store_explicit(&status->keys, holding.keys, memory_order_relaxed);
    atomic_store_explicit(&status->revision, holding.revision, memory_order_release);
}

/* --- for people ------------------------------------------------------------------------------- */

struct errmsg health_holding_text(struct health_holding holding)
{
    struct errmsg text = {"an unknown revision"};
    if (holding.revision == 0) return text;
    errmsg_set(&text, "revision %" PRId64 " and %" PRIu64 " key%s", holding.revision, holding.keys,
               holding.keys == 1 ? "" : "s");
    return text;
}

/* --- recent digests --------------------------------------------------------------------------- */

/* The slot of an index depends on its trailing zero bits: an index with k of them is kept for
 * 2^(k+3) entries. So at any rate of writes, the roundest index of the last seconds is an index
 * whose digest every member still has, or will keep for long enough. */
static size_t level_of(raft_index index)
{
    ASSERT(index > 0);
    const size_t zeros = (size_t)__builtin_ctzll(index);
    return zeros < HEALTH_SAMPLE_LEVELS ? zeros : HEALTH_SAMPLE_LEVELS - 1;
}

static size_t place_of(raft_index index)
{
    const size_t level = level_of(index);
    return level * HEALTH_SAMPLES_PER_LEVEL + (index >> (level + 1)) % HEALTH_SAMPLES_PER_LEVEL;
}

/* A sequence lock: a reader that sees a new field also sees that the old index is gone, and so
 * never mixes two digests. */
void health_sample_put(struct health_status *status, raft_index index, struct mvcc_digest digest)
{
    struct health_sample *s = &status->samples[place_of(index)];
    atomic_store_explicit(&s->index, 0, memory_order_relaxed);
    atomic_store_explicit(&s->revision, digest.revision, memory_order_release);
    atomic_store_explicit(&s->compacted, digest.compacted, memory_order_release);
    atomic_store_explicit(&s->live, digest.live, memory_order_release);
    atomic_store_explicit(&s->changes, digest.changes, memory_order_release);
    atomic_store_explicit(&s->index, index, memory_order_release);
}

bool health__sample_get(const struct health_status *status, raft_index index,
                        struct mvcc_digest *out)
{
    if (index == 0) return false;
    const struct health_sample *s = &status->samples[place_of(index)];
    if (atomic_load(&s->index) != index) return false;
    const struct mvcc_digest digest = {.revision = atomic_load(&s->revision),
                                       .compacted = atomic_load(&s->compacted),
                                       .live = atomic_load(&s->live),
                                       .changes = atomic_load(&s->changes)};
    if (atomic_load(&s->index) != index) return false;
    *out = digest;
    return true;
}

raft_index health__sample_pick(const struct health_status *status, raft_index after)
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
