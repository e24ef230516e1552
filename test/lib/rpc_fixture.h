/* The `struct rpc_member` of tests. A test sets only the fields that its subject depends on.
 *
 * rpc_fixture_open() makes a member that serves reads of a store. `struct rpc_fixture` adds the
 * other tables and applies each proposal at once, without raft, threads or a disk. */
#ifndef TEST_LIB_RPC_FIXTURE_H
#define TEST_LIB_RPC_FIXTURE_H

#include <string.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "env/clock.h"
#include "fake_backend.h"
#include "lease/lease.h"
#include "membership/membership.h"
#include "rpc/auth/auth.h"
#include "rpc/rpc.h"
#include "rpc/rpc_hub.h"

enum { RPC_FIXTURE_CLUSTER = 5, RPC_FIXTURE_SELF = 9, RPC_FIXTURE_TERM = 2 };

static inline void rpc_fixture_nothing(void *arg)
{
    (void)arg;
}

static const struct rwlock RPC_FIXTURE_NO_LOCK = {rpc_fixture_nothing, rpc_fixture_nothing,
                                                  rpc_fixture_nothing, rpc_fixture_nothing, NULL};

static inline uint64_t rpc_fixture_mono_ns(void *arg)
{
    return 1;
}

static inline int64_t rpc_fixture_wall_ns(void *arg)
{
    return 1;
}

/* Stands still. With a real clock, a busy machine would decide where a time slice ends. */
static const struct clock RPC_FIXTURE_CLOCK = {rpc_fixture_mono_ns, rpc_fixture_wall_ns, NULL};

static inline void rpc_fixture_status(void *arg, struct rpc_status *out)
{
    *out = (struct rpc_status){
        .term = RPC_FIXTURE_TERM, .leader = RPC_FIXTURE_SELF, .storage_version = "3.7.0"};
}

static inline uint64_t rpc_fixture_term(void *arg)
{
    return RPC_FIXTURE_TERM;
}

static inline uint64_t rpc_fixture_request_id(void *arg)
{
    return 7;
}

static inline void rpc_fixture_work(void *arg, struct rpc_job *job)
{
    job->work(job);
    loop_post(job->wait.loop, &job->wait.task);
}

/* Returns a leader that runs each job at once. Its callbacks get `arg`. `mvcc` may be NULL. */
static inline struct rpc_member rpc_fixture_member(void *arg, struct mvcc *mvcc)
{
    return (struct rpc_member){.arg = arg,
                               .cluster_id = RPC_FIXTURE_CLUSTER,
                               .member_id = RPC_FIXTURE_SELF,
                               .mvcc = mvcc,
                               .clock = &RPC_FIXTURE_CLOCK,
                               .request_bytes_max = 1 << 20,
                               .txn_ops_max = 128,
                               .next_request_id = rpc_fixture_request_id,
                               .status = rpc_fixture_status,
                               .term = rpc_fixture_term,
                               .work = rpc_fixture_work};
}

/* Makes such a member, with the keys of `backend` and a hub for watches. Borrows all for life. */
static inline void rpc_fixture_open(struct rpc_member *m, void *arg, const struct alloc *alloc,
                                    const struct backend *backend)
{
    const struct mvcc_opts opts = {
        .alloc = alloc, .index_lock = &RPC_FIXTURE_NO_LOCK, .backend = backend};
    *m = rpc_fixture_member(arg, NULL);
    int rc = mvcc_open(&opts, &m->mvcc, NULL);
    if (rc == 0) rc = rpc_hub_new(m->mvcc, alloc, &m->hub);
    ASSERT(rc == 0);
}

static inline void rpc_fixture_close(struct rpc_member *m)
{
    rpc_hub_free(m->hub);
    mvcc_free(m->mvcc);
}

/* --- a member that applies -------------------------------------------------------------------- */

/* The callbacks get this struct, so a test that adds its own makes it the first of its fields. */
struct rpc_fixture {
    struct rpc_member member;
    struct fake_backend store;
    struct lease_table *leases;
    uint64_t index; /* of the last entry */
    struct node_status node;
    struct rpc_auth auth;
    struct rpc_job_times times;
    struct rpc_health_counts health;
    _Atomic int shed;
    _Atomic uint64_t sheds;
};

