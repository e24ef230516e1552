/* The Auth service. Every request becomes an entry, and apply decides whether its caller may make
 * it. A password is hashed or verified first, on a thread of the login pool, and is never part of
 * an entry. */
#include "rpc/rpc_int.h"

#include <inttypes.h>
#include <sodium.h>

#include "base/assert.h"
#include "base/text.h"
#include "bbolt/bbolt.h"
#include "pb/describe.h"
#include "pb/login.h"
#include "pb/unpack.h"

/* Fields of InternalRaftRequest. */
enum {
    RAFT_ENABLE = 1000,
    RAFT_DISABLE = 1011,
    RAFT_AUTHENTICATE = 1012,
    RAFT_STATUS = 1013,
    RAFT_USER_ADD = 1100,
    RAFT_USER_DELETE = 1101,
    RAFT_USER_GET = 1102,
    RAFT_USER_CHANGE_PASSWORD = 1103,
    RAFT_USER_GRANT_ROLE = 1104,
    RAFT_USER_REVOKE_ROLE = 1105,
    RAFT_USER_LIST = 1106,
    RAFT_ROLE_LIST = 1107,
    RAFT_ROLE_ADD = 1200,
    RAFT_ROLE_DELETE = 1201,
    RAFT_ROLE_GET = 1202,
    RAFT_ROLE_GRANT_PERMISSION = 1203,
    RAFT_ROLE_REVOKE_PERMISSION = 1204
};

/* Fields of the responses: each has at most one after its header, but for AuthStatusResponse. */
enum { RESPONSE_BODY = 2, STATUS_REVISION = 3 };

enum {
    TOKEN_LETTERS = 16,
    DESCRIPTION_BYTES_MAX = 512,
    EMPTY_LOGINS_PER_SECOND = 1, /* that are logged */
    /* Of a request that waits for the pool, which bounds the memory of a full queue. */
    QUEUED_BYTES_MAX = 64 * 1024
};

/* ---- responses ---- */

static int put_names(const struct auth *a, bool users, struct buf *out)
{
    int rc = 0;
    size_t count = users ? auth_user_count(a) : auth_role_count(a);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        struct bytes name = users ? auth_user_at(a, i)->name : auth_role_at(a, i)->name;
        rc = pb_put_bytes(out, RESPONSE_BODY, name);
    }
    return rc;
}

static int put_roles(const struct auth_user *u, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < u->role_count; i++) {
        rc = pb_put_bytes(out, RESPONSE_BODY, u->roles[i]);
    }
    return rc;
}

static int put_perms(const struct auth_role *r, struct buf *out)
{
    if (bytes_eq(r->name, AUTH_ROOT)) {
        const struct auth_perm all = {.type = AUTH_READWRITE, .range_end = bytes_of("", 1)};
        return auth_perm_put(&all, RESPONSE_BODY, out);
    }
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < r->perm_count; i++) {
        rc = auth_perm_put(&r->perms[i], RESPONSE_BODY, out);
    }
    return rc;
}

static int put_status(const struct auth *a, struct buf *out)
{
    int rc = auth_enabled(a) ? pb_put_uint(out, RESPONSE_BODY, 1) : 0;
    return rc < 0 ? rc : pb_put_uint(out, STATUS_REVISION, auth_revision(a));
}

/* Returns the request in the call's entry, and its field number. */
static struct pb_field proposed(const struct rpc_call *c)
{
    struct pb_reader r = pb_reader_of(rcbuf_bytes(c->timed.entry));
    struct pb_field f = {.number = 0};
    while (f.number < RAFT_ENABLE) {
        int rc = pb_next(&r, &f);
        ASSERT(rc == 1);
    }
    return f;
}

