/* The checks of a call and of a write, in the order in which a request meets them; see checks.h.
 * The first failure is the response, so the order is part of the API. test/unit/rpc/test_checks.c
 * records it for each pair. */
#include "rpc/admit/checks.h"

#include "apply/check.h"
#include "apply/footprint.h"
#include "env/failpoint.h"
#include "node/node_admit.h"
#include "rpc/admit/away.h"
#include "rpc/admit/learner.h"

/* --- every call ------------------------------------------------------------------------------- */

static bool is_short(const struct rpc_member *m, enum rpc_shed what)
{
    return m->shed != NULL && atomic_load_explicit(m->shed, memory_order_relaxed) >= (int)what;
}

bool rpc__sheds(const struct rpc_thread *t, enum rpc_shed what)
{
    if (!is_short(t->member, what)) return false;
    atomic_fetch_add_explicit(t->member->sheds, 1, memory_order_relaxed);
    return true;
}

/* One put is admitted after a compaction at the current revision, because only a compaction at a
 * later one frees the tombstones of that revision. */
static inline bool sheds_put(const struct rpc_thread *t)
{
    const struct rpc_member *m = t->member;
    return is_short(m, RPC_SHED_GROWTH) && mvcc_compacted(m->mvcc) < mvcc_revision(m->mvcc) &&
           rpc__sheds(t, RPC_SHED_GROWTH);
}

static bool sheds_method(const struct rpc_thread *t, const struct rpc_method *m)
{
    if (m->handle == rpc__kv_put) return sheds_put(t);
    if (m->handle == rpc__lease_grant) return rpc__sheds(t, RPC_SHED_GROWTH);
    const bool lasts = m->handle == rpc__watch || m->handle == rpc__kv_range_stream ||
                       m->handle == rpc__snapshot;
    return lasts && rpc__sheds(t, RPC_SHED_LARGE);
}

static inline int check_state(struct rpc_thread *t, enum rpc_state state,
                              const struct rpc_method *method, bool *away)
{
    *away = state != RPC_SERVING && rpc_sends_away(t);
    if (*away && rpc__belongs_elsewhere(t, method)) return E_STEPPED_ASIDE;
    return rpc_admit(state, (size_t)(method - rpc__methods));
}

int rpc__check_headers(struct rpc_thread *t, const struct rpc_method *method,
                       const struct rpc_metadata *metadata, bool unshed, bool *away)
{
    /* 1. The member's state comes first, so that no other error keeps a client from moving on. */
    const int rc = check_state(t, rpc_state(t), method, away);
    if (rc < 0) return rc;

    /* 2. A learner serves only what needs no vote. */
    FAILPOINT("afterIsMemberExist"); /* upstream's name for this place */
    if (rpc__is_learner(t) && !rpc__learner_serves(method)) return E_NOT_SUPPORTED_FOR_LEARNER;

    /* 3. At the memory limit, a method that always needs memory is refused before its request is
     * received. Ranges and txns are judged once they are decoded. */
    if (!unshed && sheds_method(t, method)) return E_MEMORY_LIMIT;

    /* 4. The metadata, as upstream checks it. An early election must not refuse the clients that a
     * dead leader has just sent here, since upstream's member would still name that leader. */
    if (!pb_utf8_valid(metadata->api_version)) return E_INVALID_CLIENT_API_VERSION;
    if (!metadata->wants_leader) return 0;
    return rpc__isolation(t).follows || rpc__has_leader(t) ? 0 : E_NO_LEADER;
}

/* 5. The first request may come long after the headers, and a change of the member's state has not
 * ended the call meanwhile. rpc__gate() then enforces the method's rule in rpc.def, and waits if
 * the token is newer than this member's tables. After that, the handler decodes the request. */
void rpc__check_state_again(struct rpc_call *c)
{
    c->id.admitted_in = rpc_state(c->t);
    c->id.refusal = check_state(c->t, c->id.admitted_in, c->method, &c->failover.away);
}

