/* The raft index that a time stands for in an archive, and how sure that is.
 * Thread: one at a time. */
#ifndef BACKUP_CUT_H
#define BACKUP_CUT_H

#include "backup/catalog.h"

enum backup_verdict {
    BACKUP_CUT_CURRENT, /* the member was current, so `complete_ms` holds for the cluster */
    /* With these three, it holds only for the member's WAL. */
    BACKUP_CUT_SILENT,     /* the member does not report whether it is current */
    BACKUP_CUT_UNFOLLOWED, /* the archiver ran without --follow */
    BACKUP_CUT_UNRECORDED, /* the archiver was of an earlier release */
    /* With these two, the time lies anywhere between `index` and `upper_index`. */
    BACKUP_CUT_GAP,  /* the member was not current, or the archiver did not run */
    BACKUP_CUT_CLOCK /* the clock showed the time more than once */
};

struct backup_cut {
    enum backup_verdict verdict;
    uint64_t index;       /* has no write from after the time; 0 only with BACKUP_CUT_CLOCK */
    int64_t complete_ms;  /* it has every write before this time; 0: unknown */
    bool at_end;          /* the archive has no later entry */
    uint64_t upper_index; /* has every write from before the time; 0: none is known to */
    int64_t upper_ms;     /* when the member was current at that index */
};

static inline bool backup_cut_is_open(const struct backup_cut *cut)
{
    return cut->verdict == BACKUP_CUT_GAP || cut->verdict == BACKUP_CUT_CLOCK;
}

/* Errors: E_NOTFOUND the archive has no time that early; E_NOMEM; those of the disk. */
int backup_cut_find(const struct backup_dir *archive, int64_t time_ms, struct backup_cut *out,
                    struct errmsg *em);

#endif
