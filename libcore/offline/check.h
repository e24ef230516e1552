/* One verification of a stopped data directory as a whole, or of a store or snapshot alone.
 *
 * Store: pages; the order of revisions; each row a KeyValue whose revisions and version continue those of its key's row before;
 * leases and members in a form that a server reads, the leases of keys there; marks of compactions. Log: the chain of
 * crcs, the sequence of segments and entries, terms, metadata. Snapshots: each .snap file readable, and named by a record.
 * Together: the server starts on the directory (dir/dir.h), and can apply the committed entries.
 * What a power loss can leave, and the start repairs, is only a warning. */
#ifndef OFFLINE_CHECK_H
#define OFFLINE_CHECK_H

#include "offline/db_file.h"

/* In rising order. `check` and `verify` report the last two as faults. */
enum offline_finding {
    OFFLINE_SOUND,
    OFFLINE_WARNING,
    OFFLINE_FLAW, /* rows of a store contradict each other, but a server starts on it */
    OFFLINE_FAULT /* in a store: it is damaged, or a start refuses it (storage/trial.h) */
};

/* Something that was found: a fault, or a part that is sound and what it holds. `text` is valid for the call. */
typedef void (*offline_finding_fn)(void *arg, enum offline_finding kind, const char *part,
                                   const char *text);

struct offline_check {
    const struct offline_opts *opts;
    const char *path;    /* a data directory, a file, or backups, of which the newest counts */
    const char *wal_dir; /* NULL or "": member/wal of the directory */
    offline_finding_fn finding;
    void *arg;
};

/* `*faults` counts faults and flaws.
 * Errors: what kept it from looking at all: E_NOENT, E_LOCKED, E_NOMEM, E_IO, ... */
int offline_check(const struct offline_check *given, unsigned *faults, struct errmsg *em);

enum offline_use {
    OFFLINE_TO_START,
    OFFLINE_TO_KEEP /* a backup may be of a later etcd, on whose data our server does not start */
};

/* Checks a store's pages and rows, and its SHA-256 if it has one, for a backup, a restore or an
 * installation. Flaws are only summed up for the `warn` of the options.
 * Errors: E_CORRUPT, with the first fault; as above. */
int offline_check_usable_file(const struct offline_opts *o, const char *path, enum offline_use use,
                              struct errmsg *em);

/* The same for an open store that is to start, without the SHA-256, and in steps: a caller that
 * scans it anyway saves a second scan. Borrows `db`. Free `*out` in any case; NULL is allowed. */
struct offline_usable;
int offline_usable_new(struct offline_db *db, struct offline_usable **out, struct errmsg *em);
void offline_usable_free(struct offline_usable *u);

/* Borrows a row of the caller's scan, which must give all rows or none. Errors: the sort's. */
int offline_usable_row(void *usable, enum table t, struct bytes key, struct bytes value);

/* Scans the store if no row was given, and returns the verdict. Call it at most once. */
int offline_usable_end(struct offline_usable *u, struct errmsg *em);

#endif
