/* The model's permissions: root, one user with one role, and a guest who sends nothing. */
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
    if (end.len == 1 && end.data[0] == 0) return false; /* from a key on */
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

struct request {
    const struct ref *r;
    const struct ref_auth *a;
    const struct auth_caller *who;
};

static bool may_part(const void *arg, const Etcdserverpb__Compare *c,
                     const Etcdserverpb__RequestOp *op)
{
    const struct ref *r = ((const struct request *)arg)->r;
    const struct ref_auth *a = ((const struct request *)arg)->a;
    const struct auth_caller *who = ((const struct request *)arg)->who;
    if (c != NULL) return ref_may(a, who, AUTH_READ, ref_bytes(c->key), ref_bytes(c->range_end));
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
    return !a->enabled || ref__every_part(txn, may_part, &(struct request){r, a, who});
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

/* --- the guest -------------------------------------------------------------------------------- */

/* A change that succeeds is a new revision, even if nothing differs afterwards. */
static int touch(struct ref_auth *a)
{
    a->revision++;
    return 0;
}

static int change_guest_user(struct ref_auth *a, const Etcdserverpb__InternalRaftRequest *req)
{
    struct ref_guest *g = &a->guest;
    if (req->auth_user_add != NULL) {
        const Authpb__UserAddOptions *o = req->auth_user_add->options;
        if (!g->has_user) g->no_password = o != NULL && o->no_password;
        return set(a, &g->has_user, true, E_INVAL);
    }
    if (!g->has_user) return E_INVAL;
    if (req->authenticate != NULL) return a->enabled && !g->no_password ? 0 : E_INVAL;
    if (req->auth_user_change_password != NULL) return touch(a);
    if (req->auth_user_grant_role != NULL)
        return g->has_role ? set(a, &g->user_has_role, true, 0) : E_INVAL;
    if (req->auth_user_revoke_role != NULL) return set(a, &g->user_has_role, false, E_INVAL);
    if (req->auth_user_get != NULL) return 0;
    g->has_user = g->user_has_role = false;
    return touch(a);
}

static int change_guest_role(struct ref_auth *a, const Etcdserverpb__InternalRaftRequest *req)
{
    struct ref_guest *g = &a->guest;
    const Etcdserverpb__AuthRoleRevokePermissionRequest *revoke = req->auth_role_revoke_permission;
    if (req->auth_role_add != NULL) return set(a, &g->has_role, true, E_INVAL);
    if (!g->has_role) return E_INVAL;
    if (req->auth_role_get != NULL) return 0;
    if (revoke != NULL) {
        const bool matches = bytes_eq(ref_bytes(revoke->key), bytes_str("a")) &&
                             bytes_eq(ref_bytes(revoke->range_end), bytes_str("b"));
        return matches ? set(a, &g->role_has_right, false, E_INVAL) : E_INVAL;
    }
    g->role_has_right = req->auth_role_grant_permission != NULL;
    if (req->auth_role_delete != NULL) g->has_role = g->user_has_role = false;
    return touch(a);
}

/* Returns the request of the Auth service, and its field; NULL if there is none. */
static const ProtobufCMessage *auth_request(const Etcdserverpb__InternalRaftRequest *req,
                                            uint32_t *field)
{
    const ProtobufCMessageDescriptor *all = req->base.descriptor;
    for (const ProtobufCFieldDescriptor *f = all->fields; f < all->fields + all->n_fields; f++) {
        if (f->id < FIELD_AUTH_ENABLE || f->id > FIELD_ROLE_REVOKE_PERMISSION) continue;
        const ProtobufCMessage *m = *(ProtobufCMessage *const *)((const uint8_t *)req + f->offset);
        *field = f->id;
        if (m != NULL) return m;
    }
    return NULL;
}

/* The first field of each request, if it has one, is the name of a user or of a role. */
int ref__change_auth(struct ref *r, const struct auth_caller *who,
                     const Etcdserverpb__InternalRaftRequest *req)
{
    uint32_t field = 0;
    const ProtobufCMessage *m = auth_request(req, &field);
    if (m == NULL || req->auth_status != NULL) return 0;
    if (r->now.auth.enabled && !is_root(who) && req->authenticate == NULL) return E_INVAL;
    if (req->auth_user_list != NULL || req->auth_role_list != NULL) return 0;
    if (m->descriptor->n_fields == 0) return change(r, req);
    const char *name = *(char *const *)((const uint8_t *)m + m->descriptor->fields[0].offset);
    if (strcmp(name, REF_GUEST) != 0) return change(r, req);
    return field < FIELD_ROLE_ADD ? change_guest_user(&r->now.auth, req)
                                  : change_guest_role(&r->now.auth, req);
}