/* Applies an encoded InternalRaftRequest, and gives its result. */
static inline struct apply_result *rpc_fixture_apply(struct rpc_fixture *f, struct bytes data)
{
    const struct apply_entry entry = {.index = ++f->index, .term = RPC_FIXTURE_TERM, .data = data};
    struct apply_output out;
    uint32_t budget = UINT32_MAX;
    apply_begin(f->member.apply, &entry);
    const int step = apply_step(f->member.apply, 1, &budget, &out);
    ASSERT(step == APPLY_DONE);
    rpc_hub_publish(f->member.hub, &(struct loop_batch){0});
    return out.result;
}

/* Proposals, linearizable reads and commits succeed, and all other waits time out. */
static inline void rpc_fixture_submit(void *arg, struct rpc_wait *chain)
{
    for (struct rpc_wait *next = NULL; chain != NULL; chain = next) {
        next = chain->next;
        const bool applies = chain->ask == RPC_ASK_PROPOSE || chain->ask == RPC_ASK_PROPOSE_REVOKE;
        if (applies) chain->result = rpc_fixture_apply(arg, rcbuf_bytes(chain->entry));
        if (applies || chain->ask == RPC_ASK_CONF_CHANGE || chain->ask == RPC_ASK_PROMOTE)
            rcbuf_unref(chain->entry);
        const bool local = chain->ask == RPC_ASK_READ || chain->ask == RPC_ASK_COMMIT;
        chain->rc = applies || local ? 0 : E_TIMEOUT;
        loop_post(chain->loop, &chain->task);
    }
}

static inline struct membership *rpc_fixture_members(void *arg)
{
    return membership_ref(apply_members(((const struct rpc_fixture *)arg)->member.apply));
}

static inline struct alarms *rpc_fixture_alarms(void *arg)
{
    return alarm_ref(apply_alarms(((const struct rpc_fixture *)arg)->member.apply));
}

static inline int rpc_fixture_tables(struct rpc_fixture *f, const struct alloc *alloc)
{
    struct bytes peer = bytes_str("http://self:2380");
    struct bytes clients[] = {bytes_str("http://b:2379"), bytes_str("http://a:2379")};
    const struct member self = {.id = RPC_FIXTURE_SELF,
                                .name = bytes_str("self"),
                                .peer_urls = &peer,
                                .peer_url_count = 1,
                                .client_urls = clients,
                                .client_url_count = 2};
    const struct membership_content content = {.members = &self, .member_count = 1};
    const struct auth_live_opts live = {alloc, &RPC_FIXTURE_NO_LOCK, INT64_C(1000000000), memcmp,
                                        .wipe = explicit_bzero};
    struct apply_start start = {0};
    int rc = lease_new(&(struct lease_config){.ttl_s_min = 1, .retry_ns = 1}, alloc, &f->leases);
    if (rc == 0) rc = membership_new(alloc, &content, &start.members);
    if (rc == 0) rc = alarm_new(alloc, &start.alarms);
    if (rc == 0) rc = auth_new(alloc, &start.auth);
    if (rc == 0) rc = auth_live_new(&live, &f->auth.live);
    const struct apply_config config = {.member_id = RPC_FIXTURE_SELF,
                                        .mvcc = f->member.mvcc,
                                        .leases = f->leases,
                                        .auth_live = f->auth.live,
                                        .alloc = alloc};
    if (rc == 0) rc = apply_new(&config, &start, &f->member.apply, NULL);
    membership_unref(start.members);
    alarm_unref(start.alarms);
    auth_unref(start.auth);
    return rc;
}

/* Makes the only member of a new cluster. To hash passwords, a test sets `auth.pool`. */
static inline void rpc_fixture_init(struct rpc_fixture *f, const struct alloc *alloc)
{
    struct rpc_member *m = &f->member;
    *f = (struct rpc_fixture){.auth = {.hash.bcrypt_cost = 4, .token_kind = LOGIN_TOKEN_SIMPLE}};
    fake_backend_init(&f->store);
    rpc_fixture_open(m, f, alloc, &f->store.face);
    m->node = &f->node;
    m->auth = &f->auth;
    m->times = &f->times;
    m->health = &f->health;
    m->shed = &f->shed;
    m->sheds = &f->sheds;
    m->submit = rpc_fixture_submit;
    m->members = rpc_fixture_members;
    m->alarms = rpc_fixture_alarms;
    const int rc = rpc_fixture_tables(f, alloc);
    ASSERT(rc == 0);
}

static inline void rpc_fixture_deinit(struct rpc_fixture *f)
{
    apply_free(f->member.apply);
    auth_live_free(f->auth.live);
    lease_free(f->leases);
    rpc_fixture_close(&f->member);
    ASSERT(f->store.open_reads == 0);
    fake_backend_deinit(&f->store);
}

#endif
