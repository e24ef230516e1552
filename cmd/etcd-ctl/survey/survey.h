/* The members of a cluster and their state, for doctor and top.
 *
 * A member is reached through the endpoint that the user gave for it, or else through its first
 * advertised client URL. All members are queried at once, each on a thread and a client of its own.
 * Only upstream's API is used. One thread at a time calls these functions. */
#ifndef ETCD_CTL_SURVEY_H
#define ETCD_CTL_SURVEY_H

#include "../ctl.h"
#include "health/condition.h"
#include "metrics.h"

enum { SURVEY_PROBES_MAX = 64, SURVEY_ENDPOINT_BYTES = 320, SURVEY_NAME_BYTES = 64 };

/* A member, or a given endpoint that has not turned out to be one. */
struct probe {
    struct ctl *ctl;
    const struct survey *survey;
    uint64_t id;                          /* 0: not known to be a member */
    char name[SURVEY_NAME_BYTES];         /* or the ID in hexadecimal; "" if `id` is 0 */
    char endpoint[SURVEY_ENDPOINT_BYTES]; /* "": the member has never started */
    bool learner;
    bool foreign;          /* the endpoint belongs to another cluster */
    struct client *client; /* NULL until it has been dialled and has logged in */
    struct arena arena;    /* of the responses since the last survey_refresh() */
    const Etcdserverpb__StatusResponse *status;      /* with a header; NULL: `why` has the reason */
    const Etcdserverpb__MemberListResponse *members; /* or NULL */
    const Etcdserverpb__StatusResponse *split_off;   /* its status, if `foreign` with our ID */
    struct errmsg why;
    int rc;            /* of the login or the status request */
    bool login_stalls; /* it has accepted the connection, but the login has timed out */
    bool serves;       /* the last probe_read() succeeded; otherwise `why` has the reason */
    int64_t read_ns;   /* how long it took */
    int read_rc;
    int64_t read_revision;
    struct metrics metrics;
};

/* The settings of a call to the member of the probe `p`, until the end of the block. */
#define PROBE_RPC(p) (&(struct ctl_rpc){.client = (p)->client, .arena = &(p)->arena})

struct survey {
    struct ctl *ctl;
    uint64_t cluster_id;      /* of the first endpoint that responded; 0: none has */
    uint32_t count_clients_s; /* not 0: each status asks for the busiest clients */
    bool has_members;         /* a member list has been read */
    bool diagnoses_logins;    /* sets `login_stalls`, which may take another timeout */
    struct probe *probes[SURVEY_PROBES_MAX]; /* sorted by name after a refresh */
    size_t count;
};

/* Starts with the endpoints of `ctl`, whose settings are complete and which it borrows. Returns an
 * exit code; survey_deinit() must follow in any case. */
int survey_init(struct survey *s, struct ctl *ctl, struct errmsg *em);
void survey_deinit(struct survey *s);

/* Gets the status of every probe, and adds and removes probes to match the member list. Returns an
 * exit code; members that do not respond are not an error. */
int survey_refresh(struct survey *s, struct errmsg *em);

/* Returns the probe with a status that has applied the most entries, or NULL. One that
 * probe_is_closed() comes last. */
const struct probe *survey_newest(const struct survey *s);
/* Returns the newest member list since the last refresh that a probe still holds, or NULL. */
const Etcdserverpb__MemberListResponse *survey_members(const struct survey *s);
/* Returns the member of that list for which `p` stands, or NULL. */
const Etcdserverpb__Member *survey_member(const struct survey *s, const struct probe *p);

/* Returns whether the user has given the probe's endpoint. */
bool probe_is_given(const struct probe *p);

/* For a probe with a status: whether its condition has the reason, and whether it has one that
 * makes its data worthless. */
bool probe_has_reason(const struct probe *p, enum health_reason reason);
bool probe_is_closed(const struct probe *p);
/* Returns true for the status of a member without a usable store: it gives only its condition. */
bool status_is_brief(const Etcdserverpb__StatusResponse *status);

/* Calls `visit` for each probe that has a status, all at once on threads, and waits for them. */
typedef void (*survey_visit_fn)(void *arg, struct probe *p, size_t index);
void survey_each(struct survey *s, survey_visit_fn visit, void *arg);

/* For `visit`: get the status again, keeping the old one on a failure; do a linearizable read,
 * which a learner cannot, and return its error; fetch the metrics. */
void probe_update_status(struct probe *p);
int probe_read(struct probe *p);
void probe_fetch_metrics(struct probe *p);

#endif
