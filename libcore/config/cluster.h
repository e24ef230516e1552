/* The value of --initial-cluster, for the server and for `snapshot restore`. Any thread. */
#ifndef CONFIG_CLUSTER_H
#define CONFIG_CLUSTER_H

#include "base/arena.h"
#include "base/backoff.h"
#include "base/errmsg.h"
#include "base/log.h"
#include "membership/member.h"

struct config_cluster {
    struct member *members; /* with name, peer URLs and ID; sorted by ID */
    size_t count;           /* 1 to RAFT_MEMBERS_MAX */
    uint64_t id;            /* the cluster ID */
};

/* Parses "NAME=URL,...", where a repeated name adds a URL to that member. `token` is the value of
 * --initial-cluster-token. White space around names and URLs, and empty items, are skipped.
 * The result points into `arena` and `text`, which must outlive it.
 * Errors: E_CONFIG, with the cause in `em`; E_NOMEM. */
int config_cluster_parse(const char *text, const char *token, struct arena *arena,
                         struct config_cluster *out, struct errmsg *em);

/* Checks the URLs of a cluster that is about to be founded or restored, by member_check_new().
 * Errors: E_CONFIG, with the cause and the next step in `em`. */
int config_cluster_check_new(const struct config_cluster *c, struct errmsg *em);

/* Returns the member called `name`, or NULL. */
const struct member *config_cluster_named(const struct config_cluster *c, struct bytes name);

/* Checks that `urls`, which a member advertises, are its peer URLs in the cluster. URLs that differ
 * as text are compared by address, so this may block on DNS.
 * Errors: E_CONFIG; E_AGAIN they differ as text, and a name does not resolve now. */
int config_cluster_check_urls(const struct member *m, const struct bytes *urls, size_t count,
                              struct errmsg *em);

/* The same without DNS. Errors: E_CONFIG no lookup can make them equal; E_AGAIN only a lookup can
 * tell, and `em` is not set. */
int config_cluster_check_urls_offline(const struct member *m, const struct bytes *urls,
                                      size_t count, struct errmsg *em);

/* The wait for a name that is about to appear, as a pod's does. Starts zeroed but for `log`. */
struct config_name_wait {
    const struct log *log; /* may be NULL */
    uint64_t end_ns;
    struct backoff pauses;
};

/* After an E_AGAIN with the message in `em`: logs it, pauses and returns true. After 30 s, as in
 * upstream, it adds the next step to `em` and returns false. */
bool config_name_wait(struct config_name_wait *w, struct errmsg *em);

/* Repeats config_cluster_check_urls() with config_name_wait(). Errors: the same. */
int config_cluster_await_urls(const struct member *m, const struct bytes *urls, size_t count,
                              const struct log *log, struct errmsg *em);

#endif
