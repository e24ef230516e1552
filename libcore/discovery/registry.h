/* The first members of a cluster from a discovery cluster (--discovery-token).
 *
 * The protocol is upstream's. An operator puts the number of members into
 * /_etcd/registry/TOKEN/_config/size. Each member puts "NAME=URL,..." into
 * /_etcd/registry/TOKEN/members/ID. The members whose keys were created first form the cluster.
 *
 * Thread: any. */
#ifndef DISCOVERY_REGISTRY_H
#define DISCOVERY_REGISTRY_H

#include "base/buf.h"
#include "base/errmsg.h"
#include "base/log.h"
#include "client/client.h"

struct discovery_registry_opts {
    struct client_opts client; /* of the discovery cluster */
    uint64_t request_timeout_ns;
    const char *token;
    uint64_t member_id;
    const char *member; /* "NAME=URL,..." */
    const struct log *log;
};

/* Registers this member, waits until the cluster is complete, and appends "NAME=URL,..." to the
 * empty `cluster`. Retries for as long as the discovery cluster is unavailable.
 * Errors: E_CONFIG the size is missing or bad, the cluster is full, or a request was refused; those
 * of client_new(); E_NOMEM. */
int discovery_registry_join(const struct discovery_registry_opts *opts, struct buf *cluster,
                            struct errmsg *em);

/* The registrations that count: the first `size` valid ones. */
struct discovery_roster {
    size_t count;
    bool has_self;
    size_t invalid_count; /* of those that were skipped */
    int64_t revision;     /* of the response */
};

/* Reads the cluster's size from the RangeResponse of its key.
 * Errors: E_NOTFOUND there is no key; E_CONFIG it has no allowed size; E_PROTO; E_NOMEM. */
int discovery_size_read(struct bytes response, const struct alloc *alloc, size_t *out);

/* Reads a RangeResponse whose keys are in the order of their creation, and replaces the content of
 * `cluster` by the values that count, joined by commas. Errors: E_PROTO; those of buf_put(). */
int discovery_roster_read(struct bytes response, size_t size, struct bytes own_key,
                          struct discovery_roster *out, struct buf *cluster);

#endif
