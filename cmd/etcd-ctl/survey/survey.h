/* The members of a cluster and their state, for doctor and top.
 *
 * A member is reached through the endpoint that the user gave for it, or else through its first
 * advertised client URL. All members are queried at once, each on a thread and a client of its own.
 * Only upstream's API is used. One thread at a time calls these functions. */
#ifndef ETCD_CTL_SURVEY_H
#define ETCD_CTL_SURVEY_H

#include "../ctl.h"
#include "diagnosis/facts.h"
#include "metrics.h"

/* The connection to a member, or to a given endpoint that has not turned out to be one. */
struct probe {
    struct diagnosis_member facts;
    struct ctl *ctl;
    const struct survey *survey;
    struct client *client; /* NULL until it has been dialled and has logged in */
    struct arena arena;    /* of the responses since the last survey_refresh() */
    int64_t read_ns;       /* how long the last probe_read() took */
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
    struct probe *probes[DIAGNOSIS_MEMBERS_MAX]; /* sorted by name after a refresh */
    size_t count;
};

/* Starts with the endpoints of `ctl`, whose settings are complete and which it borrows. Returns an
 * exit code; survey_deinit() must follow in any case. */
int survey_init(struct survey *s, struct ctl *ctl, struct errmsg *em);
void survey_deinit(struct survey *s);

/* Gets the status of every probe, and adds and removes probes to match the member list. Returns an
 * exit code; members that do not respond are not an error. */
int survey_refresh(struct survey *s, struct errmsg *em);

/* Returns the facts of all probes, in their order. They are valid until the next refresh. */
struct diagnosis_cluster survey_facts(const struct survey *s);

/* Returns the probe of diagnosis_newest(), or NULL. */
const struct probe *survey_newest(const struct survey *s, bool with_list);

/* If no probe has a status, fetches the metrics of those that have timed out: an initial member
 * that waits for the others serves nothing else. */
void survey_ask_silent(struct survey *s);

/* Fetches the metrics again while they show a link that is down. Gives up after `wait_ns`. */
void survey_await_links(struct survey *s, int64_t wait_ns);

/* Returns whether the user has given the probe's endpoint. */
bool probe_is_given(const struct probe *p);

/* Calls `visit` for each probe that has a status, all at once on threads, and waits for them. */
typedef void (*survey_visit_fn)(void *arg, struct probe *p, size_t index);
void survey_each(struct survey *s, survey_visit_fn visit, void *arg);

/* For `visit`: get the status again, keeping the old one on a failure; do a linearizable read,
 * which a learner cannot, and return its error; fetch the metrics. */
void probe_update_status(struct probe *p);
int probe_read(struct probe *p);
void probe_fetch_metrics(struct probe *p);

#endif
