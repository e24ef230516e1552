/* The file of watch --resume-file: one decimal revision, the last one that was handled. Scripts may
 * replace it. Its cluster, lineage and range are in FILE.identity. One thread at a time. */
#ifndef ETCD_CTL_RESUME_H
#define ETCD_CTL_RESUME_H

#include "follower.h"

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

struct resume {
    const char *path; /* NULL: there is none */
    struct cli_out *warnings;
    int64_t revision;    /* in the file; 0: none yet */
    uint64_t cluster_id; /* of the revision that was loaded; 0: unknown */
    uint64_t lineage;    /* likewise */
    bool is_awaited;     /* that cluster had not reached the revision that was loaded */
    /* private */
    uint64_t identity[RESUME_FIELDS];
    bool is_saved; /* this run has written the identity */
};

/* Reads the file, if it exists, and has `w` begin after its revision. Returns an exit code. */
int resume_load(struct resume *r, struct client_watcher *w, struct errmsg *em);

/* Durably records `revision` of that cluster, if there is a file. Returns an exit code. */
int resume_save(struct resume *r, struct resume_cluster cluster, int64_t revision,
                struct errmsg *em);

/* Describes the follower's gap, whose error is in `em`, and returns CLI_BAD_REVISION. */
int resume_refuse(struct resume *r, const struct follower *f, struct errmsg *em);

#endif
