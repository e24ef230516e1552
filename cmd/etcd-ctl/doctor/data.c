/* The checks of doctor that compare the members' data.
 *
 * Each verdict holds under load too. Revisions are compared between members that rest at one
 * applied index. Hashes are taken after a linearizable read, at the highest revision that any
 * member had before it: a lower one may precede the point at which the members parted. By then a
 * sound member has that revision, and every compaction that another one had. */
#include <inttypes.h>

#include "base/err.h"
#include "exam.h"

enum { ROUNDS_MAX = 3 }; /* of hashing, while compactions get in the way */

#define REPLACE                                                                                    \
    "save a snapshot of each member; replace the one that differs from the majority, or restore "  \
    "all members from one backup"

/* --- revisions at an equal applied index ------------------------------------------------------ */

static void read_resting(void *arg, struct probe *p, size_t index)
{
    bool *resting = arg;
    probe_update_status(p);
    const Etcdserverpb__StatusResponse *before = p->status;
    probe_update_status(p);
    const Etcdserverpb__StatusResponse *now = p->status;
    /* One status does not read its fields at one moment. */
    resting[index] = now != before && !probe_is_closed(p) &&
                     now->raftindex == before->raftappliedindex &&
                     now->raftappliedindex == before->raftappliedindex &&
                     now->header->revision == before->header->revision;
}

static void judge_revision(struct exam *x, const bool *resting, const struct probe *p)
{
    const struct probe *other = NULL;
    size_t comparable = 0;
    size_t equal = 0;
    for (size_t i = 0; i < x->s->count; i++) {
        const struct probe *q = x->s->probes[i];
        if (!resting[i] || q->status->raftappliedindex != p->status->raftappliedindex) continue;
        comparable++;
        if (q->status->header->revision == p->status->header->revision) {
            equal++;
        } else {
            other = q;
        }
    }
    if (other == NULL || 2 * equal > comparable) return;
    exam_find(x, DOCTOR_BROKEN, p, REPLACE,
              "has revision %" PRId64 " at applied index %" PRIu64 ", where %s has %" PRId64,
              p->status->header->revision, p->status->raftappliedindex, other->name,
              other->status->header->revision);
}

static void compare_revisions(struct exam *x)
{
    bool resting[SURVEY_PROBES_MAX] = {false};
    survey_each(x->s, read_resting, resting);
    for (size_t i = 0; i < x->s->count; i++) {
        if (resting[i]) judge_revision(x, resting, x->s->probes[i]);
    }
}

/* --- hashes ----------------------------------------------------------------------------------- */

enum outcome {
    NO_HASH,
    HASHED,
    LACKS_REVISION,  /* even after a linearizable read */
    LACKS_COMPACTION /* likewise; it has a hash */
};

struct round {
    int64_t revision; /* to hash at */
    int64_t
        compacted; /* the highest revision that a member had compacted before this round, or -1 */
    struct hashed {
        enum outcome outcome;
        int rc;
        int64_t revision, compacted;
        uint32_t hash;
    } of[SURVEY_PROBES_MAX];
};

static void fetch_hash(void *arg, struct probe *p, size_t index)
{
    struct round *r = arg;
    struct hashed *h = &r->of[index];
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct ctl_rpc *rpc = PROBE_RPC(p);
    *h = (struct hashed){.outcome = NO_HASH};
    if (!p->serves) return;
    const bool current = probe_read(p) == 0;
    if (p->serves) probe_update_status(p);
    p->serves = true; /* for the next round; `why` has a failure */
    request.revision = r->revision;
    if (current && p->read_revision < r->revision) {
        *h = (struct hashed){.outcome = LACKS_REVISION, .revision = p->read_revision};
        return;
    }
    const Etcdserverpb__HashKVResponse *got = ctl_call(p->ctl, rpc, &request.base, &p->why);
    h->rc = rpc->rc;
    if (got == NULL) return;
    *h = (struct hashed){HASHED, 0, r->revision, got->compact_revision, got->hash};
    /* At the compacted revision itself, upstream may return a hash from before. */
    if (current && h->compacted < r->compacted && r->compacted < r->revision)
        h->outcome = LACKS_COMPACTION;
}