static void log_change(struct rpc_call *c, const struct pb_field *request)
{
    const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field(
        &etcdserverpb__internal_raft_request__descriptor, request->number);
    struct buf text;
    buf_init(&text, c->t->alloc, INT32_MAX);
    int rc = pb_describe(field->descriptor, request->data, DESCRIPTION_BYTES_MAX, &text);
    if (rc == 0) rc = buf_put_u8(&text, 0);
    rpc__log_change(c, rc == 0 ? (const char *)text.data : "");
    buf_deinit(&text);
}

/* The leader takes the caller's name off an entry if the login may have ended on the entry's way
 * (node/node_raft_logins.c). Apply also uses E_USER_EMPTY for a UserAdd without a name. */
static int explain_missing_user(struct rpc_call *c)
{
    const struct pb_field request = proposed(c);
    const bool unnamed = request.number == RAFT_USER_ADD && pb_last(request.data, 1).len == 0;
    if (unnamed || c->id.who.user.len == 0) return E_USER_EMPTY;
    const int rc = rpc__identify(c);
    return rc < 0 ? rc : E_AUTH_OLD_REVISION;
}

/* Returns the error of an applied request; without one, starts the response with its header. */
static int begin_response(struct rpc_call *c)
{
    const struct apply_result *r = c->job.wait.result;
    int rc = c->job.wait.rc < 0 ? c->job.wait.rc : r->error;
    if (rc < 0) return rc == E_USER_EMPTY ? explain_missing_user(c) : rc;
    const struct rpc_header header = rpc__header(c->t, r->revision);
    buf_reset(&c->t->out);
    return rpc__header_put(&header, &c->t->out);
}

static void end_response(struct rpc_call *c, int rc)
{
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        rpc__reply(c, buf_bytes(&c->t->out));
    }
}

static int put_body(struct rpc_call *c, struct buf *out)
{
    const struct apply_result *r = c->job.wait.result;
    const struct pb_field request = proposed(c);
    switch (request.number) {
    case RAFT_STATUS: return put_status(r->auth, out);
    case RAFT_USER_GET: return put_roles(r->user, out);
    case RAFT_ROLE_GET: return put_perms(r->role, out);
    case RAFT_USER_LIST: return put_names(r->auth, true, out);
    case RAFT_ROLE_LIST: return put_names(r->auth, false, out);
    default: log_change(c, &request); return 0;
    }
}

static void applied(struct rpc_call *c)
{
    int rc = begin_response(c);
    end_response(c, rc < 0 ? rc : put_body(c, &c->t->out));
}

/* ---- requests without a password ---- */