/* --- a write ---------------------------------------------------------------------------------- */

/* No key of an invalid txn or of a denied write is looked up. */
static int check_limits(const struct rpc_write *w)
{
    struct rpc_call *c = w->c;
    const struct rpc_member *m = c->t->member;
    uint64_t cost = w->cost;
    if (!node_admit_has_limits(m->admit) || cost == 0 || c->admitted > 0) return 0;
    if (w->invalid < 0 && w->field == RAFT_TXN && w->denial == 0) return 0;
    int rc = 0;
    if (w->may_keep && w->denial == 0)
        rc = apply_cost_with_kept_values(m->mvcc, w->txn, c->t->alloc, &cost);
    if (rc == 0) rc = node_admit_write(m->admit, w->denial < 0 ? NULL : w->txn, cost);
    if (rc == 0) c->admitted = cost;
    if (rc == E_MEMORY_LIMIT) atomic_fetch_add(m->sheds, 1);
    return rc == E_QUOTA && w->denial < 0 ? w->denial : rc;
}

static void refuse_for_space(struct rpc_call *c)
{
    rpc__fail(c, E_QUOTA);
}

/* Each refused request raises the alarm, and fails once that entry is applied or lost. */
static int raise_alarm(struct rpc_call *c, bool for_disk)
{
    const struct rpc_member *m = c->t->member;
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    alarm.memberid = m->member_id;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    uint64_t id = m->next_request_id(m->arg);
    if (for_disk) id = node_ids_for_disk(id);
    const int rc = rpc__make_entry(c, id, RAFT_ALARM, &alarm.base);
    if (rc < 0) return rc;
    rpc__ask(c, RPC_ASK_PROPOSE, rcbuf_ref(c->timed.entry), id, refuse_for_space);
    return RPC_WAITS;
}

static inline int check_space(struct rpc_write *w)
{
    const struct rpc_member *m = w->c->t->member;
    if (w->cost == 0) return 0;
    if (!apply_quota_has_room(m->apply, w->cost) && !node_admit_unsticks(m->admit, w->cost))
        return raise_alarm(w->c, false);
    const enum rpc_space space = m->space != NULL ? m->space(m->arg, w->cost) : RPC_SPACE_OK;
    w->alarmed = space == RPC_SPACE_ALARM;
    return space == RPC_SPACE_LOW ? raise_alarm(w->c, true) : 0;
}

static int check_growth(const struct rpc_write *w)
{
    if (w->field != RAFT_TXN || w->c->unshed || w->cost == 0) return 0;
    return !node_announces_compaction(w->txn, w->cost) && sheds_put(w->c->t) ? E_MEMORY_LIMIT : 0;
}

static bool is_mixed_with_36(const struct rpc_member *m)
{
    struct membership *members = m->members(m->arg);
    bool mixed = membership_count(members) > 1 &&
                 etcd_version_parse(membership_version(members)) < ETCD_VERSION(3, 7);
    membership_unref(members);
    return mixed;
}

static int check_ranges_for_36(const struct rpc_write *w)
{
    const struct rpc_member *m = w->c->t->member;
    const Etcdserverpb__TxnRequest *q = w->txn;
    if (w->field != RAFT_TXN || w->denial < 0) return 0;
    for (size_t i = 0; i < q->n_success + q->n_failure; i++) {
        const Etcdserverpb__RequestOp *op = i < q->n_success ? q->success[i]
                                                             : q->failure[i - q->n_success];
        if (op->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) continue;
        const int64_t revision = op->request_range->revision;
        int rc = revision > mvcc_revision(m->mvcc) ? E_FUTURE_REV : 0;
        if (revision != 0 && revision < mvcc_compacted(m->mvcc)) rc = E_COMPACTED;
        if (rc < 0) return is_mixed_with_36(m) ? rc : 0;
    }
    return 0;
}

