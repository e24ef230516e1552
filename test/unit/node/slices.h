/* A member whose work is stepped one pause at a time, and requests that take many steps. */
#ifndef TEST_UNIT_NODE_SLICES_H
#define TEST_UNIT_NODE_SLICES_H

#include "apply_build.h"
#include "node/node_lease.h"
#include "node_member.h"

typedef Etcdserverpb__InternalRaftRequest raft_request;
#define RAFT_REQUEST(...) (&(raft_request){.base = empty_request.base, __VA_ARGS__})

static const raft_request empty_request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
static struct member_world w; /* large */
static struct arena requests;

static inline void open_member(void)
{
    struct errmsg em = {""};
    member_world_init(&w, 1);
    arena_init(&requests, &w.heap.alloc, (size_t)1 << 30);
    assert_int_equal(member_up(&w, &em), 0);
    member_recover(&w);
}

static inline void close_member(void)
{
    w.budget = 0;
    member_stop(&w);
    assert_string_equal(w.fatal, "");
    assert_int_equal(w.violations, 0);
    arena_deinit(&requests);
    member_world_deinit(&w);
}

/* Proposes a request and has raft commit it. The apply half does not run. */
static inline struct member_client *submit(raft_request *request)
{
    struct member_client *c = client_free(&w);
    assert_non_null(c);
    c->maintenance = true;
    (void)member_propose(&w, c, member_pack(&w, request, c->waiter.request_id));
    for (int i = 0; i < 2; i++) {
        member_raft_outputs(&w);
        member_wal_write(&w);
        member_wal_sync(&w);
    }
    member_raft_outputs(&w);
    return c;
}

/* Runs the apply half once. */
static inline void step(void)
{
    member_apply_outputs(&w);
    member_raft_outputs(&w);
}

/* Steps until the client has its response. Nothing is committed to the store. */
static inline void finish(const struct member_client *c)
{
    while (c->state == CLIENT_WAITS && w.fatal[0] == '\0')
        step();
    assert_string_equal(w.fatal, "");
    assert_int_equal(c->error, 0);
}

static inline const char *key_of(unsigned i)
{
    char *key = arena_new(&requests, 16);
    (void)snprintf(key, 16, "k%04u", i);
    return key;
}

static inline request_op *leased_put(const char *key, const char *value, lease_id lease)
{
    Etcdserverpb__PutRequest *put = put_of(&requests, key, value);
    put->lease = lease;
    return op_put(&requests, put);
}

/* Puts the keys from `first` up to `end` in one revision. Their values are in another order. */
static inline void put_keys(unsigned first, unsigned end, lease_id lease)
{
    txn_request *txn = txn_new(&requests);
    for (unsigned i = first; i < end; i++)
        txn_success(&requests, txn, leased_put(key_of(i), key_of(i * 7 % 11), lease));
    finish(submit(RAFT_REQUEST(.txn = txn)));
}

static inline struct member_client *submit_grant(lease_id id)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.id = id;
    grant.ttl = 1000;
    return submit(RAFT_REQUEST(.lease_grant = &grant));
}

static inline struct member_client *submit_revoke(lease_id id)
{
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    revoke.id = id;
    return submit(RAFT_REQUEST(.lease_revoke = &revoke));
}

static inline struct member_client *submit_compaction(int64_t revision, bool physical)
{
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    compaction.revision = revision;
    compaction.physical = physical;
    return submit(RAFT_REQUEST(.compaction = &compaction));
}

/* Hands all that is applied to the store. The commit ends with member_commit(). */
static inline void begin_commit(void)
{
    node_apply_flush(w.apply);
    step();
    assert_true(w.commit_waits);
}

/* Returns a txn that keeps the value or the lease of the keys from `first` up to `end`. */
static inline txn_request *keeping_puts(unsigned first, unsigned end)
{
    txn_request *txn = txn_new(&requests);
    for (unsigned i = first; i < end; i++) {
        Etcdserverpb__PutRequest *put = put_of(&requests, key_of(i), i % 2 ? "" : "new");
        put->ignore_value = i % 2 == 1;
        put->ignore_lease = i % 2 == 0;
        put->prev_kv = i % 3 == 0;
        txn_success(&requests, txn, op_put(&requests, put));
    }
    return txn;
}

#endif
