/* Waiting for a key to reach a state, through failures of members and connections. */
#ifndef ETCD_CTL_KEY_AWAIT_H
#define ETCD_CTL_KEY_AWAIT_H

#include "../ctl.h"

struct key_goal {
    struct bytes key;
    bool absent;
    const struct bytes *value; /* NULL: any */
    struct cli_out *warnings;  /* for changes that a compaction may have hidden; may be NULL */
    /* Is shown the key at each read and each put, before the goal is reached. May be NULL. */
    void (*observe)(void *arg, const Mvccpb__KeyValue *kv);
    void *arg;
    bool was_read; /* set once the cluster has responded */
};

/* Returns CLI_OK as soon as the key is in the state or has been since the call, however briefly.
 * Fails only if the cluster refuses or `ctl->client` is interrupted. The client's thread. */
int key_await(const struct ctl *ctl, struct key_goal *goal, struct errmsg *em);

#endif