#define PLAIN(name, field)                                                                         \
    void rpc__auth_##name(struct rpc_call *c, struct bytes msg)                                    \
    {                                                                                              \
        const void *q = rpc__unpack(c, &etcdserverpb__auth_##name##_request__descriptor, msg);     \
        if (q != NULL) rpc__propose(c, RPC_ASK_PROPOSE, (field), q, applied);                      \
    }

PLAIN(enable, RAFT_ENABLE)
PLAIN(disable, RAFT_DISABLE)
PLAIN(status, RAFT_STATUS)
PLAIN(user_get, RAFT_USER_GET)
PLAIN(user_list, RAFT_USER_LIST)
PLAIN(user_grant_role, RAFT_USER_GRANT_ROLE)
PLAIN(role_get, RAFT_ROLE_GET)
PLAIN(role_list, RAFT_ROLE_LIST)

/* A name is the key of a row. Upstream exits at one that bbolt cannot store, and no snapshot of
 * ours could hold it. On false, the call has failed. */
static bool accepts_new_name(struct rpc_call *c, const char *name)
{
    _Static_assert(AUTH_NAME_BYTES_MAX == BBOLT_KEY_BYTES_MAX, "the message names it too");
    if (strlen(name) <= AUTH_NAME_BYTES_MAX) return true;
    rpc__fail_text(c, GRPC_INVALID_ARGUMENT,
                   "etcdserver: the name of a user or role exceeds 32768 bytes");
    return false;
}

void rpc__auth_role_add(struct rpc_call *c, struct bytes msg)
{
    const Etcdserverpb__AuthRoleAddRequest *q =
        rpc__unpack(c, &etcdserverpb__auth_role_add_request__descriptor, msg);
    if (q != NULL && accepts_new_name(c, q->name))
        rpc__propose(c, RPC_ASK_PROPOSE, RAFT_ROLE_ADD, &q->base, applied);
}

/* ---- granting a permission ---- */

static enum auth_grant grant_effect(const struct auth *a,
                                    const Etcdserverpb__AuthRoleGrantPermissionRequest *q)
{
    const struct auth_role *role = auth_role_find(a, pb_string(q->name));
    if (role == NULL || q->perm == NULL) return AUTH_GRANT_EXACT; /* apply refuses it */
    const struct auth_perm perm = {(int32_t)q->perm->permtype,
                                   bytes_of(q->perm->key.data, q->perm->key.len),
                                   bytes_of(q->perm->range_end.data, q->perm->range_end.len)};
    return auth_grant_effect(role, &perm);
}

#define REGRANT "revoke the permission on this range, and then grant it again"

/* Another change of the role may have come between the check and the entry. */
static void granted(struct rpc_call *c)
{
    const struct pb_field request = proposed(c);
    const struct apply_result *r = c->job.wait.result;
    if (c->job.wait.rc == 0 && r->error == 0) {
        const void *q = rpc__unpack(
            c, &etcdserverpb__auth_role_grant_permission_request__descriptor, request.data);
        if (q == NULL) return;
        if (grant_effect(r->auth, q) == AUTH_GRANT_CONFLICTS) {
            log_change(c, &request);
            rpc__fail_text(c, GRPC_ABORTED,
                           "etcdserver: the permission was granted, but a concurrent change has "
                           "left the role the same range with another type; " REGRANT);
            return;
        }
    }
    applied(c);
}

static void reply_held(struct rpc_call *c)
{
    const struct rpc_header header = rpc__header(c->t, mvcc_revision(c->t->member->mvcc));
    buf_reset(&c->t->out);
    end_response(c, rpc__header_put(&header, &c->t->out));
}

/* Apply must store what upstream's members store, so a grant that would leave the range twice is
 * not proposed. Revoking it first would take a second entry, and the role's users would lack the
 * permission between the two, or for good if the member failed. */
void rpc__auth_role_grant_permission(struct rpc_call *c, struct bytes msg)
{
    const Etcdserverpb__AuthRoleGrantPermissionRequest *q =
        rpc__unpack(c, &etcdserverpb__auth_role_grant_permission_request__descriptor, msg);
    if (q == NULL) return;
    const int rc = rpc__catch_up(c, msg);
    if (rc < 0) rpc__fail(c, rc);
    if (rc != 0) return;
    const bool may_know = rpc__permit_root(c) == 0 && c->t->auth.version != NULL;
    switch (may_know ? grant_effect(c->t->auth.version, q) : AUTH_GRANT_EXACT) {
    case AUTH_GRANT_EXACT:
        rpc__propose(c, RPC_ASK_PROPOSE, RAFT_ROLE_GRANT_PERMISSION, &q->base, granted);
        break;
    case AUTH_GRANT_HELD: reply_held(c); break;
    case AUTH_GRANT_CONFLICTS:
        rpc__fail_text(c, GRPC_FAILED_PRECONDITION,
                       "etcdserver: the role has this range with another type, which a grant "
                       "would not replace; " REGRANT);
        break;
    }
}

/* ---- removals ---- */

/* Encodes a request that has only strings and bytes, as pb_pack() would but with the whole of each
 * string. Errors: those of buf_reserve(). */
static int put_removal(const ProtobufCMessage *q, struct buf *out)
{
    int rc = 0;
    for (unsigned i = 0; i < q->descriptor->n_fields && rc == 0; i++) {
        const ProtobufCFieldDescriptor *f = &q->descriptor->fields[i];
        const void *at = (const char *)q + f->offset;
        const ProtobufCBinaryData *binary = at;
        const bool is_text = f->type == PROTOBUF_C_TYPE_STRING;
        ASSERT(is_text || f->type == PROTOBUF_C_TYPE_BYTES);
        const struct bytes value = is_text ? pb_string(*(char *const *)at)
                                           : bytes_of(binary->data, binary->len);
        if (value.len > 0) rc = pb_put_bytes(out, f->id, value);
    }
    return rc;
}

/* Upstream stores names that contain NUL. Other requests refuse them, but they can be removed. */
static void propose_removal(struct rpc_call *c, const ProtobufCMessageDescriptor *d, uint32_t field,
                            struct bytes msg)
{
    struct pb_bounds bounds = pb_bounds_default;
    bounds.zero_bytes = true;
    const struct pb_unpack_opts opts = {.bounds = &bounds, .alias = true};
    ProtobufCMessage *q = NULL;
    buf_reset(&c->t->out);
    int rc = pb_unpack_opts(d, msg, &opts, &c->t->scratch, &q, NULL);
    if (rc == 0) rc = put_removal(q, &c->t->out);
    if (rc == 0) {
        rpc__propose_encoded(c, field, buf_bytes(&c->t->out), applied);
    } else if (rpc__unpack(c, d, msg) != NULL) { /* which reports a malformed request */
        rpc__fail(c, rc);
    }
}

#define REMOVAL(name, field)                                                                       \
    void rpc__auth_##name(struct rpc_call *c, struct bytes msg)                                    \
    {                                                                                              \
        propose_removal(c, &etcdserverpb__auth_##name##_request__descriptor, (field), msg);        \
    }

REMOVAL(user_delete, RAFT_USER_DELETE)
REMOVAL(user_revoke_role, RAFT_USER_REVOKE_ROLE)
REMOVAL(role_delete, RAFT_ROLE_DELETE)
REMOVAL(role_revoke_permission, RAFT_ROLE_REVOKE_PERMISSION)

/* ---- work for the login pool ---- */

struct password_job {
    struct login_job job; /* first */
    struct rpc_call *c;
    struct arena arena;
    ProtobufCMessage *request;
    char *password; /* in `request` */
    size_t password_len;
    struct auth *version;         /* of a login: holds `user` */
    const struct auth_user *user; /* of a login */
    struct bytes verified;        /* the hash that the pool verifies, unless `hashes` */
    bool hashes;                  /* the pool computes `hash` */
    char hash[LOGIN_HASH_BYTES_MAX];
    char token_prefix[TOKEN_LETTERS + 1];
    bool sets_password; /* a UserChangePassword has a password or a hash */
    bool one_endpoint;  /* see pb/login.h */
    unsigned reads;     /* that a login has asked for */
};

void rpc__auth_drop(struct rpc_call *c)
{
    struct password_job *j = c->state;
    if (j == NULL) return;
    if (j->password_len > 0) sodium_memzero(j->password, j->password_len);
    arena_deinit(&j->arena);
    auth_unref(j->version);
    sodium_memzero(j, sizeof *j);
    alloc_free(c->t->alloc, j, sizeof *j);
}

/* Returns the unpacked request, which lives as long as the call; or ends the call and returns NULL.
 * The password is field 2 of every such request. */
static void *job_begin(struct rpc_call *c, const ProtobufCMessageDescriptor *d, struct bytes msg)
{
    if (msg.len > QUEUED_BYTES_MAX) {
        rpc__fail(c, E_REQUEST_TOO_LARGE);
        return NULL;
    }
    struct password_job *j = alloc_zero(c->t->alloc, sizeof *j);
    if (j == NULL) {
        rpc__fail(c, E_NOMEM);
        return NULL;
    }
    j->c = c;
    arena_init(&j->arena, c->t->alloc, SIZE_MAX / 2);
    c->state = j;
    ProtobufCMessage *request = rpc__unpack_in(c, d, msg, &j->arena);
    if (request == NULL) return NULL;
    j->request = request;
    size_t offset = protobuf_c_message_descriptor_get_field(d, 2)->offset;
    memcpy(&j->password, (char *)request + offset, sizeof j->password);
    j->password_len = strlen(j->password);
    return request;
}

static void job_run(struct login_job *job, int rc)
{
    struct password_job *j = (struct password_job *)job;
    struct rpc_call *c = j->c;
    struct bytes password = bytes_of(j->password, j->password_len);
    if (rc == 0 && atomic_load(&c->job.unwanted)) rc = E_CANCELED;
    if (rc == 0) {
        rc = j->hashes ? login_hash(&c->t->member->auth->hash, password, j->hash)
                       : login_verify(j->verified, password);
    }
    c->job.wait.rc = rc;
    loop_post(c->job.wait.loop, &c->job.wait.task);
}

static void job_submit(struct rpc_call *c, void (*resume)(struct rpc_call *c))
{
    struct password_job *j = c->state;
    char address[RPC_REMOTE_BYTES_MAX] = "";
    rpc__address(c, address);
    j->job.run = job_run;
    rpc__wait(c, resume);
    login_pool_put(c->t->member->auth->pool, bytes_str(address), &j->job);
}

/* ---- setting a password ---- */

static const char TAKES_NO_PASSWORD[] =
    "etcdserver: the user was added with --no-password, and cannot get a password; delete the user "
    "and add it again, or add another user with its roles";

/* Returns whether applying the job's UserChangePassword to `version` would set nothing. */
static bool drops_password(const struct password_job *j, const struct auth *version)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *q = (const void *)j->request;
    const struct auth_user *u = auth_user_find(version, bytes_str(q->name));
    return j->sets_password && u != NULL && u->no_password;
}

/* This member may not have known the user when it proposed the change. */
static void password_set(struct rpc_call *c)
{
    const struct apply_result *r = c->job.wait.result;
    if (c->job.wait.rc == 0 && r->error == 0 && drops_password(c->state, r->auth)) {
        rpc__fail_text(c, GRPC_FAILED_PRECONDITION, TAKES_NO_PASSWORD);
    } else {
        applied(c);
    }
}

static bool adds_user(const struct password_job *j)
{
    return j->request->descriptor == &etcdserverpb__auth_user_add_request__descriptor;
}

/* Returns the field `hashedPassword` of a UserAdd or UserChangePassword. */
static char **hash_field(const struct password_job *j)
{
    return adds_user(j)
               ? &((Etcdserverpb__AuthUserAddRequest *)j->request)->hashedpassword
               : &((Etcdserverpb__AuthUserChangePasswordRequest *)j->request)->hashedpassword;
}

static void propose_password(struct rpc_call *c)
{
    const struct password_job *j = c->state;
    const bool adds = adds_user(j);
    rpc__propose(c, RPC_ASK_PROPOSE, adds ? RAFT_USER_ADD : RAFT_USER_CHANGE_PASSWORD, j->request,
                 adds ? applied : password_set);
}

static void hashed(struct rpc_call *c)
{
    struct password_job *j = c->state;
    char text[sodium_base64_ENCODED_LEN(LOGIN_HASH_BYTES_MAX, sodium_base64_VARIANT_ORIGINAL)];
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    (void)sodium_bin2base64(text, sizeof text, (const uint8_t *)j->hash, strlen(j->hash),
                            sodium_base64_VARIANT_ORIGINAL);
    sodium_memzero(j->password, j->password_len);
    *hash_field(j) = text;
    propose_password(c);
}

static void refuse_empty_root(struct rpc_call *c)
{
    rpc__fail_text(c, GRPC_INVALID_ARGUMENT,
                   "etcdserver: root cannot have an empty password; give a password, or add root "
                   "with --no-password");
}

static void root_hash_tried(struct rpc_call *c)
{
    if (c->job.wait.rc == E_AUTH_FAILED) {
        propose_password(c);
    } else if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else {
        refuse_empty_root(c);
    }
}

/* Tries the empty password on the client's hash. The hash names its own cost, so only a caller who
 * may set it gets that time. */
static void try_root_hash(struct rpc_call *c)
{
    struct password_job *j = c->state;
    buf_reset(&c->t->out);
    int rc = rpc__permit_root(c);
    if (rc == 0) rc = text_get_base64(&c->t->out, bytes_str(*hash_field(j)));
    if (rc == 0) j->verified = arena_copy(&j->arena, buf_bytes(&c->t->out));
    if (rc == 0 && j->verified.data == NULL) rc = E_NOMEM;
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        job_submit(c, root_hash_tried);
    }
}

