/* What a pod of a StatefulSet does before its member starts, and when that member must stop
 * (doc/decisions/restore.md). The driver gathers the facts in rounds, and takes one step in each.
 *
 * Each volume records the number of the restore from which its data descends. A restore is a commit
 * in two phases, which the first pod leads:
 *
 *   1. The first pod stops its member, and announces an attempt with a random ID.
 *   2. Each other pod stops its member, syncs a promise not to serve, and repeats the ID.
 *   3. Once all repeat the ID, the first pod restores into a new directory, and commits the number.
 *   4. Each other pod sees that number, sets its data aside, and joins.
 *
 * A promise ends only on the committed number, or on the first pod's own report of no attempt. So
 * the old cluster acknowledges nothing after the commit. A pod that was outside the StatefulSet has
 * promised nothing, so every start also needs a witness that no restore has passed it by.
 *
 * Any thread. Nothing here allocates or fails. */
#ifndef HEALTH_POD_H
#define HEALTH_POD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { HEALTH_PODS_MAX = 16 };

/* What a pod says about itself. All zeros: it is silent. */
struct health_pod_report {
    bool answered;
    bool has_data;
    bool has_auth;   /* authentication was enabled in that data */
    bool runs;       /* its member was allowed to start */
    uint64_t number; /* of the restore from which the data descends; 0: none */
    /* The first pod's attempt at the restore `attempt_number`, or another pod's promise. */
    uint64_t attempt_id, attempt_number;
};

/* The mark lies outside the volumes. It may have `current` before it exists. */
struct health_pod_mark {
    bool exists;      /* the cluster has served */
    uint64_t number;  /* without data, no lower restore runs, and only a higher consent */
    uint64_t current; /* the first so many pods have missed no restore, and the next needs them */
};

struct health_pod_facts {
    struct health_pod_report reports[HEALTH_PODS_MAX]; /* in the order of --initial-cluster */
    size_t count, own;
    /* Numbers of restores, or 0. A consent is a restore of nothing, which replaces no data. */
    uint64_t wanted, consent, promised;
    bool source_is_ready;  /* it offers the backup for `wanted` */
    bool list_is_outdated; /* the StatefulSet is to have another number of pods than `count` */
    struct health_pod_mark mark;
};

enum health_pod_action {
    HEALTH_POD_WAIT,
    HEALTH_POD_START,
    HEALTH_POD_RESET,   /* set any data aside, drop any promise, and record `number` */
    HEALTH_POD_ATTEMPT, /* announce a new attempt at `wanted` */
    HEALTH_POD_PROMISE, /* sync a promise for `wanted`, and repeat the first pod's attempt */
    HEALTH_POD_RESTORE,
    HEALTH_POD_RELEASE /* drop the attempt or the promise */
};

enum health_pod_cause {
    HEALTH_POD_NO_CAUSE,
    HEALTH_POD_NO_SOURCE,
    HEALTH_POD_RESIZING,
    HEALTH_POD_UNMARKED,
    HEALTH_POD_UNPROMISED,
    HEALTH_POD_PROMISED,
    HEALTH_POD_NO_WITNESS,
    HEALTH_POD_OUTDATED,
    HEALTH_POD_INCOMPLETE,
    HEALTH_POD_ALL_LOST,
    HEALTH_POD_CAUSES
};

struct health_pod_step {
    enum health_pod_action action;
    enum health_pod_cause cause; /* of WAIT; with START, what delays a wanted restore */
    uint64_t number;             /* of RESET; with ALL_LOST, the highest that has been used */
    bool has_auth;               /* of START: the cluster is known to require a login */
};

/* Returns the next step. Borrows `f`. */
struct health_pod_step health_pod_decide(const struct health_pod_facts *f);

/* Returns true if the step depends on `source_is_ready`, so that the source must be asked. */
bool health_pod_needs_source(const struct health_pod_facts *f);

/* Returns false if the member that runs in this pod continues, whatever the others report. */
bool health_pod_may_stop(const struct health_pod_facts *f);

/* Returns true if a running member must stop for the step. */
bool health_pod_stops(struct health_pod_step step);

/* What the setup job knows. The numbers of restores are as in the facts. */
struct health_pod_release {
    uint64_t wanted, consent;
    uint64_t members;     /* the number of pods that there are to be; 0: it never changes */
    uint64_t pods, ready; /* how many there are */
};

/* Brings `mark` up to date as far as is safe. Returns false if the rest needs more ready pods. */
bool health_pod_update_mark(struct health_pod_mark *mark, const struct health_pod_release *r);

/* Returns a static text for the log. */
const char *health_pod_cause_text(enum health_pod_cause cause);

#endif
