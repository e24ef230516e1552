/* Inside of check: what its parts share. */
#ifndef OFFLINE_CHECK_INT_H
#define OFFLINE_CHECK_INT_H

#include "offline/check.h"

struct offline__check {
    const struct offline_check *c;
    unsigned faults;
    /* What the parts found, for the questions between them. */
    bool has_index, has_log;
    uint64_t consistent_index, consistent_term;
    uint64_t log_last, log_snapshot; /* last index, newest usable snapshot */
};

void offline__check_say(struct offline__check *c, enum offline_finding kind, const char *part,
                        const char *format, ...) __attribute__((format(printf, 4, 5)));

/* The store (check_db.c). Errors: those that are no fault of the file. */
int offline__check_db(struct offline__check *c, const char *path, struct errmsg *em);
/* Log and .snap files (check_log.c). */
int offline__check_log(struct offline__check *c, const char *wal_dir, const char *snap_dir,
                       struct errmsg *em);

/* Reports every damaged row and page of a store in format 2 as a fault. Returns false if the file
 * is of another kind, or none was found. */
bool offline__check_list_damage(struct offline__check *c, const char *path);

#endif
