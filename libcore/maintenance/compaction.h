/* The schedule of automatic compaction: --auto-compaction-mode and --auto-compaction-retention.
 *
 * Periodic: the revision is noted ten times per period, or per hour if that is shorter. Once the
 * history is as long as the period, the oldest noted revision is compacted, and then again each
 * period or hour. A failed compaction is repeated at the next check. By revision: every five
 * minutes, all but the newest N revisions are compacted. The times are upstream's, because clients
 * rely on what they can still read.
 *
 * The schedule is saved, and continues after a restart. Only the time in which the member has run
 * counts, so no change of the wall clock can shorten the history. A crash loses a small part of
 * that time, and the time since the last write, in which the member has left its disk alone.
 *
 * Thread: one at a time. */
#ifndef MAINTENANCE_COMPACTION_H
#define MAINTENANCE_COMPACTION_H

#include <stdint.h>

#include "base/alloc.h"
#include "base/buf.h"

#define HOUR_NS INT64_C(3600000000000)

enum maintenance_compaction_mode { MAINTENANCE_PERIODIC, MAINTENANCE_REVISION };

struct maintenance_compaction {
    enum maintenance_compaction_mode mode;
    int64_t retention;   /* ns, or revisions; 0: off */
    int64_t interval_ns; /* between two checks */
    int64_t wait_ns;     /* from one compaction to the next */
    int64_t last_ns;     /* of the last compaction, or the start */
    int64_t last_rev;
    int64_t noted_ns; /* of the last check, or the start */
    int64_t started_ns, saved_ns;
    int64_t saved_rev;
    struct buf revs; /* the noted revisions, an int64_t each; `first` is the oldest that counts */
    size_t first, keep;
    struct buf saved; /* the result of maintenance_compaction_save() */
};

/* Begins at `now_ns`; `retention` is not 0. Borrows `alloc` until deinit. */
void maintenance_compaction_init(struct maintenance_compaction *a, const struct alloc *alloc,
                                 enum maintenance_compaction_mode mode, int64_t retention,
                                 int64_t now_ns);
void maintenance_compaction_deinit(struct maintenance_compaction *a);

/* Notes the current revision: at a start without a saved schedule, and after each check.
 * Errors: E_NOMEM. */
int maintenance_compaction_note(struct maintenance_compaction *a, int64_t rev, int64_t now_ns);
/* Returns the revision to compact at now, or 0. The leader calls it once per interval. */
int64_t maintenance_compaction_check(struct maintenance_compaction *a, int64_t rev, int64_t now_ns);
/* Reports that compacting at `rev` has succeeded, or that it was compacted before. */
void maintenance_compaction_done(struct maintenance_compaction *a, int64_t rev, int64_t now_ns);

/* --- restarts --- */

/* Returns the size of the longest schedule that `a` can save or resume. */
size_t maintenance_compaction_saved_bytes_max(const struct maintenance_compaction *a);

/* Returns true if it is time to save the schedule of a store at revision `rev`. */
bool maintenance_compaction_save_due(const struct maintenance_compaction *a, int64_t rev,
                                     int64_t now_ns);
/* Encodes the schedule into `a->saved`, and returns false without memory. No other function touches
 * that buffer, so another thread may read it until the next call. */
bool maintenance_compaction_save(struct maintenance_compaction *a, int64_t rev, int64_t now_ns);

/* Continues a saved schedule (borrowed), right after init, for a store at revision `rev`.
 * Errors: E_INVAL it is torn, or belongs to other settings; E_NOMEM. */
int maintenance_compaction_resume(struct maintenance_compaction *a, struct bytes saved, int64_t rev,
                                  int64_t now_ns);

#endif
