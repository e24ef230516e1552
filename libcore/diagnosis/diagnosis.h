/* The checks of `etcd-ctl doctor`: facts about the members in, findings out.
 *
 * Some verdicts hold under load only if facts are read in a certain order, and some facts are
 * needed only after a suspicion. So diagnosis_next() returns queries until it is done. The caller
 * makes each query at all members at once, updates their facts, and calls it again.
 * One thread at a time uses a `struct diagnosis`. */
#ifndef DIAGNOSIS_DIAGNOSIS_H
#define DIAGNOSIS_DIAGNOSIS_H

#include "base/buf.h"
#include "diagnosis/facts.h"

/* In rising order. */
enum diagnosis_severity { DIAGNOSIS_OK, DIAGNOSIS_SKIPPED, DIAGNOSIS_WARNING, DIAGNOSIS_BROKEN };

enum { DIAGNOSIS_CHECKS_MAX = 18, DIAGNOSIS_URLS_MAX = 8 /* of one member that are tried */ };

/* The limits beyond which a check warns. */
struct diagnosis_limits {
    int64_t lag_entries, reclaimable_bytes, sync_ns, peer_ns, certificate_ns;
    bool strict; /* a finding of a skipped check is a warning */
};

struct diagnosis_finding {
    const char *check;
    const char *entry; /* of doc/troubleshooting.md, for the problems that the check finds */
    enum diagnosis_severity severity;
    const struct diagnosis_member *member; /* NULL: the whole cluster */
    const char *next_step;                 /* NULL only if all is well */
    struct errmsg message;
};

/* The certificate of a set that expires first. */
struct diagnosis_expiry {
    bool found;
    int64_t at_s;
    struct errmsg which;
};

/* Adds a certificate to the set. Copies `which`, its description. */
void diagnosis_note_expiry(struct diagnosis_expiry *e, int64_t at_s, struct bytes which);

/* The steps of each query, in their order. "Status", "read" and "metrics" update the member's
 * facts, where a failed status leaves the old one. The other results go to its answer. */
enum diagnosis_query {
    DIAGNOSIS_DONE,
    DIAGNOSIS_SAMPLE,       /* status, which is `earlier`; read; status if it serves; metrics */
    DIAGNOSIS_STATUS,       /* status */
    DIAGNOSIS_STATUS_TWICE, /* status, which is `earlier`; status */
    /* Read; status if it serves, which it then counts as doing; `hash` at `hash_revision`, unless
     * diagnosis_lacks_revision(). */
    DIAGNOSIS_HASH,
    DIAGNOSIS_METRICS, /* read if it serves; status; metrics */
    /* Read if it serves; status, which is `earlier`; `members` if it has given a list before, and
     * otherwise status. */
    DIAGNOSIS_MEMBERS,
    DIAGNOSIS_EMPTY_LOGIN, /* `login_rc`, of one try as root with an empty password */
    DIAGNOSIS_PEER_URLS, /* `dials`; then metrics for a while, as long as diagnosis_links_down() */
    DIAGNOSIS_CERTIFICATES /* `certificate`; also `own_certificate` and `now_s` of the diagnosis */
};

struct diagnosis_answer {
    const Etcdserverpb__StatusResponse *earlier;
    const Etcdserverpb__HashKVResponse *hash; /* NULL: `hash_rc` and the member's `why` explain */
    int hash_rc, login_rc;
    const Etcdserverpb__MemberListResponse *members; /* or NULL */
    /* For each peer URL in diagnosis_member_list(): 0 if it accepts a connection, E_CONNREFUSED,
     * or an error that says nothing about the member. */
    int dials[DIAGNOSIS_URLS_MAX];
    struct diagnosis_expiry certificate; /* that the member has sent */
};

struct diagnosis__state;

/* The arrays are indexed as the cluster's members. */
struct diagnosis {
    const struct diagnosis_cluster *cluster;
    const struct diagnosis_limits *limits;
    /* Of the last query: */
    bool asked
        [DIAGNOSIS_MEMBERS_MAX]; /* the members that get it; they have a status, but for a login */
    int64_t hash_revision;
    /* Set by the caller, as the query says: */
    struct diagnosis_answer answers[DIAGNOSIS_MEMBERS_MAX];
    struct diagnosis_expiry own_certificate; /* of the client's files */
    int64_t now_s;
    /* The report, which is complete after DIAGNOSIS_DONE: */
    struct buf findings;                       /* struct diagnosis_finding, by check */
    int rc;                                    /* E_NOMEM or E_TOOBIG if findings are missing */
    const char *skipped[DIAGNOSIS_CHECKS_MAX]; /* the checks that were not made, or only in part */
    size_t skipped_count;
    const struct alloc *alloc;
    struct diagnosis__state *state;
};

/* Gives a diagnosis for diagnosis_free(), or NULL without memory. Borrows all arguments until then.
 * The members have been asked for their status and their list, and keep their places. */
struct diagnosis *diagnosis_new(const struct alloc *alloc, const struct diagnosis_cluster *cluster,
                                const struct diagnosis_limits *limits);
void diagnosis_free(struct diagnosis *d); /* `d` may be NULL */

/* Runs checks until one needs a query, and returns that query, or DIAGNOSIS_DONE. */
enum diagnosis_query diagnosis_next(struct diagnosis *d);

/* Returns whether the last read of `m` has shown that it is current, but below `hash_revision`.
 * Any thread, during DIAGNOSIS_HASH. */
bool diagnosis_lacks_revision(const struct diagnosis *d, const struct diagnosis_member *m);

#endif