/* Without a password, the client's hash is stored. An empty hash matches no password, on upstream's
 * members too. Programs add root with it if root is never to log in. */
static void set_password(struct rpc_call *c, const char *user)
{
    struct password_job *j = c->state;
    j->hashes = j->password_len > 0;
    if (j->hashes) {
        job_submit(c, hashed);
    } else if (!bytes_eq(bytes_str(user), AUTH_ROOT)) {
        propose_password(c);
    } else if (**hash_field(j) != '\0') {
        try_root_hash(c);
    } else if (adds_user(j)) {
        propose_password(c);
    } else {
        refuse_empty_root(c);
    }
}

/* Checks a hash that the client has computed; "" is none. On false, the call has failed. */
static bool accepts_hash(struct rpc_call *c, const char *hash_base64)
{
    const struct password_job *j = c->state;
    if (hash_base64[0] == '\0') return true;
    if (j->password_len > 0) {
        rpc__fail_text(c, GRPC_INVALID_ARGUMENT,
                       "etcdserver: give only one of password and hashedPassword");
        return false;
    }
    buf_reset(&c->t->out);
    const int rc = text_get_base64(&c->t->out, bytes_str(hash_base64));
    if (rc == 0 && login_hash_is_valid(buf_bytes(&c->t->out))) return true;
    if (rc < 0 && rc != E_INVAL) {
        rpc__fail(c, rc);
    } else {
        rpc__fail_text(c, GRPC_INVALID_ARGUMENT,
                       "etcdserver: hashedPassword is not a bcrypt or Argon2id hash in base64");
    }
    return false;
}

