/* The checks that compare the members' data.
 *
 * Each verdict holds under load too. Revisions are compared between members that rest at one
 * applied index. Hashes are taken after a linearizable read, at the highest revision that any
 * member had before it: a lower one may precede the point at which the members parted. By then a
 * sound member has that revision, and every compaction that another one had. */
#include <inttypes.h>

#include "base/err.h"
#include "diagnosis/diagnosis_int.h"

enum { ROUNDS_MAX = 3 }; /* of hashing, while compactions get in the way */

#define REPLACE                                                                                    \
    "save a snapshot of each member; replace the one that differs from the majority, or restore "  \
    "all members from one backup"

/* --- revisions at an equal applied index ------------------------------------------------------ */

/* One status does not read its fields at one moment, so two must agree. */
static bool rests(const struct diagnosis_member *p, const Etcdserverpb__StatusResponse *before)
{
    const Etcdserverpb__StatusResponse *now = p->status;
    return now != NULL && now != before && !p->proxy && !diagnosis_is_closed(p) &&
           now->raftindex == before->raftappliedindex &&
           now->raftappliedindex == before->raftappliedindex &&
           now->header->revision == before->header->revision;
}

static void judge_revision(struct diagnosis *d, const bool *resting,
                           const struct diagnosis_member *p)
{
    const struct diagnosis_member *other = NULL;
    size_t comparable = 0;
    size_t equal = 0;
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *q = d->cluster->members[i];
        if (!resting[i] || q->status->raftappliedindex != p->status->raftappliedindex) continue;
        comparable++;
        if (q->status->header->revision == p->status->header->revision) {
            equal++;
        } else {
            other = q;
        }
    }
    if (other == NULL || 2 * equal > comparable) return;
    diagnosis__find(d, DIAGNOSIS_BROKEN, p, REPLACE,
                    "has revision %" PRId64 " at applied index %" PRIu64 ", where %s has %" PRId64,
                    p->status->header->revision, p->status->raftappliedindex, other->name,
                    other->status->header->revision);
}

static void compare_revisions(struct diagnosis *d)
{
    bool resting[DIAGNOSIS_MEMBERS_MAX] = {false};
    for (size_t i = 0; i < d->cluster->count; i++)
        resting[i] = rests(d->cluster->members[i], d->answers[i].earlier);
    for (size_t i = 0; i < d->cluster->count; i++) {
        if (resting[i]) judge_revision(d, resting, d->cluster->members[i]);
    }
}

/* --- hashes ----------------------------------------------------------------------------------- */

/* A proxy may pass the read and the request for the hash to different members. */
static bool is_hashed(const struct diagnosis_member *p)
{
    return p->serves && !p->proxy;
}

bool diagnosis_lacks_revision(const struct diagnosis *d, const struct diagnosis_member *m)
{
    return m->read_rc == 0 && m->read_revision < d->hash_revision;
}

static struct diagnosis__hashed hashed_of(const struct diagnosis *d, size_t index)
{
    const struct diagnosis_member *p = d->cluster->members[index];
    const struct diagnosis_answer *a = &d->answers[index];
    const int64_t compacted = d->state->hashes.compacted;
    if (!is_hashed(p)) return (struct diagnosis__hashed){.outcome = NO_HASH};
    if (diagnosis_lacks_revision(d, p))
        return (struct diagnosis__hashed){.outcome = LACKS_REVISION, .revision = p->read_revision};
    if (a->hash == NULL) return (struct diagnosis__hashed){.outcome = NO_HASH, .rc = a->hash_rc};
    struct diagnosis__hashed h = {HASHED, 0, d->hash_revision, a->hash->compact_revision,
                                  a->hash->hash};
    /* At the compacted revision itself, upstream may return a hash from before. */
    if (p->read_rc == 0 && h.compacted < compacted && compacted < d->hash_revision)
        h.outcome = LACKS_COMPACTION;
    return h;
}

static bool are_comparable(const struct diagnosis__hashed *a, const struct diagnosis__hashed *b)
{
    if (a->outcome == NO_HASH || b->outcome == NO_HASH) return false;
    return a->outcome != HASHED || b->outcome != HASHED || a->compacted == b->compacted;
}

static bool are_equal(const struct diagnosis__hashed *a, const struct diagnosis__hashed *b)
{
    return a->outcome == b->outcome && a->revision == b->revision && a->compacted == b->compacted &&
           a->hash == b->hash;
}

