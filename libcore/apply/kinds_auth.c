/* The entries of the Auth service. Each is a start() of the table in kinds.c.
 *
 * A response is not built here: the result holds the version after the entry, and the io thread
 * reads what it shows from that. */
#include "apply/apply_int.h"
#include "pb/unpack.h"

/* Ends a request that succeeded. */
static int succeed(struct apply *a)
{
    if (a->result == NULL) return 0;
    a->result->auth = auth_ref(a->auth);
    return apply__empty_answer(a);
}

static int refuse(struct apply *a, int error)
{
    ASSERT(error < 0);
    a->answer = error;
    return 0;
}

static int write_row(void *arg, enum table t, struct bytes key, const struct bytes *value)
{
    return value == NULL ? mvcc_table_del(arg, t, key) : mvcc_table_put(arg, t, key, *value);
}

static int change(struct apply *a, const struct auth_change *c)
{
    struct auth *next = NULL;
    int rc = auth_check_root(a->auth, &a->request.caller);
    if (rc == 0) rc = auth_change(a->auth, c, &next);
    if (rc < 0) return rc == E_NOMEM ? rc : refuse(a, rc);
    rc = auth_diff(a->auth, next, write_row, a->config.mvcc);
    auth_unref(a->auth);
    a->auth = next;
    if (rc < 0) return rc;
    const bool deletes = c->kind == AUTH_USER_DELETE || c->kind == AUTH_ROLE_DELETE;
    /* See apply/bad_value.h. */
    if (deletes && (c->user.len > AUTH_NAME_BYTES_MAX || c->role.len > AUTH_NAME_BYTES_MAX))
        a->out->force_snapshot = true;
    struct auth_live *live = a->config.auth_live;
    /* Also when the hash is the same as before, and before a thread can see the new version. */
    if (live != NULL && c->kind == AUTH_USER_CHANGE_PASSWORD) auth_live_drop_tokens(live, c->user);
    if (live != NULL) auth_live_publish(live, next);
    return succeed(a);
}

int apply__auth_enable(struct apply *a, const void *msg)
{
    return change(a, &(struct auth_change){.kind = AUTH_ENABLE});
}

int apply__auth_disable(struct apply *a, const void *msg)
{
    return change(a, &(struct auth_change){.kind = AUTH_DISABLE});
}

int apply__auth_status(struct apply *a, const void *msg)
{
    return succeed(a);
}

/* The member that proposed the login has verified the password. */
int apply__authenticate(struct apply *a, const void *msg)
{
    const Etcdserverpb__InternalAuthenticateRequest *r = msg;
    if (!auth_enabled(a->auth)) return refuse(a, E_AUTH_NOT_ENABLED);
    const struct auth_user *u = auth_user_find(a->auth, pb_string(r->name));
    if (u == NULL || u->no_password) return refuse(a, E_AUTH_FAILED);
    uint64_t index = a->entry.index - 1;
    if (a->result != NULL) a->result->token_index = index;
    struct auth_live *live = a->config.auth_live;
    int rc = 0;
    if (live != NULL) {
        rc = (a->result != NULL ? auth_live_add_token : auth_live_learn_token)(
            live, index, pb_string(r->simple_token), u->name, a->now_ns);
    }
    return rc < 0 ? rc : succeed(a);
}

/* ---- users ---- */

enum { HASH_TEXT_BYTES_MAX = 256 };

/* Only etcd 3.4 and older proposed a password without hashing it. As in upstream, each member then
 * draws a salt of its own. If no hash can be made, the stored one matches nothing. */
static int change_with_password(struct apply *a, const struct auth_change *c, const char *password)
{
    const struct bytes clear = pb_string(password);
    if (c->hash_base64.len > 0 || c->no_password || clear.len == 0) return change(a, c);
    struct auth_live *live = a->config.auth_live;
    struct buf hash;
    buf_init(&hash, a->config.alloc, HASH_TEXT_BYTES_MAX);
    int rc = live != NULL ? auth_live_hash(live, clear, &hash) : E_UNSUPPORTED;
    if (rc == E_UNSUPPORTED) {
        LOG(a->config.log, LOG_WARN,
            "an entry holds a password that is not hashed; set the user's password again",
            LOGF_UINT("index", a->entry.index));
        rc = 0;
    }
    struct auth_change hashed = *c;
    hashed.hash_base64 = buf_bytes(&hash);
    if (rc == 0) rc = change(a, &hashed);
    buf_deinit(&hash);
    return rc;
}

