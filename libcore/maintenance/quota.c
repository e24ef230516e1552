/* The policy of --quota-compaction; see maintenance/quota.h.
 *
 * - It halves the revisions, not the bytes, because no member knows the bytes of each revision
 *   without reading the store.
 * - The last minute is kept by each member's monotonic clock. A member learns of a revision only
 *   after it was committed, so lag makes it keep more, never less.
 * - If small values that are still current lie between the old ones, a compaction frees no page.
 *   Only a copy shows how many pages the rows need, so a member without history left defragments.
 * - A compaction keeps the tombstones of its own revision, and under NOSPACE no put makes a later
 *   revision. So a member whose history ends with tombstones clears its alarm, and accepts a small
 *   write. */
#include "maintenance/quota.h"

#include "base/assert.h"
#include "base/err.h"

/* The times, in seconds if the kept history is one minute. */
enum {
    KEPT_S = 60,
    NOTE_S = 1,
    /* Members take their notes at different moments, and a proposal takes time. So a compaction
     * counts as having left only the last minute if it has left at most this much more. */
    SLACK_S = 5,
    RETRY_S = 1,
    NS_PER_MS = 1000000
};

/* The wait for a burst adds at most one note a minute. */
_Static_assert((KEPT_S + SLACK_S) / NOTE_S + 3 < MAINTENANCE_QUOTA_NOTES, "the ring reaches back");

static int64_t scaled_ns(const struct maintenance_quota *q, int64_t seconds)
{
    return q->opts.kept_ns / KEPT_S * seconds;
}

int64_t maintenance_quota_threshold(int64_t quota, int64_t reserve, uint64_t percent)
{
    ASSERT(percent <= MAINTENANCE_QUOTA_PERCENT_MAX);
    if (quota < 0 || percent == 0) return 0;
    ASSERT(reserve >= 0 && reserve <= quota);
    const int64_t threshold = (quota - reserve) / 100 * (int64_t)percent;
    return threshold > 0 ? threshold : 1;
}

void maintenance_quota_init(struct maintenance_quota *q, const struct maintenance_quota_opts *opts)
{
    ASSERT(opts->threshold > 0);
    *q = (struct maintenance_quota){.opts = *opts};
    backoff_init(&q->retries, (uint64_t)scaled_ns(q, RETRY_S) / NS_PER_MS,
                 (uint64_t)opts->kept_ns / NS_PER_MS, opts->seed);
}

/* --- the age of revisions --------------------------------------------------------------------- */

static const struct maintenance_quota_note *note_before(const struct maintenance_quota *q,
                                                        size_t back)
{
    ASSERT(back < q->note_count);
    return &q->notes[(q->note_count - 1 - back) % MAINTENANCE_QUOTA_NOTES];
}

static void add_note(struct maintenance_quota *q, const struct maintenance_quota_facts *f)
{
    q->notes[q->note_count++ % MAINTENANCE_QUOTA_NOTES] =
        (struct maintenance_quota_note){.at_ns = f->now_ns, .revision = f->revision};
}

/* A member that lags notes each revision late, and so keeps more than it must. */
static void note_revision(struct maintenance_quota *q, const struct maintenance_quota_facts *f)
{
    /* The notes of a store with higher revisions say nothing about the one that replaces it. */
    if (q->note_count > 0 && f->revision < note_before(q, 0)->revision) q->note_count = 0;
    if (q->note_count > 0 && f->now_ns - note_before(q, 0)->at_ns < scaled_ns(q, NOTE_S)) return;
    add_note(q, f);
}

/* Returns the newest revision that is known to have existed at `at_ns`, or 0. */
static int64_t revision_at(const struct maintenance_quota *q, int64_t at_ns)
{
    for (size_t back = 0; back < q->note_count && back < MAINTENANCE_QUOTA_NOTES; back++) {
        if (note_before(q, back)->at_ns <= at_ns) return note_before(q, back)->revision;
    }
    return 0;
}

