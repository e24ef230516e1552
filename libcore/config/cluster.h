/* The value of --initial-cluster, for the server and for `snapshot restore`. Any thread. */
#ifndef CONFIG_CLUSTER_H
#define CONFIG_CLUSTER_H

#include "base/arena.h"
#include "base/errmsg.h"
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

/* Returns the member called `name`, or NULL. */
const struct member *config_cluster_named(const struct config_cluster *c, struct bytes name);

/* Checks that `urls`, which a member advertises, are its peer URLs in the cluster. URLs that differ
 * as text are compared by address, so this may block on DNS. Errors: E_CONFIG. */
int config_cluster_check_urls(const struct member *m, const struct bytes *urls, size_t count,
                              struct errmsg *em);

#endif
