/* The rules of rpc.def, the checks that handlers make, and the log of denials and changes. */
#include "rpc/rpc_int.h"

#include <stdio.h>

#include "base/assert.h"
#include "pb/shared_watch.h"
#include "pb/unpack.h"
#include "rpc/rpc_http.h"

enum { DENIALS_PER_SECOND = 10, CHANGES_PER_SECOND = 100, LEASES_PER_SLICE = 256 };

static bool enabled(const struct rpc_call *c)
{
    return c->t->auth.version != NULL && auth_enabled(c->t->auth.version);
}

/* ---- checks ---- */

uint64_t rpc__auth_stamp(const struct rpc_thread *t)
{
    return t->auth.version == NULL ? 0 : auth_stamp(t->auth.version);
}

int rpc__permit_root(struct rpc_call *c)
{
    int rc = rpc__identify(c);
    return rc < 0 || !enabled(c) ? rc : auth_check_root(c->t->auth.version, &c->id.who);
}

int rpc__permit_read(struct rpc_call *c, struct bytes key, struct bytes range_end)
{
    int rc = rpc__identify(c);
    if (rc < 0 || !enabled(c)) return rc;
    return auth_check_range(c->t->auth.version, &c->id.who, AUTH_READ, key, range_end);
}

int rpc__permit_write_txn(struct rpc_call *c, const Etcdserverpb__TxnRequest *txn)
{
    int rc = rpc__identify(c);
    if (rc < 0 || !enabled(c)) return rc;
    const struct apply_permit p = {.auth = c->t->auth.version, .who = &c->id.who};
    return apply_permit_txn(&p, txn, c->t->alloc);
}

int rpc__permit_read_txn(struct rpc_call *c, const Etcdserverpb__TxnRequest *txn)
{
    int rc = rpc__permit_write_txn(c, txn);
    if (rc < 0 || !enabled(c)) return rc;
    /* Upstream refuses an outdated token even if the txn names no key. */
    const uint64_t revision = c->id.who.revision;
    return revision != 0 && revision != auth_revision(c->t->auth.version) ? E_AUTH_OLD_REVISION : 0;
}

int rpc__restricted(struct rpc_call *c)
{
    int rc = rpc__identify(c);
    if (rc < 0 || !enabled(c)) return rc;
    rc = auth_check_root(c->t->auth.version, &c->id.who);
    bool anonymous = rc == E_USER_EMPTY && c->id.who.revision == 0;
    return rc == 0 || anonymous ? rc : 1;
}

int rpc__permit_lease_keys(struct rpc_call *c, struct bytes keys)
{
    int rc = rpc__restricted(c);
    if (rc <= 0) return rc;
    struct pb_reader r = pb_reader_of(keys);
    struct pb_field f;
    for (rc = 0; rc == 0 && pb_next(&r, &f) == 1;) {
        rc = auth_check_range(c->t->auth.version, &c->id.who, AUTH_READ, f.data, BYTES_EMPTY);
    }
    return rc;
}

/* ---- on the apply actor, while the call waits ---- */

static struct apply_permit permit_of(const struct node_lease_question *q,
                                     const struct node_lease_tables *tables)
{
    const struct rpc_call *c = q->arg;
    return (struct apply_permit){tables->auth, &c->id.who, tables->leases};
}

int rpc__inspect_renewals(struct node_lease_question *q, const struct node_lease_tables *tables)
{
    const struct apply_permit p = permit_of(q, tables);
    for (; q->done < q->count && q->done < LEASES_PER_SLICE; q->done++) {
        int rc = apply_permit_lease(&p, q->renewals[q->done].id, AUTH_WRITE);
        if (rc < 0) return q->done == 0 ? rc : 0;
    }
    return 0;
}

int rpc__inspect_all_leases(struct node_lease_question *q, const struct node_lease_tables *tables)
{
    const struct apply_permit p = permit_of(q, tables);
    struct lease_info lease;
    for (int i = 0; i < LEASES_PER_SLICE; i++) {
        if (!lease_next(p.leases, &q->place.cursor, &lease)) return 0;
        int rc = apply_permit_lease(&p, lease.id, AUTH_READ);
        if (rc < 0) return rc;
    }
    return 1;
}

/* ---- the gate ---- */

