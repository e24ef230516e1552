/* When history is compacted without being asked: --auto-compaction-mode and --auto-compaction-retention.
 *
 * Periodic: the revision is noted ten times a period (of an hour at most). Once history is as long as the period, the
 * oldest revision noted is compacted at, and then again each period or hour; what failed is tried again a tenth later. By revision: every
 * five minutes all but the newest N revisions go. Times as upstream's, whose clients count on what they can still read.
 *
 * Pure but for its memory: time and revisions are inputs. */
#ifndef SERVER_AUTO_COMPACT_H
#define SERVER_AUTO_COMPACT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "config/compaction.h"

struct auto_compact {
    enum auto_compact_mode mode;
    int64_t retention;   /* ns, or revisions; 0: off */
    int64_t interval_ns; /* between two looks */
    int64_t wait_ns;     /* from one compaction to the next */
    int64_t last_ns;     /* of the last one, or the start */
    int64_t last_rev;
    struct buf revs; /* int64_t each: noted ones, `first` is the oldest that counts */
    size_t first, keep;
};

/* Begins at `now_ns`; `retention` is not 0. */
void auto_compact_init(struct auto_compact *a, const struct alloc *alloc,
                       enum auto_compact_mode mode, int64_t retention, int64_t now_ns);
void auto_compact_deinit(struct auto_compact *a);

/* Notes the present revision: at the start, and after each look. Errors: E_NOMEM, it is not noted. */
int auto_compact_note(struct auto_compact *a, int64_t rev);
/* To be called each interval, on the leader only: the revision to compact at now, or 0. */
int64_t auto_compact_look(struct auto_compact *a, int64_t rev, int64_t now_ns);
/* Compacting at `rev` succeeded, or it was compacted before. */
void auto_compact_done(struct auto_compact *a, int64_t rev, int64_t now_ns);

#endif