static int check_leases(struct rpc_write *w)
{
    struct buf *keys = &w->c->t->out;
    if (!w->may_keep) return 0;
    buf_reset(keys);
    const int rc = apply_txn_kept_leases(w->txn, w->c->t->alloc, keys);
    w->keeps_leases = keys->len > 0;
    if (rc < 0 || !w->keeps_leases || w->denial < 0) return rc;
    return rpc__check_kept_leases(w, buf_bytes(keys));
}

static int check_denial(const struct rpc_write *w)
{
    if (w->denial == 0) return 0;
    const bool refused = w->field == RAFT_TXN && is_mixed_with_36(w->c->t->member);
    const bool may_lag = (refused || w->keeps_leases) && rpc__identify(w->c) == 0;
    const int rc = may_lag ? rpc__catch_up(w->c, w->msg) : 0;
    return rc == 0 && refused ? w->denial : rc;
}

static inline int check_entry(struct rpc_write *w)
{
    const struct rpc_member *m = w->c->t->member;
    w->id = m->next_request_id(m->arg);
    return rpc__make_entry(w->c, w->id, w->field, w->request);
}

static inline int check_alarm(const struct rpc_write *w)
{
    if (!w->alarmed) return 0;
    const int rc = rpc__catch_up(w->c, w->msg);
    return rc == 0 ? E_QUOTA : rc;
}

int rpc__check_write(struct rpc_write *w)
{
    /* 6. The permission refuses nothing yet: apply decides, on every member alike. But the response
     * to a denied caller must not depend on keys, so no later step reads one for that caller. */
    w->denial = rpc__permit_write_txn(w->c, w->txn);
    if (w->denial == E_NOMEM) return E_NOMEM;

    /* 7. --memory-limit and --quota-reserve let an overload fall on the client that causes it. */
    int rc = check_limits(w);

    /* 8. A full quota or disk raises NOSPACE. As upstream, this comes before an invalid request. */
    if (rc == 0) rc = check_space(w);

    /* 9. The request must be valid. */
    if (rc == 0) rc = w->invalid;

    /* 10. At the memory limit, a txn that puts is refused as a put is in step 3. */
    if (rc == 0) rc = check_growth(w);

    /* 11. Members of etcd 3.6 skip a txn's top-level ranges unless their own client waits for it.
     * They would apply a txn that the others refuse for a future or compacted revision. */
    if (rc == 0) rc = check_ranges_for_36(w);

    /* 12. A committed deletion that exceeds the cgroup's memory would end every member, and again
     * at each start. This waits for a worker if the keys are many. */
    if (rc == 0 && w->denial == 0) rc = rpc__check_deletion(w);

    /* 13. A committed entry cannot be refused, so a damaged row would end a sole voter. This waits
     * for a worker if the rows are many or not cached. */
    if (rc == 0 && w->denial == 0) rc = rpc__check_rows(w);

    /* 14. Upstream's process ends at a put that keeps a lease which does not exist. This waits for
     * the apply actor, which owns the leases. */
    if (rc == 0) rc = check_leases(w);

    /* 15. A denied write has skipped steps 11 and 14, which protect upstream's members. It could be
     * applied all the same if this member's permissions lag, so this waits to catch up. Members of
     * 3.6 check no permission for the ranges that they skip, so a denied txn is refused here. */
    if (rc == 0) rc = check_denial(w);

    /* 16. The entry needs a known caller, and must fit --max-request-bytes. */
    if (rc == 0) rc = check_entry(w);

    /* 17. While NOSPACE is active, a refusal must not cost space in the WAL. Another member may
     * have acknowledged that the alarm is disarmed, so this waits to catch up before it refuses. */
    return rc == 0 ? check_alarm(w) : rc;
}

int rpc__check_grant(struct rpc_write *w)
{
    int rc = check_space(w);
    if (rc == 0) rc = check_entry(w);
    return rc == 0 ? check_alarm(w) : rc;
}
