/* When a member compacts because its store nears the quota: --quota-compaction
 * (doc/decisions/store.md).
 *
 * While the bytes in use exceed the threshold, the member proposes to compact the older half of the
 * revisions, but none that it has first seen within the last minute. It decides only while its own
 * store has finished every compaction that it has applied, including those that clients and other
 * members have proposed. Its size then belongs to its compacted revision, so a member never halves
 * again for bytes that another member's compaction is about to free. A proposal names a revision,
 * not an amount, and discards nothing more if it arrives late or twice.
 *
 * If the store stays above the threshold with only the last minute left, the history is exhausted,
 * and a minute passes between a compaction and the next. If the first of these does not help, the
 * later ones leave only the last minute.
 *
 * Thread: one at a time. The struct owns nothing. */
#ifndef MAINTENANCE_QUOTA_H
#define MAINTENANCE_QUOTA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/backoff.h"

#define MAINTENANCE_KEPT_NS INT64_C(60000000000) /* "the last minute" */

enum {
    MAINTENANCE_QUOTA_PERCENT_MAX = 80,
    MAINTENANCE_QUOTA_NOTES = 72 /* one a second, for a little more than the minute */
};

struct maintenance_quota_opts {
    int64_t threshold; /* maintenance_quota_threshold(); above 0 */
    int64_t kept_ns;   /* MAINTENANCE_KEPT_NS, unless time is simulated; at least 60 ms */
    uint64_t seed;
};

/* One observation. Other threads change the values, so read them in the order of the fields. */
struct maintenance_quota_facts {
    int64_t finished;     /* mvcc_compact_finished() */
    int64_t store_in_use; /* bytes */
    bool busy;            /* the store is being replaced */
    int64_t compacted;    /* mvcc_compacted() */
    int64_t revision;
    int64_t now_ns; /* monotonic, and not negative */
    bool serves;    /* the member knows a leader, and its condition allows proposals */
};

struct maintenance_quota_action {
    int64_t compact_at; /* not 0: propose it; maintenance_quota_done() must follow */
    bool report;        /* the history has become exhausted */
};

struct maintenance_quota {
    struct maintenance_quota_opts opts;
    struct maintenance_quota_note {
        int64_t at_ns, revision;
    } notes[MAINTENANCE_QUOTA_NOTES]; /* a ring */
    size_t note_count;                /* ever taken */
    int64_t compacted;                /* as last seen */
    int64_t compacted_ns;             /* when that last changed */
    int64_t trim_revision;            /* of the last proposal that was less than a half */
    bool trimmed;     /* that change left only the last minute, and has not helped so far */
    int64_t above_ns; /* when the store was last above the threshold */
    int64_t wait_ns;  /* before this time, only a whole half is compacted */
    int64_t retry_ns; /* nothing is proposed before this time */
    struct backoff retries;
    bool proposing;
    bool exhausted; /* until the store has been below the threshold for a minute */
    bool halved;    /* a compaction in that state has not helped so far */
};

/* Returns the bytes in use above which a member compacts, or 0 if it never does: `percent` is 0, or
 * `quota` is negative. `reserve` is the last part of the quota, in bytes. */
int64_t maintenance_quota_threshold(int64_t quota, int64_t reserve, uint64_t percent);

void maintenance_quota_init(struct maintenance_quota *q, const struct maintenance_quota_opts *opts);

/* Takes an observation, and returns what to do now. To be called at each tick. Borrows `f`. */
struct maintenance_quota_action maintenance_quota_step(struct maintenance_quota *q,
                                                       const struct maintenance_quota_facts *f);

/* Reports the result of a proposal. After an error other than E_COMPACTED, the pauses before the
 * next ones grow. */
void maintenance_quota_done(struct maintenance_quota *q, int error, int64_t now_ns);

#endif
