/* Connects a follower (follow/follower.h) with the run's settings, errors and warnings.
 * Thread: the one that owns `ctl->client`. */
#ifndef ETCD_CTL_FOLLOWING_H
#define ETCD_CTL_FOLLOWING_H

#include "ctl.h"
#include "follow/follower.h"

/* follow_init() with `ctl->client` and --command-timeout. */
void ctl_follow_init(const struct ctl *ctl, struct follower *f);

/* follow_next(), but every error has its text in `em`, as from ctl_fail(). */
int ctl_follow_next(const struct ctl *ctl, struct follower *f, uint64_t until_ns,
                    struct errmsg *em);

/* Returns the options of a call of `client` that gets --command-timeout. */
struct client_call_opts ctl_follow_call(const struct ctl *ctl, struct client *client);

enum follow_event { FOLLOW_LISTED, FOLLOW_PUT, FOLLOW_DELETED };
enum { FOLLOW_LIST_AGAIN = -1, FOLLOW_DONE = -2 };

/* Receives the first key of a listing (NULL if the range is empty), or the key of a change, and
 * borrows `kv` for the call. Returns CLI_OK to continue, FOLLOW_LIST_AGAIN, FOLLOW_DONE, or an exit
 * code that ends ctl_follow_keys(). */
typedef int (*follow_fn)(void *arg, enum follow_event event, Etcdserverpb__ResponseHeader *header,
                         Mvccpb__KeyValue *kv, struct errmsg *em);

/* Reads the keys of `request`, and then passes each change in that range to `take`. After a gap, it
 * reads the keys again, with a warning unless `warnings` is NULL. An outage of the cluster is never
 * an error. Returns an exit code, which is CLI_OK after FOLLOW_DONE. */
int ctl_follow_keys(struct ctl *ctl, const Etcdserverpb__RangeRequest *request,
                    struct cli_out *warnings, follow_fn take, void *arg, struct errmsg *em);

#endif