static bool are_comparable(const struct hashed *a, const struct hashed *b)
{
    if (a->outcome == NO_HASH || b->outcome == NO_HASH) return false;
    return a->outcome != HASHED || b->outcome != HASHED || a->compacted == b->compacted;
}

static bool are_equal(const struct hashed *a, const struct hashed *b)
{
    return a->outcome == b->outcome && a->revision == b->revision && a->compacted == b->compacted &&
           a->hash == b->hash;
}

/* Returns true if a compaction has kept some members from being compared. */
static bool hash_all(struct exam *x, struct round *r)
{
    bool disturbed = false;
    for (size_t i = 0; i < x->s->count; i++) {
        const struct probe *p = x->s->probes[i];
        if (p->serves && p->status->header->revision > r->revision)
            r->revision = p->status->header->revision;
        if (r->of[i].outcome == HASHED && r->of[i].compacted > r->compacted)
            r->compacted = r->of[i].compacted;
    }
    survey_each(x->s, fetch_hash, r);
    for (size_t i = 0; i < x->s->count; i++) {
        disturbed |= r->of[i].rc == E_COMPACTED;
        for (size_t k = 0; k < i && r->of[i].outcome == HASHED; k++)
            disturbed |= r->of[k].outcome == HASHED && !are_comparable(&r->of[i], &r->of[k]);
    }
    return disturbed;
}

static void report_difference(struct exam *x, const struct round *r, size_t index, size_t differing,
                              size_t others)
{
    const struct hashed *own = &r->of[index];
    struct errmsg detail = {""};
    if (own->outcome == LACKS_REVISION)
        errmsg_set(&detail, ": it is current, but at revision %" PRId64, own->revision);
    if (own->outcome == LACKS_COMPACTION)
        errmsg_set(&detail, ": it is current, but lacks the compaction at %" PRId64, r->compacted);
    exam_find(x, DOCTOR_BROKEN, x->s->probes[index], REPLACE,
              "has different data from %zu of the %zu other members at revision %" PRId64 "%s",
              differing, others, r->revision, detail.text);
}

static void judge_hash(struct exam *x, const struct round *r, size_t index)
{
    const struct probe *p = x->s->probes[index];
    size_t comparable = 0;
    size_t equal = 0;
    for (size_t i = 0; i < x->s->count; i++) {
        if (!are_comparable(&r->of[index], &r->of[i])) continue;
        comparable++;
        equal += are_equal(&r->of[index], &r->of[i]);
    }
    if (comparable == 0) {
        exam_find(x, DOCTOR_SKIPPED, p,
                  "log in as a user with the root role; for a large store, raise --command-timeout",
                  "gave no hash: %s", p->why.text);
    } else if (comparable == 1) {
        exam_find(x, DOCTOR_SKIPPED, p,
                  "none; this check runs once the members have finished their compaction",
                  "no other member's hash covers the same revisions");
    } else if (2 * equal <= comparable) {
        report_difference(x, r, index, comparable - equal, comparable - 1);
    }
}

static void compare_hashes(struct exam *x)
{
    struct round r = {.compacted = -1};
    size_t count = 0;
    for (size_t i = 0; i < x->s->count; i++)
        count += x->s->probes[i]->serves;
    if (count < 2) {
        exam_find(x, DOCTOR_SKIPPED, NULL,
                  "resolve the other findings first; this check needs two voters that serve reads",
                  "there are not two hashes to compare");
        return;
    }
    for (int n = 0; n < ROUNDS_MAX && hash_all(x, &r); n++) {}
    for (size_t i = 0; i < x->s->count; i++) {
        if (x->s->probes[i]->serves) judge_hash(x, &r, i);
    }
    EXAM_PASS(x, "%zu members agree at revision %" PRId64, count, r.revision);
    for (size_t i = 0; i < x->s->count; i++) {
        const struct probe *p = x->s->probes[i];
        if (p->serves || p->id == 0) continue;
        exam_find(x, DOCTOR_SKIPPED, p,
                  "none; this check covers a member once it is a voter that serves reads",
                  "its hash was not compared");
    }
}

void exam_hashes(struct exam *x)
{
    if (x->s->count == 1 && x->s->has_members) {
        exam_find(x, DOCTOR_OK, NULL, NULL, "a single member has nothing to compare with");
        return;
    }
    compare_revisions(x);
    if (exam_found_nothing(x)) compare_hashes(x);
}