/* An invalid token is reported later by the other rules, after the request's own checks. */
static int enforce(struct rpc_call *c)
{
    int rc = 0;
    switch (c->method->rule) {
    case RPC_RULE_ROOT: rc = rpc__permit_root(c); break;
    case RPC_RULE_USER: rc = rpc__restricted(c); break;
    case RPC_RULE_KEYS:
    case RPC_RULE_APPLY:
    case RPC_RULE_ANYONE: break;
    }
    return rc < 0 ? rc : 0;
}

static void caught_up(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    if (c->job.wait.rc == E_LEADER_CHANGED) { /* a proposal would have outlasted the election too */
        rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), caught_up);
        return;
    }
    c->id.version = 0;
    c->id.caught_up = true;
    if (c->job.wait.rc == 0) c->job.wait.rc = enforce(c);
    rpc__call_unpark(c);
}

int rpc__catch_up(struct rpc_call *c, struct bytes msg)
{
    const struct rpc_member *m = c->t->member;
    if (c->id.caught_up) return 0;
    if (rpc__call_park(c, msg) < 0) return E_NOMEM;
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), caught_up);
    return RPC_WAITS;
}

static bool is_marked(struct bytes msg, uint32_t number)
{
    struct pb_reader r = pb_reader_of(msg);
    struct pb_field f;
    return pb_next(&r, &f) == 1 && f.number == number && f.wire == PB_WIRE_VARINT && f.value != 0;
}

/* Clients resume their watches when access changes, and Go's gives a watch up at the first refusal.
 * So the next change, which often follows at once, must not outdate the JWT of that login. */
static bool is_for_watch(const struct rpc_call *c, struct bytes msg)
{
    return c->method->handle == rpc__watch ||
           (c->method->handle == rpc__kv_txn && is_marked(msg, PB_TXN_FOR_WATCH));
}

static int put_login(struct rpc_call *c, struct buf *out)
{
    const bool known = rpc__identify(c) == 0 && enabled(c);
    const struct auth_user *u = known ? auth_user_find(c->t->auth.version, c->id.who.user) : NULL;
    if (u == NULL) return pb_put_len(out, PB_TXN_LOGIN, 0);
    const uint64_t revision = u->password_revision;
    int rc = pb_put_len(out, PB_TXN_LOGIN, pb_uint_size(1, revision) + pb_len_size(2, u->name.len));
    if (rc == 0) rc = pb_put_uint(out, 1, revision);
    return rc < 0 ? rc : pb_put_bytes(out, 2, u->name);
}

int rpc__put_watch_check(struct rpc_call *c, struct buf *out)
{
    const struct rpc_member *m = c->t->member;
    const uint64_t lineage = rpc__jwt_lineage(m);
    const int rc = m->auth != NULL && c->token.data != NULL ? put_login(c, out) : 0;
    return rc < 0 || lineage == 0 ? rc : pb_put_uint(out, PB_TXN_LINEAGE, lineage);
}

/* A member that is cut off must still report its state to a user who has logged in elsewhere. */
static bool awaits_jwt(const struct rpc_call *c)
{
    return enabled(c) && c->id.who.revision > auth_revision(c->t->auth.version) &&
           !rpc__only_reports(c);
}

static bool changes_alarms(struct bytes request)
{
    Etcdserverpb__AlarmRequest m = ETCDSERVERPB__ALARM_REQUEST__INIT;
    return pb_unpack_flat(request, &m.base) < 0 ||
           m.action != ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
}

/* Grants are frequent and can be undone, so they do not wait in a cluster without the user root,
 * which authentication needs. rpc_lease.c checks their callers afterwards. */
static bool waits_without_auth(const struct rpc_call *c)
{
    return c->method->handle == rpc__lease_revoke ||
           auth_user_find(c->t->auth.version, AUTH_ROOT) != NULL;
}

/* Returns whether apply would accept the request from a caller whose access has ended unknown to
 * this member. It does not check who compacts, changes alarms, or grants or revokes a lease without
 * keys, and takes a root whatever its revision. */
static bool apply_trusts_caller(const struct rpc_call *c, struct bytes msg)
{
    const struct rpc_method *m = c->method;
    const struct auth *version = c->t->auth.version;
    if (version == NULL) return false;
    if (m->handle == rpc__kv_compact || (m->handle == rpc__alarm && changes_alarms(msg)))
        return true;
    if (m->handle == rpc__lease_grant || m->handle == rpc__lease_revoke)
        return c->token.data != NULL || (!enabled(c) && waits_without_auth(c));
    if (c->id.who.user.len == 0 || m->handle == rpc__kv_put || m->handle == rpc__kv_delete_range)
        return false;
    return enabled(c) && m->rule == RPC_RULE_APPLY && m->handle != rpc__auth_status;
}