static enum diagnosis_query ask_for_hashes(struct diagnosis *d, struct diagnosis__hashes *r)
{
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *p = d->cluster->members[i];
        d->asked[i] = is_hashed(p);
        if (p->serves && p->status->header->revision > d->hash_revision)
            d->hash_revision = p->status->header->revision;
        if (r->of[i].outcome == HASHED && r->of[i].compacted > r->compacted)
            r->compacted = r->of[i].compacted;
    }
    return DIAGNOSIS_HASH;
}

/* Returns true if a compaction has kept some members from being compared. */
static bool take_hashes(struct diagnosis *d, struct diagnosis__hashes *r)
{
    bool disturbed = false;
    for (size_t i = 0; i < d->cluster->count; i++) {
        r->of[i] = hashed_of(d, i);
        disturbed |= r->of[i].rc == E_COMPACTED;
        for (size_t k = 0; k < i && r->of[i].outcome == HASHED; k++)
            disturbed |= r->of[k].outcome == HASHED && !are_comparable(&r->of[i], &r->of[k]);
    }
    return disturbed;
}

static void report_difference(struct diagnosis *d, const struct diagnosis__hashes *r, size_t index,
                              size_t differing, size_t others)
{
    const struct diagnosis__hashed *own = &r->of[index];
    struct errmsg detail = {""};
    if (own->outcome == LACKS_REVISION)
        errmsg_set(&detail, ": it is current, but at revision %" PRId64, own->revision);
    if (own->outcome == LACKS_COMPACTION)
        errmsg_set(&detail, ": it is current, but lacks the compaction at %" PRId64, r->compacted);
    diagnosis__find(d, DIAGNOSIS_BROKEN, d->cluster->members[index], REPLACE,
                    "has different data from %zu of the %zu other members at revision %" PRId64
                    "%s",
                    differing, others, d->hash_revision, detail.text);
}

static void judge_hash(struct diagnosis *d, const struct diagnosis__hashes *r, size_t index)
{
    const struct diagnosis_member *p = d->cluster->members[index];
    size_t comparable = 0;
    size_t equal = 0;
    for (size_t i = 0; i < d->cluster->count; i++) {
        if (!are_comparable(&r->of[index], &r->of[i])) continue;
        comparable++;
        equal += are_equal(&r->of[index], &r->of[i]);
    }
    if (comparable == 0) {
        diagnosis__find(
            d, DIAGNOSIS_SKIPPED, p,
            "log in as a user with the root role; for a large store, raise --command-timeout",
            "gave no hash: %s", p->why.text);
    } else if (comparable == 1) {
        diagnosis__find(d, DIAGNOSIS_SKIPPED, p,
                        "none; this check runs once the members have finished their compaction",
                        "no other member's hash covers the same revisions");
    } else if (2 * equal <= comparable) {
        report_difference(d, r, index, comparable - equal, comparable - 1);
    }
}

static enum diagnosis_query begin_hashes(struct diagnosis *d, struct diagnosis__hashes *r)
{
    r->compacted = -1;
    for (size_t i = 0; i < d->cluster->count; i++)
        r->serving += is_hashed(d->cluster->members[i]);
    if (r->serving > 1) return ask_for_hashes(d, r);
    diagnosis__find(
        d, DIAGNOSIS_SKIPPED, NULL,
        "resolve the other findings first; this check needs two voters that serve reads",
        "there are not two hashes to compare");
    return DIAGNOSIS_DONE;
}

static void compare_hashes(struct diagnosis *d, const struct diagnosis__hashes *r)
{
    for (size_t i = 0; i < d->cluster->count; i++) {
        if (is_hashed(d->cluster->members[i])) judge_hash(d, r, i);
    }
    PASS(d, "%zu members agree at revision %" PRId64, r->serving, d->hash_revision);
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *p = d->cluster->members[i];
        if (p->serves || p->id == 0) continue;
        diagnosis__find(d, DIAGNOSIS_SKIPPED, p,
                        "none; this check covers a member once it is a voter that serves reads",
                        "its hash was not compared");
    }
}

enum diagnosis_query diagnosis__hashes(struct diagnosis *d)
{
    struct diagnosis__hashes *r = &d->state->hashes;
    if (d->cluster->count == 1 && d->cluster->has_members) {
        diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "a single member has nothing to compare with");
        return DIAGNOSIS_DONE;
    }
    if (d->state->round == 0) return DIAGNOSIS_STATUS_TWICE;
    if (d->state->round == 1) {
        compare_revisions(d);
        return diagnosis__found_nothing(d) ? begin_hashes(d, r) : DIAGNOSIS_DONE;
    }
    if (take_hashes(d, r) && d->state->round <= ROUNDS_MAX) return ask_for_hashes(d, r);
    compare_hashes(d, r);
    return DIAGNOSIS_DONE;
}
