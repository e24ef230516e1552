/* Histories and digests in the forms in which they pass between threads and between members. */
#include "node/node_history.h"

#include <inttypes.h>

#include "auth/auth.h"
#include "node/node_apply_int.h"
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

/* The news of a removal must not close another history, in which the ID may be in use, unless the
 * two may be one. But a cluster that has a quorum is no stray, and lets no second one begin. */
static bool tells_of_removal(const struct node_status *status, const struct node_contact *contact)
{
    if (contact->holding.written && !node_holding(&status->history.holding).written) return false;
    const uint64_t origin = node_history(status).origin;
    if (origin == NODE__FORCED_ORIGIN) return true;
    const bool sole = atomic_load(&status->sole_voter);
    if (contact->history.branch == 0) return sole || atomic_load(&status->lead) != 0;
    return sole && origin == NODE__INHERITED_ORIGIN;
}

/* A request of a removed member gets no further than the news of its removal. */
bool node_admits(const struct node_status *status, const struct node_contact *contact)
{
    const struct node_history own = node_history(status);
    if (contact->claims && atomic_load(&status->history.alone)) return false;
    if (node_divergence(status) == NODE_DIVERGED_REFOUNDED) return false;
    if (!node_histories_differ(own, contact->history)) return true;
    return contact->removed && tells_of_removal(status, contact);
}

/* An emptied member lists the founders as never started. One that joins would take an old ID. */
bool node_lists_members(const struct node_status *status)
{
    return node_divergence(status) != NODE_DIVERGED_EMPTIED;
}

/* A founder must hear of data before its first election, also from a peer that is unlisted. */
bool node_heeds(const struct node_status *status, const struct node_contact *contact)
{
    const struct node_history own = node_history(status);
    return atomic_load(&status->history.alone) ||
           (own.origin != 0 && own.branch == 0 && contact->holding.written);
}

/* --- what a store holds: a reader may see the fields of two entries --------------------------- */

struct node_holding node_holding(const struct node_holding_status *status)
{
    const int64_t revision = atomic_load(&status->revision);
    return (struct node_holding){revision, atomic_load(&status->keys),
                                 atomic_load(&status->written)};
}

void node__holding_put(struct node_holding_status *status, struct node_holding holding)
{
    atomic_store_explicit(&status->written, holding.written, memory_order_relaxed);
    atomic_store_explicit(&status->keys, holding.keys, memory_order_relaxed);
    atomic_store_explicit(&status->revision, holding.revision, memory_order_release);
}

/* The empty store that stands in for a damaged one says nothing about the member's data. */
void node__holding_publish(const struct node_apply *n)
{
    const struct auth *auth = apply_auth(n->core);
    struct node_holding h = {.revision = mvcc_revision(n->mvcc), .keys = mvcc_live_count(n->mvcc)};
    h.written = h.revision > 1 || lease_count(n->leases) > 0 ||
                (auth != NULL && auth_revision(auth) > 1);
    if (h.written || !n->damage.found) node__holding_put(&n->opts.status->history.holding, h);
}

/* --- for people ------------------------------------------------------------------------------- */

struct errmsg node_holding_text(struct node_holding holding)
{
    struct errmsg text = {"an unknown revision"};
    if (holding.revision == 0) return text;
    errmsg_set(&text, "revision %" PRId64 " and %" PRIu64 " key%s", holding.revision, holding.keys,
               holding.keys == 1 ? "" : "s");
    return text;
}

/* --- on the wire ------------------------------------------------------------------------------ */

enum field {
    ORIGIN,
    BRANCH,
    ROUND,
    ASKS,
    ANSWERS,
    REVISION,
    COMPACTED,
    LIVE,
    CHANGES,
    HELD_REVISION,
    HELD_KEYS,
    WRITTEN,
    FIELDS
};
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
                                     [CHANGES] = e->digest.changes,
                                     [HELD_REVISION] = (uint64_t)e->holding.revision,
                                     [HELD_KEYS] = e->holding.keys,
                                     [WRITTEN] = e->holding.written};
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
    return (struct node_evidence){
        .history = {values[ORIGIN], values[BRANCH]},
        .holding = {(int64_t)values[HELD_REVISION], values[HELD_KEYS], values[WRITTEN] != 0},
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
