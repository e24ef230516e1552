/* The changes that a store still has, with the authors of those that a replay has made.
 * Thread: one at a time. */
#ifndef OFFLINE_REPLAY_CHANGES_H
#define OFFLINE_REPLAY_CHANGES_H

#include "offline/db_keys.h"
#include "offline/db_sort.h"

/* What has deleted a key. */
enum offline_cause {
    OFFLINE_CAUSE_UNKNOWN,
    OFFLINE_CAUSE_KEY,
    OFFLINE_CAUSE_RANGE,
    OFFLINE_CAUSE_LEASE
};

struct offline_event_id {
    int64_t revision; /* 0: there is no such change */
    uint64_t sub;     /* orders the changes of one revision */
};

struct offline_event {
    struct offline_event_id id;
    struct bytes key;
    struct bytes user; /* empty: unknown */
    uint64_t value_bytes;
    int64_t lease, version;
    bool deleted;
    enum offline_cause cause;
};

/* Borrows the change for the call. Any result but 0 ends the scan. */
typedef int (*offline_event_fn)(void *arg, const struct offline_event *c);

/* The caller zeroes it, and sets `db`. */
struct offline_changes {
    struct offline_db *db;
    int64_t compacted; /* 0: never */
    /* private */
    struct offline_sort *authors; /* NULL: there was no replay */
};

/* Takes `c->db`, and sets `compacted`. Unless `wal_dir` is NULL, replaces `db` by a temporary copy
 * with the entries of that WAL or archive, up to any gap, which is reported as a warning. The copy
 * keeps the changes that those entries compact.
 *
 * Owner:  call offline_changes_close() in any case, which also closes `db`.
 * Errors: E_INVAL the WAL does not continue the store; E_CORRUPT; E_NOMEM; those of the disk. */
int offline_changes_open(struct offline_changes *c, const char *wal_dir, struct errmsg *em);
void offline_changes_close(struct offline_changes *c);

/* Passes the changes of the keys of `range` to `each`, oldest first. Call it once.
 * Errors: those of offline_db_scan() and offline_sort_next(); what `each` returned. */
int offline_changes_scan(struct offline_changes *c, const struct offline_keys_opts *range,
                         offline_event_fn each, void *arg, struct errmsg *em);

/* Appends the value of the put `id` to `out`. Errors: E_CORRUPT; those of the store or `out`. */
int offline_changes_value(const struct offline_changes *c, struct offline_event_id id,
                          struct buf *out, struct errmsg *em);

#endif
