/* The file of watch --resume-file: one decimal revision, the last one that was handled. Scripts may
 * replace it. Its cluster, lineage, range and last event are in FILE.identity. One thread at a
 * time. */
#ifndef FOLLOW_RESUME_H
#define FOLLOW_RESUME_H

#include "follow/follower.h"

/* The fields of FILE.identity; see resume.c. */
enum {
    RESUME_CLUSTER,
    RESUME_RANGE,
    RESUME_OLD,
    RESUME_NEW,
    RESUME_REFUSED,
    RESUME_AWAITED,
    RESUME_LINEAGE,
    RESUME_FIELDS
};

/* The cluster from which a revision comes. */
struct resume_cluster {
    uint64_t id, lineage;
    int64_t reached; /* the highest revision that it is known to have had */
};

/* The caller sets the fields up to `warn_arg`, and zeroes the rest. */
struct resume {
    const char *path; /* NULL: there is none */
    /* Gets a warning that the file is used for other keys or another cluster than before. */
    void (*warn)(void *arg, const char *text);
    void *warn_arg;
    int64_t revision;        /* in the file; 0: none yet */
    uint64_t cluster_id;     /* of the revision that was loaded; 0: unknown */
    uint64_t lineage;        /* likewise */
    bool is_awaited;         /* that cluster had not reached the revision that was loaded */
    struct follow_mark mark; /* the caller sets it to each event that it has handled */
    /* private */
    uint64_t identity[RESUME_FIELDS];
    bool is_saved; /* this run has written the identity */
};

/* Reads the file, if it exists, and has `w` begin after its revision.
 * Errors, with `em`: E_INVAL it does not hold a revision; those of reading it, and of
 * small_file_check() for its identity. */
int resume_load(struct resume *r, struct client_watcher *w, struct errmsg *em);

/* Durably records `revision` of that cluster, and `mark`, if there is a file.
 * Errors, with `em`: those of writing. */
int resume_save(struct resume *r, struct resume_cluster cluster, int64_t revision,
                struct errmsg *em);

/* Records that the file was refused for the follower's gap, whose description is in `em`, and adds
 * the way on to that. */
void resume_refuse(struct resume *r, const struct follower *f, struct errmsg *em);

#endif