void rpc__auth_user_add(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__AuthUserAddRequest *q =
        job_begin(c, &etcdserverpb__auth_user_add_request__descriptor, msg);
    if (q == NULL || !accepts_new_name(c, q->name)) return;
    if (q->options != NULL && q->options->no_password) {
        /* Upstream writes the unused password to the WAL. */
        if (q->password[0] != '\0') q->password[0] = '\0';
        propose_password(c);
    } else if (accepts_hash(c, q->hashedpassword)) {
        set_password(c, q->name);
    }
}

/* Runs once this member has caught up. Only root may learn how the user was made. */
static void check_again(struct rpc_call *c)
{
    struct password_job *j = c->state;
    const int rc = c->job.wait.rc < 0 ? c->job.wait.rc : rpc__permit_root(c);
    (void)auth_live_refresh(c->t->member->auth->live, &j->version);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if (drops_password(j, j->version)) {
        rpc__fail_text(c, GRPC_FAILED_PRECONDITION, TAKES_NO_PASSWORD);
    } else {
        set_password(c, ((const Etcdserverpb__AuthUserChangePasswordRequest *)j->request)->name);
    }
}

void rpc__auth_user_change_password(struct rpc_call *c, struct bytes msg)
{
    const struct rpc_member *m = c->t->member;
    const Etcdserverpb__AuthUserChangePasswordRequest *q =
        job_begin(c, &etcdserverpb__auth_user_change_password_request__descriptor, msg);
    if (q == NULL || !accepts_hash(c, q->hashedpassword)) return;
    struct password_job *j = c->state;
    j->sets_password = j->password_len > 0 || q->hashedpassword[0] != '\0';
    (void)auth_live_refresh(m->auth->live, &j->version);
    if (drops_password(j, j->version)) {
        rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), check_again);
    } else {
        set_password(c, q->name);
    }
}

