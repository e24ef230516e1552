/* The model's permissions: root, and one user with one role. */
#include "ref.h"
#include "sim.h"

static bool is_root(const struct auth_caller *who)
{
    return bytes_eq(who->user, AUTH_ROOT);
}

bool ref_may(const struct ref_auth *a, const struct auth_caller *who, enum auth_right right,
             struct bytes key, struct bytes end)
{
    if (!a->enabled) return true;
    if (who->revision < a->revision) return false;
    if (is_root(who)) return true;
    int last = end.len == 0 ? key.data[0] : end.data[0] - (end.len == 1);
    bool may = a->user_has_role;
    for (int area = key.data[0]; area <= last; area++)
        may &= a->rights[area - 'a'] >> right & 1;
    return may;
}

bool ref__may_lease(const struct ref *r, const struct auth_caller *who, int64_t lease)
{
    bool may = true;
    for (size_t i = 0; lease != 0 && !is_root(who) && i < r->key_count; i++) {
        const struct ref_key *k = &r->keys[i];
        const struct ref_change *c = ref_get(r, k, r->now.revision);
        if (c != NULL && c->lease == lease)
            may &= ref_may(&r->now.auth, who, AUTH_WRITE, bytes_of(k->name, k->len), BYTES_EMPTY);
    }
    return may;
}

static bool may_change(const struct ref_auth *a, const struct auth_caller *who, struct bytes key,
                       struct bytes end, bool prev_kv)
{
    return ref_may(a, who, AUTH_WRITE, key, end) &&
           (!prev_kv || ref_may(a, who, AUTH_READ, key, end));
}

static bool may_op(const struct ref *r, const struct ref_auth *a, const struct auth_caller *who,
                   const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
        const Etcdserverpb__PutRequest *p = op->request_put;
        return may_change(a, who, ref_bytes(p->key), BYTES_EMPTY, p->prev_kv) &&
               ref__may_lease(r, who, p->lease);
    }
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
        const Etcdserverpb__RangeRequest *q = op->request_range;
        return ref_may(a, who, AUTH_READ, ref_bytes(q->key), ref_bytes(q->range_end));
    }
    const Etcdserverpb__DeleteRangeRequest *d = op->request_delete_range;
    return may_change(a, who, ref_bytes(d->key), ref_bytes(d->range_end), d->prev_kv);
}

bool ref_may_txn(const struct ref *r, const struct ref_auth *a, const struct auth_caller *who,
                 const Etcdserverpb__TxnRequest *txn)
{
    bool may = true;
    if (!a->enabled) return true;
    for (size_t i = 0; i < txn->n_compare; i++)
        may &= ref_may(a, who, AUTH_READ, ref_bytes(txn->compare[i]->key), BYTES_EMPTY);
    for (size_t i = 0; i < txn->n_success; i++)
        may &= may_op(r, a, who, txn->success[i]);
    for (size_t i = 0; i < txn->n_failure; i++)
        may &= may_op(r, a, who, txn->failure[i]);
    return may;
}

/* --- changes ---------------------------------------------------------------------------------- */

/* Sets `*flag` as a new revision. If it has the value already, returns `same` instead. */
static int set(struct ref_auth *a, bool *flag, bool value, int same)
{
    if (*flag == value) return same;
    *flag = value;
    a->revision++;
    return 0;
}

static int grant_role(struct ref_auth *a, const Etcdserverpb__AuthUserGrantRoleRequest *q)
{
    if (strcmp(q->user, "root") == 0)
        return a->has_root ? set(a, &a->root_has_role, true, 0) : E_INVAL;
    return a->has_user && a->has_role ? set(a, &a->user_has_role, true, 0) : E_INVAL;
}

static int set_rights(struct ref *r, ProtobufCBinaryData key, uint8_t rights)
{
    struct ref_auth *a = &r->now.auth;
    uint8_t *held = &a->rights[key.data[0] - 'a'];
    if (!a->has_role || (rights == 0 && *held == 0)) return E_INVAL;
    r->counts[COUNT_REVOKED_PERMISSIONS] += a->enabled && (*held & ~rights) != 0;
    *held = rights;
    a->revision++;
    return 0;
}

static int change(struct ref *r, const Etcdserverpb__InternalRaftRequest *req)
{
    struct ref_auth *a = &r->now.auth;
    if (req->auth_user_add != NULL) {
        bool root = strcmp(req->auth_user_add->name, "root") == 0;
        return set(a, root ? &a->has_root : &a->has_user, true, E_INVAL);
    }
    if (req->auth_role_add != NULL) return set(a, &a->has_role, true, E_INVAL);
    if (req->auth_user_grant_role != NULL) return grant_role(a, req->auth_user_grant_role);
    if (req->auth_user_revoke_role != NULL) return set(a, &a->user_has_role, false, E_INVAL);
    if (req->auth_disable != NULL) return set(a, &a->enabled, false, 0);
    if (req->auth_enable != NULL) {
        a->enabled = a->root_has_role;
        return a->enabled ? 0 : E_INVAL;
    }
    if (req->auth_role_revoke_permission != NULL)
        return set_rights(r, req->auth_role_revoke_permission->key, 0);
    const Authpb__Permission *p = req->auth_role_grant_permission->perm;
    return set_rights(r, p->key, (uint8_t)(p->permtype + 1));
}

int ref__change_auth(struct ref *r, const struct auth_caller *who,
                     const Etcdserverpb__InternalRaftRequest *req)
{
    bool ours = req->auth_user_add || req->auth_role_add || req->auth_user_grant_role ||
                req->auth_user_revoke_role || req->auth_disable || req->auth_enable ||
                req->auth_role_revoke_permission || req->auth_role_grant_permission;
    if (!ours) return E_NOTFOUND;
    return r->now.auth.enabled && !is_root(who) ? E_INVAL : change(r, req);
}
