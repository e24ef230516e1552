/* Shared by the parts of the check. */
#ifndef OFFLINE_WAL_CHECK_INT_H
#define OFFLINE_WAL_CHECK_INT_H

#include "base/arena.h"
#include "offline/wal_check.h"
#include "wal/wal_log.h"

/* The state of the rules (wal_rules.c). */
struct offline__rules {
    struct offline_wal_report *report;
    struct arena arena; /* of one record */
    struct wal_log log;
    bool has_state;
    uint64_t start_needed; /* a snapshot at or above this index must be there; 0: none */
    uint64_t start_found;  /* the highest index of a snapshot record */
    bool any_snapshot;
};

/* Looks at one good record. E_NOMEM; E_CORRUPT: a fault, which stands in the report but for its place. */
int offline__rules_record(struct offline__rules *r, const struct wal_view *v);

/* What can be said only at a clean end. As offline__rules_record(). */
int offline__rules_end(struct offline__rules *r);

/* Notes a fault and its words. Returns E_CORRUPT. */
int offline__fault(struct offline_wal_report *out, enum offline_wal_fault f, const char *format,
                   ...) __attribute__((format(printf, 3, 4)));

typedef void (*offline__record_fn)(void *arg, int64_t type, struct bytes data);

/* Hands out every record that parses in a segment from `from` on, whether or not its crc fits.
 * Errors: of the disk; E_NOMEM. */
int offline__behind_each(const struct wal_opts *o, const char *dir, const char *name, uint64_t from,
                         offline__record_fn each, void *arg, struct errmsg *em);

/* Looks behind the good part of a file for records that can still be read, and for what they show to be committed (wal_behind.c).
 * Fills behind_* and raises committed_index. Errors: of the disk; E_NOMEM. */
int offline__behind(const struct wal_opts *o, const char *dir, const char *name, uint64_t from,
                    struct offline_wal_report *out, struct errmsg *em);

#endif