/* ---- logging in ---- */

static void verify(struct rpc_call *c);

static int put_token(struct rpc_call *c, const struct auth *version, uint64_t index,
                     struct buf *token)
{
    const struct password_job *j = c->state;
    const struct rpc_auth *a = c->t->member->auth;
    if (a->token_kind == LOGIN_TOKEN_NONE) return E_AUTH_FAILED;
    if (a->token_kind == LOGIN_TOKEN_JWT) {
        const struct login_claims claims = {
            .revision = auth_revision(version),
            .lineage = rpc__jwt_lineage(c->t->member),
            .expires_s = (rpc__wall_ns(c->t) / 1000 + a->jwt_ttl_ns / 1000) / 1000000};
        const int rc = login_jwt_sign(a->jwt, j->user->name, &claims, token);
        if (rc < 0 || (index & RPC_LOCAL_TOKEN_BIT) == 0) return rc;
        /* The signature has only shown that this member is meant to take logins. */
        sodium_memzero(token->data, token->len);
        buf_reset(token);
    }
    return buf_printf(token, "%s.%" PRIu64, j->token_prefix, index);
}

/* Ends a response whose header is written. */
static void send_token(struct rpc_call *c, const struct auth *version, uint64_t index)
{
    struct buf token;
    buf_init(&token, c->t->alloc, LOGIN_JWT_BYTES_MAX);
    int rc = put_token(c, version, index, &token);
    if (rc == 0) rc = pb_put_bytes(&c->t->out, RESPONSE_BODY, buf_bytes(&token));
    if (token.len > 0) sodium_memzero(token.data, token.len);
    buf_deinit(&token);
    if (rc == E_UNSUPPORTED) {
        rpc__fail_text(c, GRPC_UNKNOWN, "auth: token signing attempted with verify-only key");
    } else {
        end_response(c, rc);
    }
}