int apply__auth_user_add(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthUserAddRequest *r = msg;
    const struct auth_change c = {.kind = AUTH_USER_ADD,
                                  .user = pb_string(r->name),
                                  .hash_base64 = pb_string(r->hashedpassword),
                                  .no_password = r->options != NULL && r->options->no_password};
    return change_with_password(a, &c, r->password);
}

int apply__auth_user_change_password(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *r = msg;
    const struct auth_change c = {.kind = AUTH_USER_CHANGE_PASSWORD,
                                  .user = pb_string(r->name),
                                  .hash_base64 = pb_string(r->hashedpassword)};
    return change_with_password(a, &c, r->password);
}

int apply__auth_user_delete(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthUserDeleteRequest *r = msg;
    return change(a, &(struct auth_change){.kind = AUTH_USER_DELETE, .user = pb_string(r->name)});
}

int apply__auth_user_grant_role(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthUserGrantRoleRequest *r = msg;
    return change(a, &(struct auth_change){.kind = AUTH_USER_GRANT_ROLE,
                                           .user = pb_string(r->user),
                                           .role = pb_string(r->role)});
}

int apply__auth_user_revoke_role(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthUserRevokeRoleRequest *r = msg;
    return change(a, &(struct auth_change){.kind = AUTH_USER_REVOKE_ROLE,
                                           .user = pb_string(r->name),
                                           .role = pb_string(r->role)});
}

/* Users may look at themselves. */
int apply__auth_user_get(struct apply *a, const void *msg)
{
    struct bytes name = pb_string(((const Etcdserverpb__AuthUserGetRequest *)msg)->name);
    int rc = auth_check_root(a->auth, &a->request.caller);
    if (rc < 0 && !bytes_eq(name, a->request.caller.user)) return refuse(a, rc);
    a->result->user = auth_user_find(a->auth, name);
    return a->result->user == NULL ? refuse(a, E_USER_NOT_FOUND) : succeed(a);
}

int apply__auth_list(struct apply *a, const void *msg)
{
    int rc = auth_check_root(a->auth, &a->request.caller);
    return rc < 0 ? refuse(a, rc) : succeed(a);
}

/* ---- roles ---- */

int apply__auth_role_add(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthRoleAddRequest *r = msg;
    return change(a, &(struct auth_change){.kind = AUTH_ROLE_ADD, .role = pb_string(r->name)});
}

int apply__auth_role_delete(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthRoleDeleteRequest *r = msg;
    return change(a, &(struct auth_change){.kind = AUTH_ROLE_DELETE, .role = pb_string(r->role)});
}

int apply__auth_role_grant_permission(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthRoleGrantPermissionRequest *r = msg;
    struct auth_change c = {.kind = AUTH_ROLE_GRANT, .role = pb_string(r->name)};
    struct auth_perm perm;
    if (r->perm != NULL) {
        perm = (struct auth_perm){.type = (int32_t)r->perm->permtype,
                                  .key = apply__bytes(r->perm->key),
                                  .range_end = apply__bytes(r->perm->range_end)};
        c.perm = &perm;
    }
    return change(a, &c);
}

int apply__auth_role_revoke_permission(struct apply *a, const void *msg)
{
    const Etcdserverpb__AuthRoleRevokePermissionRequest *r = msg;
    struct auth_perm perm = {.key = apply__bytes(r->key), .range_end = apply__bytes(r->range_end)};
    return change(a, &(struct auth_change){
                         .kind = AUTH_ROLE_REVOKE, .role = pb_string(r->role), .perm = &perm});
}

/* Users may look at their own roles. */
int apply__auth_role_get(struct apply *a, const void *msg)
{
    struct bytes name = pb_string(((const Etcdserverpb__AuthRoleGetRequest *)msg)->role);
    const struct auth_user *caller = auth_user_find(a->auth, a->request.caller.user);
    int rc = auth_check_root(a->auth, &a->request.caller);
    if (rc < 0 && (caller == NULL || !auth_user_has_role(caller, name))) return refuse(a, rc);
    a->result->role = auth_role_find(a->auth, name);
    return a->result->role == NULL ? refuse(a, E_ROLE_NOT_FOUND) : succeed(a);
}