static bool must_catch_up(const struct rpc_call *c, struct bytes msg)
{
    const struct node_status *node = c->t->member->node;
    if (awaits_jwt(c)) return true;
    return apply_trusts_caller(c, msg) && (node == NULL || !node_reads_alone(node));
}

int rpc__gate(struct rpc_call *c, struct bytes msg)
{
    ASSERT(!c->id.gated);
    c->id.gated = true;
    c->id.for_watch = is_for_watch(c, msg);
    if (c->id.refusal != 0) {
        (void)rpc__identify(c);
        return c->id.refusal;
    }
    /* A learner may be far behind without knowing it, so it catches up before it serves a watch. */
    bool may_lag = c->method->handle == rpc__watch && rpc__is_learner(c->t);
    /* A genuine token's entry is committed, so this member has applied it after a read-index round.
     * Upstream waits for the index itself, which for a made-up token never comes. */
    const bool pending = rpc__identify(c) < 0 ? c->id.token_pending : must_catch_up(c, msg);
    return pending || may_lag ? rpc__catch_up(c, msg) : enforce(c);
}

/* ---- the log ---- */

static void log_call(struct rpc_call *c, enum log_level level, const char *message,
                     struct log_field detail, struct log_limit *limit)
{
    const struct rpc_caller_text caller = rpc__caller_text(c);
    LOG(c->t->member->log, level, message, LOGF_STR("method", c->method->name),
        LOGF_STR("user-name", caller.user), LOGF_STR("remote", caller.remote), detail,
        LOGF_UINT("suppressed", log_limit_take_suppressed(limit)));
}

/* Some of these errors are also about the user that a request names. For a caller without a JWT, an
 * old revision only means that a change came in between. */
bool rpc__is_denial(const struct rpc_call *c, int rc)
{
    const bool of_caller = rc == E_PERMISSION_DENIED || rc == E_INVALID_AUTH_TOKEN ||
                           rc == E_AUTH_FAILED || rc == E_NO_PASSWORD_USER;
    if (!of_caller && rc != E_USER_EMPTY && rc != E_USER_NOT_FOUND && rc != E_AUTH_OLD_REVISION)
        return false;
    if (!rpc_http_auth_enabled(c->t)) return false;
    if (rc == E_USER_EMPTY) return c->id.who.user.len == 0;
    if (rc == E_USER_NOT_FOUND) return auth_user_find(c->t->auth.version, c->id.who.user) == NULL;
    return of_caller || (c->token.len > 0 && c->t->member->auth->token_kind == LOGIN_TOKEN_JWT);
}

void rpc__log_denial(struct rpc_call *c, int rc)
{
    struct rpc_auth *a = c->t->member->auth;
    if (!rpc__is_denial(c, rc)) return;
    if (c->t->member->audit != NULL) rpc__audit_denial(c, rc);
    if (!rpc__may_log(c->t, &a->denials, DENIALS_PER_SECOND)) return;
    log_call(c, LOG_WARN, "request denied", LOGF_STR("error", err_text(rc)), &a->denials);
}

void rpc__log_change(struct rpc_call *c, const char *request)
{
    struct rpc_auth *a = c->t->member->auth;
    if (!rpc__may_log(c->t, &a->changes, CHANGES_PER_SECOND)) return;
    log_call(c, LOG_INFO, "auth settings changed", LOGF_STR("request", request), &a->changes);
}

/* The text of a Go gRPC error: clients compare it to decide whether to log in again. */
const char *rpc__denial_reason(int rc, char out[RPC_REASON_BYTES_MAX])
{
    const char *code = "InvalidArgument";
    if (rc == E_INVALID_AUTH_TOKEN) {
        code = "Unauthenticated";
    } else if (rc != E_AUTH_OLD_REVISION && rc != E_USER_EMPTY) {
        code = "PermissionDenied";
        rc = E_PERMISSION_DENIED;
    }
    (void)snprintf(out, RPC_REASON_BYTES_MAX, "rpc error: code = %s desc = %s", code, err_text(rc));
    return out;
}