static bool is_recent(const struct maintenance_quota *q, const struct maintenance_quota_facts *f)
{
    return f->now_ns - q->compacted_ns < q->opts.kept_ns;
}

/* All compactions count, so that several members together keep the pause of one. */
static void note_compaction(struct maintenance_quota *q, const struct maintenance_quota_facts *f)
{
    if (f->compacted <= q->compacted) return;
    const int64_t older = revision_at(q, f->now_ns - scaled_ns(q, KEPT_S + SLACK_S));
    const int64_t old = revision_at(q, f->now_ns - q->opts.kept_ns);
    const bool own = q->compacted < q->trim_revision && q->trim_revision <= f->compacted;
    const bool trims = old > 0 && f->compacted >= (older > 0 ? older : old);
    q->trimmed = (q->trimmed && is_recent(q, f)) || own || trims;
    q->halved = q->halved || (q->exhausted && !is_recent(q, f));
    q->compacted = f->compacted;
    q->compacted_ns = f->now_ns;
}

/* --- the decision ----------------------------------------------------------------------------- */

static struct maintenance_quota_action exhaust(struct maintenance_quota *q)
{
    const bool report = !q->exhausted;
    q->exhausted = true;
    return (struct maintenance_quota_action){.report = report};
}

static struct maintenance_quota_action propose(struct maintenance_quota *q, int64_t revision)
{
    q->proposing = true;
    return (struct maintenance_quota_action){.compact_at = revision};
}

static struct maintenance_quota_action decide(struct maintenance_quota *q,
                                              const struct maintenance_quota_facts *f)
{
    const struct maintenance_quota_action nothing = {0};
    const int64_t first = f->compacted > 0 ? f->compacted : 0;
    const int64_t half = first + (f->revision - first + 1) / 2;
    const int64_t old = revision_at(q, f->now_ns - q->opts.kept_ns);
    const bool has_old = old > first && old > 1; /* revision 1 is the empty store */
    if ((q->trimmed || q->exhausted) && is_recent(q, f)) return exhaust(q);
    /* With one halving a minute, it could take many minutes to reach a deletion of keys. */
    if (has_old && q->halved) return propose(q, old);
    if (has_old && half <= old) return propose(q, half);
    if (f->now_ns < q->wait_ns) return nothing;
    if (has_old) {
        q->trim_revision = old;
        return propose(q, old);
    }
    /* Compacting the first seconds of a burst would free little, and then cost a minute's pause. */
    q->wait_ns = f->now_ns + q->opts.kept_ns;
    add_note(q, f); /* the last one may be from the burst's beginning */
    return old > 0 ? exhaust(q) : nothing;
}

struct maintenance_quota_action maintenance_quota_step(struct maintenance_quota *q,
                                                       const struct maintenance_quota_facts *f)
{
    ASSERT(f->now_ns >= 0);
    const struct maintenance_quota_action nothing = {0};
    note_revision(q, f);
    note_compaction(q, f);
    if (f->busy || f->finished != f->compacted) return nothing;
    if (f->store_in_use <= q->opts.threshold) {
        q->exhausted = q->exhausted && f->now_ns - q->above_ns < q->opts.kept_ns;
        /* A store that holds barely more than a minute would be trimmed every second. */
        q->trimmed = q->trimmed && f->now_ns - q->compacted_ns < scaled_ns(q, SLACK_S);
        q->halved = false;
        return nothing;
    }
    q->above_ns = f->now_ns;
    return f->serves && !q->proposing && f->now_ns >= q->retry_ns ? decide(q, f) : nothing;
}

void maintenance_quota_done(struct maintenance_quota *q, int error, int64_t now_ns)
{
    ASSERT(q->proposing);
    q->proposing = false;
    if (error == 0 || error == E_COMPACTED) {
        backoff_reset(&q->retries);
    } else {
        q->retry_ns = now_ns + (int64_t)backoff_next_ms(&q->retries) * NS_PER_MS;
    }
}
