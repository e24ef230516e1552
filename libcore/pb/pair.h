/* A key-value pair of a response as a `struct pb_kv`. Pure; any thread. */
#ifndef PB_PAIR_H
#define PB_PAIR_H

#include "etcdserverpb.pb-c.h"
#include "pb/kv.h"

/* The result borrows the key and the value of `kv`. */
static inline struct pb_kv pb_pair(const Mvccpb__KeyValue *kv)
{
    return (struct pb_kv){.key = bytes_of(kv->key.data, kv->key.len),
                          .create_revision = kv->create_revision,
                          .mod_revision = kv->mod_revision,
                          .version = kv->version,
                          .value = bytes_of(kv->value.data, kv->value.len),
                          .lease = kv->lease};
}

#endif
