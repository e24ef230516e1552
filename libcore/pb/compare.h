/* The conditions of a transaction on a key's revisions. Each borrows `key` for the life of its
 * result, and tests for equality until the caller sets `result`. Pure; any thread. */
#ifndef PB_COMPARE_H
#define PB_COMPARE_H

#include "base/bytes.h"
#include "etcdserverpb.pb-c.h"
#include "pb/pack.h"

static inline Etcdserverpb__Compare pb_modified_at(struct bytes key, int64_t revision)
{
    Etcdserverpb__Compare c = ETCDSERVERPB__COMPARE__INIT;
    c.key = pb_binary(key);
    c.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    c.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    c.mod_revision = revision;
    return c;
}

static inline Etcdserverpb__Compare pb_created_at(struct bytes key, int64_t revision)
{
    Etcdserverpb__Compare c = pb_modified_at(key, 0);
    c.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    c.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_CREATE_REVISION;
    c.create_revision = revision;
    return c;
}

#endif
