/* Inside of check: what its parts share. */
#ifndef OFFLINE_CHECK_INT_H
#define OFFLINE_CHECK_INT_H

#include "base/err.h"
#include "offline/check.h"
#include "offline/dir/dir.h"

struct offline__check {
    const struct offline_check *c;
    unsigned faults, flaws;
    struct offline_db *watched; /* findings are dropped once a server has opened it; may be NULL */
    bool for_start;             /* the store is that of a data directory */
    bool checks_version;        /* of a file; a directory's is checked together with its WAL */
    bool has_log;               /* the WAL can be read to its end */
};

/* Returns true for the errors of offline_db_open() that are faults of the file. */
static inline bool offline__check_is_damage(int rc)
{
    return rc == E_CORRUPT || rc == E_FILE_TYPE || rc == E_UNSUPPORTED || rc == E_EOF;
}

void offline__check_say(struct offline__check *c, enum offline_finding kind, const char *part,
                        const char *format, ...) __attribute__((format(printf, 4, 5)));

/* The store (check_db.c). Errors: those that are no fault of the file. */
int offline__check_db(struct offline__check *c, const char *path, struct errmsg *em);
/* The same for an open store, in the steps of offline_usable_new(). It keeps `em`. */
struct db_check;
int offline__check_rows_new(struct offline__check *c, struct offline_db *db, struct db_check **out,
                            struct errmsg *em);
int offline__check_rows_put(struct db_check *d, enum table t, struct bytes key, struct bytes value);
int offline__check_rows_end(struct db_check *d);
void offline__check_rows_free(struct db_check *d);
/* Log and .snap files (check_log.c). */
int offline__check_log(struct offline__check *c, const struct offline_dir *d, struct errmsg *em);

/* Reports every damaged row and page of a store in format 2 as a fault. Returns false if the file
 * is of another kind, or none was found. */
bool offline__check_list_damage(struct offline__check *c, const char *path);

#endif
