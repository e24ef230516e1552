/* Which calls get a line in the audit log, and what the line says. */
#include "rpc/rpc_int.h"

#include <sodium.h>
#include <stdio.h>

#include "audit/audit.h"
#include "audit/audit_keys.h"
#include "base/assert.h"
#include "pb/unpack.h"
#include "rpc/transport/local.h"

enum { ERROR_BYTES_MAX = 256 };

/* When a call that is not denied gets a line. */
enum when {
    NEVER,
    ALWAYS,
    WITH_WRITES,
    BY_KEYS,  /* if it deletes a range, or with --audit-writes if it writes */
    BY_ACTION /* unless it only lists the alarms */
};

struct rule {
    void (*handle)(struct rpc_call *c, struct bytes msg);
    const ProtobufCMessageDescriptor *type; /* of the request; NULL: it is not shown */
    enum when when;
};

/* clang-format off */
#define RULE(handler, request, when) \
    {rpc__##handler, &etcdserverpb__##request##_request__descriptor, when}
#define AUTH(name, when) RULE(auth_##name, auth_##name, when)
static const struct rule RULES[] = {
    RULE(kv_range, range, NEVER), RULE(kv_range_stream, range, NEVER), RULE(watch, watch, NEVER),
    RULE(kv_put, put, WITH_WRITES), RULE(kv_txn, txn, BY_KEYS),
    RULE(kv_delete_range, delete_range, BY_KEYS), RULE(kv_compact, compaction, ALWAYS),
    RULE(lease_grant, lease_grant, WITH_WRITES), RULE(lease_revoke, lease_revoke, WITH_WRITES),
    RULE(lease_time_to_live, lease_time_to_live, NEVER),
    RULE(member_add, member_add, ALWAYS), RULE(member_remove, member_remove, ALWAYS),
    RULE(member_update, member_update, ALWAYS), RULE(member_promote, member_promote, ALWAYS),
    RULE(move_leader, move_leader, ALWAYS), RULE(downgrade, downgrade, ALWAYS),
    RULE(alarm, alarm, BY_ACTION), {rpc__defragment, NULL, ALWAYS}, {rpc__snapshot, NULL, ALWAYS},
    {rpc__auth_authenticate, NULL, ALWAYS}, AUTH(enable, ALWAYS), AUTH(disable, ALWAYS),
    AUTH(user_add, ALWAYS), AUTH(user_delete, ALWAYS), AUTH(user_change_password, ALWAYS),
    AUTH(user_grant_role, ALWAYS), AUTH(user_revoke_role, ALWAYS), AUTH(user_get, NEVER),
    AUTH(role_add, ALWAYS), AUTH(role_delete, ALWAYS), AUTH(role_get, NEVER),
    AUTH(role_grant_permission, ALWAYS), AUTH(role_revoke_permission, ALWAYS),
    {NULL, NULL, NEVER}};
/* clang-format on */

struct rpc_audit {
    const struct rule *rule;
    struct audit_record record;
    struct audit_keys keys;
    bool has_keys;            /* `keys` is complete */
    bool asking;              /* a wait that may change something is out */
    bool acted;               /* such a wait has come back */
    bool applied;             /* with a result, so `wait_rc` is final */
    int wait_rc;              /* of that wait */
    enum grpc_code code;      /* with which the call ended */
    struct rpc_origin origin; /* `method` is NULL without one */
    char address[RPC_REMOTE_BYTES_MAX];
    char error[ERROR_BYTES_MAX];
    size_t data_bytes;
    uint8_t data[]; /* the request, or the user and key of the origin */
};

static const struct rule *rule_of(const struct rpc_call *c)
{
    const struct rule *rule = RULES;
    while (rule->handle != NULL && rule->handle != c->method->handle)
        rule++;
    return rule;
}

struct bytes rpc__user(const struct rpc_call *c)
{
    return c->account.origin != NULL ? c->account.origin->user : c->id.who.user;
}

struct rpc_caller_text rpc__caller_text(const struct rpc_call *c)
{
    struct rpc_caller_text text = {"", ""};
    if (c->call == NULL) return text;
    struct bytes user = rpc__user(c);
    if (user.len >= sizeof text.user) user.len = sizeof text.user - 1;
    if (user.len > 0) memcpy(text.user, user.data, user.len);
    rpc__address(c, text.remote);
    return text;
}

/* --- a call's record -------------------------------------------------------------------------- */

static struct bytes keep(struct rpc_audit *a, struct bytes s)
{
    uint8_t *at = a->data + a->data_bytes;
    if (s.len > 0) memcpy(at, s.data, s.len);
    a->data_bytes += s.len;
    return bytes_of(at, s.len);
}

/* Gives a record with a copy of the request, or counts a dropped line and returns NULL. */
static struct rpc_audit *record_new(const struct rpc_call *c, const struct rule *rule,
                                    struct bytes msg)
{
    const struct rpc_origin *origin = c->account.origin;
    if (origin != NULL || rule->type == NULL) msg = BYTES_EMPTY;
    size_t bytes = origin != NULL ? origin->user.len + origin->key.len : msg.len;
    struct rpc_audit *a = alloc_new(c->t->alloc, sizeof *a + bytes);
    if (a == NULL) {
        audit_drop(c->t->member->audit);
        return NULL;
    }
    *a = (struct rpc_audit){.rule = rule};
    a->record = (struct audit_record){.address = a->address,
                                      .method = origin != NULL ? origin->method : c->method->name,
                                      .revision = mvcc_revision(c->t->member->mvcc)};
    a->record.request = keep(a, msg);
    if (origin != NULL) {
        a->origin = *origin;
        a->origin.user = keep(a, origin->user);
        a->origin.key = keep(a, origin->key);
    }
    audit_keys_init(&a->keys, c->t->alloc);
    return a;
}

static void record_free(const struct rpc_call *c, struct rpc_audit *a)
{
    if (c->method->drop == rpc__auth_drop) sodium_memzero(a->data, a->data_bytes); /* a password */
    audit_keys_deinit(&a->keys);
    alloc_free(c->t->alloc, a, sizeof *a + a->data_bytes);
}

/* Returns whether the result has an operation of the kind. */
static bool has_op(const struct apply_result *result, enum apply_op_kind kind)
{
    for (size_t i = 0; i < result->op_count; i++) {
        if (result->ops[i].kind == kind) return true;
    }
    return false;
}

/* Such a request is a txn that succeeds and writes; the others are attempts. */
static bool origin_took_effect(const struct apply_result *result)
{
    return (has_op(result, APPLY_OP_PUT) || has_op(result, APPLY_OP_DELETE_RANGE)) &&
           result->ops[0].succeeded;
}

/* `result` is that of a success, or NULL. */
static void find_keys(struct rpc_audit *a, const struct apply_result *result)
{
    const struct rpc_origin *o = &a->origin;
    struct audit_key key = {.op = AUDIT_PUT, .key = o->key, .recursive = o->recursive};
    if (o->reads || o->deletes) key.op = o->reads ? AUDIT_GET : AUDIT_DELETE;
    a->has_keys = true;
    if (o->method == NULL) {
        if (!audit_keys_add_request(&a->keys, a->rule->type, a->record.request, result))
            a->record.type = a->rule->type;
    } else if (result == NULL || origin_took_effect(result)) {
        audit_keys_add(&a->keys, &key);
    }
}

static void write_line(const struct rpc_call *c, struct rpc_audit *a)
{
    struct audit *log = c->t->member->audit;
    if (!a->has_keys) find_keys(a, NULL);
    a->record.user = a->origin.method != NULL ? a->origin.user : c->id.who.user;
    a->record.keys = buf_bytes(&a->keys.json);
    a->record.keys_omitted = a->keys.omitted;
    if (a->keys.writer.rc < 0) {
        audit_drop(log);
    } else {
        audit_write(log, &a->record);
    }
}

/* --- whether a call gets a line --------------------------------------------------------------- */

static bool changes_alarms(const struct rpc_call *c, struct bytes request)
{
    ProtobufCMessage *m = NULL;
    struct arena arena;
    arena_init(&arena, c->t->alloc, SIZE_MAX / 2);
    int rc = pb_unpack(&etcdserverpb__alarm_request__descriptor, request, &arena, &m, NULL);
    bool lists = rc == 0 && ((const Etcdserverpb__AlarmRequest *)(const void *)m)->action ==
                                ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
    arena_deinit(&arena);
    return !lists;
}

static bool is_wanted(const struct rpc_call *c, struct rpc_audit *a)
{
    bool writes = audit_wants_writes(c->t->member->audit);
    switch (a->rule->when) {
    case NEVER: return false;
    case ALWAYS: return true;
    case WITH_WRITES: return writes;
    case BY_ACTION: return changes_alarms(c, a->record.request);
    case BY_KEYS: break;
    }
    if (c->timed.request == RPC_REQUEST_READONLY_TXN) return false;
    if (!a->has_keys) find_keys(a, NULL);
    return a->keys.writer.rc < 0 || a->keys.deletes_range || (writes && a->keys.writes);
}

/* A write over the quota proposes the alarm in its place; that entry is the server's own. */
static bool raises_nospace(const struct rpc_call *c)
{
    return c->timed.request == RPC_REQUEST_ALARM && c->method->handle != rpc__alarm;
}

static bool has_written(const struct rpc_audit *a)
{
    return (a->rule->when == BY_KEYS || a->rule->when == WITH_WRITES) && a->applied &&
           a->wait_rc == 0;
}

/* The outcome is what became of the request, whatever its client has heard. For a client that has
 * gone, or a write whose response could not be made, it is that of the wait. */
static void settle(struct rpc_audit *a)
{
    struct audit_record *r = &a->record;
    if (has_written(a)) return;
    r->error = a->error;
    if (a->code != GRPC_OK && a->error[0] == '\0') {
        r->error = a->acted ? err_text(a->wait_rc) : "the client has gone";
        if (a->acted) a->code = err_grpc_code(a->wait_rc);
    }
    bool unsure = a->code == GRPC_UNAVAILABLE || a->code == GRPC_DEADLINE_EXCEEDED ||
                  a->wait_rc == E_LEADER_TRANSFER_TIMEOUT;
    if (a->code == GRPC_PERMISSION_DENIED) r->outcome = AUDIT_DENIED;
    if (a->code == GRPC_OK || r->outcome == AUDIT_DENIED) return;
    r->outcome = unsure && a->acted && !a->applied ? AUDIT_UNKNOWN : AUDIT_FAILED;
}

/* --- the life of a call ----------------------------------------------------------------------- */

void rpc__audit_begin(struct rpc_call *c, struct bytes msg)
{
    if (c->method->kind == GRPC_BIDI) return; /* its denials are written at once */
    ASSERT(c->account.audit == NULL);
    const struct rule *rule = rule_of(c);
    struct rpc_audit *a = c->account.audit = record_new(c, rule, msg);
    bool likely = rule->when != NEVER &&
                  (rule->when != WITH_WRITES || audit_wants_writes(c->t->member->audit));
    /* A connection that was reset has no address any more. */
    if (a != NULL && likely) rpc__address(c, a->address);
}

void rpc__audit_denial(struct rpc_call *c, int rc)
{
    struct rpc_audit *a = c->account.audit;
    if (c->method->kind == GRPC_BIDI)
        a = record_new(c, rule_of(c), c->t->handling == c ? c->t->message : BYTES_EMPTY);
    if (a == NULL) return;
    if (a->address[0] == '\0') rpc__address(c, a->address);
    a->record.outcome = AUDIT_DENIED;
    a->record.error = err_text(rc);
    if (a == c->account.audit) return;
    write_line(c, a);
    record_free(c, a);
}

void rpc__audit_ask(struct rpc_call *c)
{
    struct rpc_wait *w = &c->job.wait;
    w->waiter.audited = !raises_nospace(c);
    c->account.audit->asking = w->waiter.audited && w->ask != RPC_ASK_READ &&
                               w->ask != RPC_ASK_COMMIT && w->ask != RPC_ASK_LEASE;
}

void rpc__audit_resume(struct rpc_call *c)
{
    struct rpc_audit *a = c->account.audit;
    const struct apply_result *result = c->job.wait.result;
    if (!a->asking) return;
    a->asking = false;
    a->acted = true;
    a->applied = result != NULL;
    a->wait_rc = c->job.wait.rc;
    a->record.member = c->job.wait.member;
    /* Its client may have gone, so that no response reports the denial. */
    if (rpc__is_denial(c, a->wait_rc)) a->record.outcome = AUDIT_DENIED;
    if (result == NULL || a->wait_rc < 0) return;
    if (result->revision > 0) a->record.revision = result->revision;
    if (a->rule->when != BY_KEYS) return;
    /* Most transactions delete nothing, and need not be decoded again. */
    a->has_keys = true;
    if (audit_wants_writes(c->t->member->audit) || has_op(result, APPLY_OP_DELETE_RANGE))
        find_keys(a, result);
}

void rpc__audit_end(struct rpc_call *c, enum grpc_code code, const char *text)
{
    struct rpc_audit *a = c->account.audit;
    a->code = code;
    if (code != GRPC_OK) (void)snprintf(a->error, sizeof a->error, "%s", text);
}

void rpc__audit_release(struct rpc_call *c)
{
    struct rpc_audit *a = c->account.audit;
    settle(a);
    if (a->record.outcome == AUDIT_DENIED || is_wanted(c, a)) write_line(c, a);
    record_free(c, a);
}