static void logged_in(struct rpc_call *c)
{
    const struct password_job *j = c->state;
    struct apply_result *r = c->job.wait.result;
    int rc = begin_response(c);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else if (bytes_eq(auth_user_find(r->auth, j->user->name)->hash, j->user->hash)) {
        send_token(c, r->auth, r->token_index);
    } else {
        /* The password changed after it was verified; nobody learns the token of that entry. */
        apply_result_free(r);
        c->job.wait.result = NULL;
        verify(c);
    }
}

/* A member whose files are gone proposes nothing, but must give root a backup. It may have missed a
 * change of the password, so it issues a token that no other member accepts. A client that may have
 * a better endpoint is sent there instead. */
static bool logs_in_locally(const struct rpc_call *c)
{
    const struct password_job *j = c->state;
    const struct node_status *node = c->t->member->node;
    if (node == NULL || !health_has_reason(health_condition(&node->health), HEALTH_FILES_GONE))
        return false;
    return j->one_endpoint || atomic_load(&node->sole_voter) || atomic_load(&node->lead) == 0;
}

static void log_in_locally(struct rpc_call *c)
{
    const struct password_job *j = c->state;
    const struct rpc_member *m = c->t->member;
    const uint64_t index = m->next_request_id(m->arg) | RPC_LOCAL_TOKEN_BIT;
    const struct rpc_header header = rpc__header(c->t, mvcc_revision(m->mvcc));
    buf_reset(&c->t->out);
    int rc = rpc__header_put(&header, &c->t->out);
    if (rc == 0) {
        rc = auth_live_add_token(m->auth->live, index, bytes_str(j->token_prefix), j->user->name,
                                 rpc__now(c->t));
    }
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        send_token(c, j->version, index);
    }
}

