/* What the checks share. A check adds one finding for each problem or, if there is no problem, one
 * line that states what was checked. */
#ifndef DIAGNOSIS_DIAGNOSIS_INT_H
#define DIAGNOSIS_DIAGNOSIS_INT_H

#include "base/prom_read.h"
#include "diagnosis/diagnosis.h"

enum diagnosis__outcome {
    NO_HASH,
    HASHED,
    LACKS_REVISION,  /* even after a linearizable read */
    LACKS_COMPACTION /* likewise; it has a hash */
};

struct diagnosis__hashed {
    enum diagnosis__outcome outcome;
    int rc;
    int64_t revision, compacted;
    uint32_t hash;
};

/* The arrays are indexed as the cluster's members. */
struct diagnosis__state {
    bool sampled;
    uint64_t committed;                      /* the highest commit index at the beginning */
    uint64_t applied[DIAGNOSIS_MEMBERS_MAX]; /* read after that, so that new writes are not lag */
    size_t check;                            /* the place of the running check in the table */
    size_t round;                            /* the number of queries that it has made */
    size_t first_finding;                    /* the offset of its findings */
    size_t login_at;                         /* the member that was asked for a login */
    struct diagnosis__hashes {
        size_t serving;
        int64_t compacted; /* the highest revision compacted before this round, or -1 */
        struct diagnosis__hashed of[DIAGNOSIS_MEMBERS_MAX];
    } hashes;
    struct diagnosis__revisions {
        uint64_t committed;               /* a member counts only once it has applied this index */
        double highest;                   /* of the first reading */
        double of[DIAGNOSIS_MEMBERS_MAX]; /* negative: not known */
    } auth;
    struct diagnosis__lists {
        bool steady[DIAGNOSIS_MEMBERS_MAX];
        uint64_t committed[DIAGNOSIS_MEMBERS_MAX], applied[DIAGNOSIS_MEMBERS_MAX];
    } lists;
};

/* Adds a finding of the running check. Borrows `p` and `next_step` for the life of the report. */
__attribute__((format(printf, 5, 6))) void
diagnosis__find(struct diagnosis *d, enum diagnosis_severity severity,
                const struct diagnosis_member *p, const char *next_step, const char *format, ...);
/* Lists the running check as skipped, without a finding. */
void diagnosis__skip(struct diagnosis *d);
bool diagnosis__found_nothing(const struct diagnosis *d);
/* Returns whether an endpoint other than a proxy has given a status. */
bool diagnosis__reaches_a_member(const struct diagnosis *d);
/* Adds the line that states what was checked, unless the running check has a finding. */
#define PASS(d, ...)                                                                               \
    (diagnosis__found_nothing(d) ? diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, __VA_ARGS__)       \
                                 : (void)0)
/* Ends a check in which `known` members have given the same `what`, a plural. */
void diagnosis__report_agreement(struct diagnosis *d, size_t known, const char *what);
/* Returns the next member from `*i` on that has a status, or NULL. */
const struct diagnosis_member *diagnosis__next_up(const struct diagnosis *d, size_t *i);
/* Returns the name of the member `id`, or a placeholder if no member has that ID. */
const char *diagnosis__name_of(const struct diagnosis *d, uint64_t id);
/* Returns the highest commit index of the members that are not closed. */
uint64_t diagnosis__committed(const struct diagnosis *d);

/* The checks that need only the first sample. */
void diagnosis__reachability(struct diagnosis *d);
void diagnosis__leader(struct diagnosis *d);
void diagnosis__versions(struct diagnosis *d);
void diagnosis__lag(struct diagnosis *d);
void diagnosis__lineage(struct diagnosis *d);
void diagnosis__alarms(struct diagnosis *d);
void diagnosis__condition(struct diagnosis *d);
void diagnosis__quota(struct diagnosis *d);
void diagnosis__memory(struct diagnosis *d);
void diagnosis__reclaimable(struct diagnosis *d);
void diagnosis__sync_latency(struct diagnosis *d);
void diagnosis__peer_latency(struct diagnosis *d);

/* The checks that are called again after each query that they return. The query goes to all members
 * with a status, unless the check takes some out of `asked`. */
enum diagnosis_query diagnosis__hashes(struct diagnosis *d);
enum diagnosis_query diagnosis__auth_revisions(struct diagnosis *d);
enum diagnosis_query diagnosis__root_password(struct diagnosis *d);
enum diagnosis_query diagnosis__peer_urls(struct diagnosis *d);
enum diagnosis_query diagnosis__certificates(struct diagnosis *d);
enum diagnosis_query diagnosis__member_lists(struct diagnosis *d);

#endif
