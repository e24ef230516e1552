/* What the server counts for /metrics beside what others count. Any thread adds, unless a field names its one. */
#ifndef SERVER_COUNT_H
#define SERVER_COUNT_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/histogram.h"
#include "base/recent.h"

enum { COUNT_KINDS_MAX = 40 }; /* apply_kind_count() */
enum { COUNT_PROMOTION_REASONS = 4 };

/* The calls of one thread to its disk, for the member's condition. Only that thread writes. */
struct disk_calls {
    _Atomic int64_t began_ns;         /* 0: none is running */
    _Atomic uint64_t count, total_ns; /* of those that have ended with a sync */
};

struct server_counts {
    /* WAL thread; HISTOGRAM_1MS_14 */
    struct histogram wal_fsync, wal_write;
    struct recent recent_wal_fsyncs;
    counter wal_bytes;

    /* store thread; a commit, and its parts: deleting, putting, writing */
    struct histogram commit, commit_rebalance, commit_spill, commit_write; /* HISTOGRAM_1MS_14 */
    struct histogram defrag;                                               /* HISTOGRAM_100MS_13 */
    struct histogram compact_pause; /* HISTOGRAM_IN_MS_1_13 */
    struct histogram compact_total; /* HISTOGRAM_IN_MS_100_14 */
    counter compact_keys;           /* rows removed */
    counter compact_last_s;         /* unix time; 0: not since the start */
    atomic_bool defragmenting;

    /* control loop */
    counter auto_defrags, auto_defrags_failed, auto_disarms;
    atomic_bool auto_defrag_blocked;
    counter quota_compactions;
    atomic_bool history_exhausted; /* and the store is above the threshold of --quota-compaction */

    /* workers */
    struct histogram snap_save, snap_encode, snap_fsync; /* HISTOGRAM_1MS_14 */

    /* job threads */
    struct histogram snap_db_fsync; /* HISTOGRAM_1MS_14 */
    struct histogram snap_db_save;  /* HISTOGRAM_100MS_10 */

    /* apply actor; kinds as apply_kind_name(), index 1 is success; HISTOGRAM_100US_20 */
    struct histogram apply[COUNT_KINDS_MAX][2];
    struct histogram prune; /* HISTOGRAM_IN_MS_HALF_14 */
    counter slow_applies;

    counter proposals_pending, proposals_failed, leader_changes;
    counter resets_slowed;
    counter yielded_ns; /* of all jobs; see server/upkeep/pace.h */
    counter heartbeats_late, promotions;
    counter promotions_failed[COUNT_PROMOTION_REASONS]; /* by server__promotion_reason() */
    counter reads_failed, reads_late;                   /* rounds: broken off; timed out */
    counter lease_granted, lease_renewed, lease_revoked, lease_expired;
    counter scrapes[2], scraping; /* /metrics: index 1 is success; now */
    uint64_t leader;              /* of the raft actor: the last one seen */
    struct histogram tick_late;   /* raft actor; HISTOGRAM_TICKS */
    int64_t ticked_ns;            /* of the raft actor: the last tick; 0 before the first */
};

#endif