static void log_empty_login(struct rpc_call *c)
{
    struct log_limit *limit = &c->t->member->auth->empty_logins;
    if (!rpc__may_log(c->t, limit, EMPTY_LOGINS_PER_SECOND)) return;
    const struct rpc_caller_text caller = rpc__caller_text(c);
    LOG(c->t->member->log, LOG_ERROR, "root has logged in with an empty password",
        LOGF_STR("remote", caller.remote),
        LOGF_STR("advice", "anybody can do that; set a password with `etcd-ctl user passwd root`"),
        LOGF_UINT("suppressed", log_limit_take_suppressed(limit)));
}

static void verified(struct rpc_call *c)
{
    static const char LETTERS[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    struct password_job *j = c->state;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    if (j->password_len == 0) log_empty_login(c);
    const bool local = logs_in_locally(c);
    const bool simple = local || c->t->member->auth->token_kind == LOGIN_TOKEN_SIMPLE;
    for (size_t i = 0; simple && i < TOKEN_LETTERS; i++) {
        j->token_prefix[i] = LETTERS[randombytes_uniform(sizeof LETTERS - 1)];
    }
    if (local) {
        log_in_locally(c);
        return;
    }
    Etcdserverpb__InternalAuthenticateRequest q = ETCDSERVERPB__INTERNAL_AUTHENTICATE_REQUEST__INIT;
    q.name = ((Etcdserverpb__AuthenticateRequest *)j->request)->name;
    q.simple_token = j->token_prefix;
    rpc__propose(c, RPC_ASK_PROPOSE, RAFT_AUTHENTICATE, &q.base, logged_in);
}

static void verify(struct rpc_call *c)
{
    struct password_job *j = c->state;
    int rc = c->job.wait.rc;
    if (rc == E_STEPPED_ASIDE && logs_in_locally(c)) rc = 0;
    /* For the log of denials; the entry of a login names no caller. */
    c->id.who.user = bytes_str(((Etcdserverpb__AuthenticateRequest *)j->request)->name);
    if (rc == 0) {
        (void)auth_live_refresh(c->t->member->auth->live, &j->version);
        j->user = auth_user_find(j->version, c->id.who.user);
    }
    if (rc == 0 && !auth_enabled(j->version)) rc = E_AUTH_NOT_ENABLED;
    if (rc == 0 && j->user == NULL) rc = E_AUTH_FAILED;
    if (rc == 0 && j->user->no_password) rc = E_NO_PASSWORD_USER;
    /* Other servers store the hash of an empty password. Root needs it in order to set another. */
    if (rc == 0 && j->password_len == 0 && !bytes_eq(j->user->name, AUTH_ROOT)) rc = E_AUTH_FAILED;
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        j->verified = j->user->hash;
        job_submit(c, verified);
    }
}

/* Go's client logs in whenever it resumes a watch, and ends the watch for good if that fails with
 * "leader changed". A removed leader sends its watchers away at just such a moment. */
static void read_for_login(struct rpc_call *c)
{
    enum { READS_MAX = 3 };
    const struct rpc_member *m = c->t->member;
    struct password_job *j = c->state;
    if (j->reads > 0 && (c->job.wait.rc != E_LEADER_CHANGED || j->reads == READS_MAX)) {
        verify(c);
        return;
    }
    j->reads++;
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), read_for_login);
}

void rpc__auth_authenticate(struct rpc_call *c, struct bytes msg)
{
    if (job_begin(c, &etcdserverpb__authenticate_request__descriptor, msg) == NULL) return;
    struct password_job *j = c->state;
    struct pb_reader r = pb_reader_of(msg);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (f.number == PB_LOGIN_ONE_ENDPOINT && f.wire == PB_WIRE_VARINT)
            j->one_endpoint = f.value != 0;
    }
    read_for_login(c);
}
