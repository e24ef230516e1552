/* Whether a key may get a lease: the cluster must know the lease, and its holder must still be able
 * to renew it.
 *
 * A user can renew a lease only while that user may write all of its keys. So a copy of a leased
 * key under a name that the holder may not write makes the original expire. The holder is not
 * known, and every user who may write the original counts. */
#include "../auth/auth.h"
#include "../input.h"
#include "../keys/call.h"
#include "os/heap.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "plan_int.h"

/* A plain dry run needs a server only for keys with a lease, so it connects late. */
static int connect_late(struct ctl *ctl, struct errmsg *why)
{
    if (ctl->client != NULL) return 0;
    return ctl_dial(ctl, &ctl->globals.endpoints, &ctl->client, why, NULL) == CLI_OK ? 0 : E_CLOSED;
}

int plan__lease_lives(struct plan *p, int64_t id)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    struct ctl_rpc rpc = {.client = p->out.client, .transient = true};
    if (id == 0) return 1;
    if (id == p->last_lease) return p->last_lease_lives;
    request.id = p->last_lease = id;
    const Etcdserverpb__LeaseTimeToLiveResponse *r =
        ctl_call(p->out.ctl, &rpc, &request.base, p->out.em);
    p->last_lease_lives = r != NULL && r->ttl >= 0;
    return r == NULL ? rpc.rc : p->last_lease_lives;
}

/* --- the leases of a dry run ------------------------------------------------------------------ */

/* Each lease is requested once, and those of many keys at the same time. */
enum { WAITING_MAX = 128, KNOWN_MAX = 1 << 20 };

enum lease_state { UNKNOWN, REQUESTED, LIVES, ENDED };

/* A put whose lease has not been checked yet. */
struct waiting {
    struct plan_leases_check *check;
    struct bytes key;
    int64_t lease;
};

struct plan_leases_check {
    struct map_u64 known; /* from a lease to the element of `states` for its state */
    char states[ENDED + 1];
    struct arena arena; /* of the keys and responses */
    struct waiting waiting[WAITING_MAX];
    size_t count, in_flight;
};

static void remember(struct plan_leases_check *c, int64_t lease, enum lease_state state)
{
    (void)map_u64_put(&c->known, (uint64_t)lease, &c->states[state]); /* or it is requested again */
}

static enum lease_state recall(const struct plan_leases_check *c, int64_t lease)
{
    const char *state = c != NULL ? map_u64_get(&c->known, (uint64_t)lease) : NULL;
    return state != NULL ? (enum lease_state)(state - c->states) : UNKNOWN;
}

static void on_time_to_live(void *arg, const struct client_result *r)
{
    const struct waiting *w = arg;
    ProtobufCMessage *m = NULL;
    w->check->in_flight--;
    if (r->rc < 0 || pb_unpack(&etcdserverpb__lease_time_to_live_response__descriptor, r->answer,
                               &w->check->arena, &m, NULL) < 0)
        return;
    const bool lives = ((const Etcdserverpb__LeaseTimeToLiveResponse *)m)->ttl >= 0;
    remember(w->check, w->lease, lives ? LIVES : ENDED);
}

/* Learns what it can. A request that fails is made again by plan__lease_lives(). */
static void request_together(struct plan *p, struct plan_leases_check *c)
{
    struct ctl *ctl = p->out.ctl;
    struct client *client = p->out.client != NULL ? p->out.client : ctl->client;
    for (size_t i = 0; i < c->count; i++) {
        struct waiting *w = &c->waiting[i];
        uint8_t body[1 + PB_VARINT_BYTES_MAX];
        struct client_status st;
        if (recall(c, w->lease) != UNKNOWN) continue;
        const uint8_t *end = pb_write_uint(body, 1, (uint64_t)w->lease);
        const struct client_request request = {
            .path = "/etcdserverpb.Lease/LeaseTimeToLive",
            .body = bytes_of(body, (size_t)(end - body)),
            .timeout_ns = (uint64_t)ctl->globals.command_timeout_ns};
        if (client_start(client, &request, on_time_to_live, w, &st) < 0) break;
        remember(c, w->lease, REQUESTED);
        c->in_flight++;
    }
    while (c->in_flight > 0)
        (void)client_run(client, 0);
}

static void check_now(struct plan *p, struct bytes key, int64_t lease)
{
    const enum lease_state state = recall(p->check, lease);
    int lives = state == LIVES;
    if (state != LIVES && state != ENDED) {
        const int rc = connect_late(p->out.ctl, p->out.em);
        lives = rc < 0 ? rc : plan__lease_lives(p, lease);
    }
    if (lives == 0) plan__doubt(&p->unknown, key, err_text(E_LEASE_NOT_FOUND));
    if (lives >= 0) return;
    p->cannot_check_leases = true;
    cli_warn(&p->out.ctl->err, "cannot check that the leases exist: %s", p->out.em->text);
    ctl_forget_error(p->out.ctl, p->out.em);
}

void plan__settle_leases(struct plan *p)
{
    struct plan_leases_check *c = p->check;
    if (c == NULL) return;
    request_together(p, c);
    for (size_t i = 0; i < c->count && !p->cannot_check_leases; i++)
        check_now(p, c->waiting[i].key, c->waiting[i].lease);
    c->count = 0;
    arena_reset(&c->arena);
    if (c->known.count < KNOWN_MAX) return;
    map_u64_deinit(&c->known);
    map_u64_init(&c->known, &os_heap, ctl_now_ns());
}

static void begin_check(struct plan *p)
{
    p->check = alloc_zero(&os_heap, sizeof *p->check);
    if (p->check == NULL) return;
    map_u64_init(&p->check->known, &os_heap, ctl_now_ns());
    arena_init(&p->check->arena, &os_heap, INPUT_REQUEST_BYTES_MAX);
}

void plan__end_check(struct plan *p)
{
    if (p->check == NULL) return;
    map_u64_deinit(&p->check->known);
    arena_deinit(&p->check->arena);
    alloc_free(&os_heap, p->check, sizeof *p->check);
}

/* The first lease is checked at once, which shows whether there is a cluster to ask. */
void plan__check_lease(struct plan *p, const struct pb_kv *put)
{
    struct plan_leases_check *c = p->check;
    if (put->lease == 0 || p->cannot_check_leases) return;
    const struct bytes key = c != NULL ? arena_copy(&c->arena, put->key) : bytes_of(NULL, 0);
    if (key.data != NULL) c->waiting[c->count++] = (struct waiting){c, key, put->lease};
    if (key.data != NULL && c->count < WAITING_MAX) return;
    plan__settle_leases(p);
    if (key.data == NULL && !p->cannot_check_leases) check_now(p, put->key, put->lease);
    if (c == NULL) begin_check(p);
}

/* --- renamed keys ----------------------------------------------------------------------------- */

/* An element of `plan.grants`: a role of a user. Those of one user are adjacent. Both live in the
 * run's arena. */
struct grant {
    const char *user;
    const Etcdserverpb__AuthRoleGetResponse *role; /* NULL: root */
};

static int add_grants(struct plan *p, const char *user, struct errmsg *why)
{
    const Etcdserverpb__AuthUserGetResponse *r = NULL;
    int rc = 0;
    (void)auth_call(p->out.ctl, &(struct auth_request){.method = "UserGet", .user = user}, &r, &rc,
                    why);
    for (size_t i = 0; rc == 0 && i < r->n_roles; i++) {
        const struct auth_request q = {.method = "RoleGet", .role = r->roles[i]};
        struct grant g = {.user = user};
        if (strcmp(q.role, "root") != 0) (void)auth_call(p->out.ctl, &q, &g.role, &rc, why);
        if (rc == 0) rc = buf_put(&p->grants, &g, sizeof g);
    }
    return rc;
}

static int read_grants(struct plan *p, struct errmsg *why)
{
    const Etcdserverpb__AuthStatusResponse *status = NULL;
    const Etcdserverpb__AuthUserListResponse *r = NULL;
    struct ctl *ctl = p->out.ctl;
    int rc = connect_late(ctl, why);
    if (rc < 0) return rc;
    (void)auth_call(ctl, &(struct auth_request){.method = "AuthStatus"}, &status, &rc, why);
    /* etcd 3.4 lacks that call. */
    if (rc == 0 ? !status->enabled : rc != E_PROTO) return rc;
    (void)auth_call(ctl, &(struct auth_request){.method = "UserList"}, &r, &rc, why);
    for (size_t i = 0; rc == 0 && i < r->n_users; i++)
        rc = add_grants(p, r->users[i], why);
    return rc;
}

static bool may_write(const struct grant *g, struct bytes key)
{
    for (size_t i = 0; g->role != NULL && i < g->role->n_perm; i++) {
        const Authpb__Permission *perm = g->role->perm[i];
        const struct bytes end = bytes_of(perm->range_end.data, perm->range_end.len);
        const int order = bytes_cmp(key, bytes_of(perm->key.data, perm->key.len));
        if (perm->permtype == AUTHPB__PERMISSION__TYPE__READ || order < 0) continue;
        if (end.len == 0 ? order == 0 : bytes_eq(end, bytes_of("", 1)) || bytes_cmp(key, end) < 0)
            return true;
    }
    return g->role == NULL;
}

/* Returns a user who may write `old_key` but not `key`, or NULL. */
static const char *find_victim(const struct plan *p, struct bytes old_key, struct bytes key)
{
    const struct grant *grants = (const void *)p->grants.data;
    const size_t count = p->grants.len / sizeof *grants;
    for (size_t i = 0; i < count;) {
        const char *user = grants[i].user;
        bool writes_old = false;
        bool writes_new = false;
        for (; i < count && grants[i].user == user; i++) {
            writes_old |= may_write(&grants[i], old_key);
            writes_new |= may_write(&grants[i], key);
        }
        if (writes_old && !writes_new) return user;
    }
    return NULL;
}

int plan__check_rename(struct plan *p, struct bytes old_key, struct bytes key)
{
    if (!p->has_grants) {
        struct errmsg why = {""};
        p->has_grants = true;
        if (read_grants(p, &why) < 0) {
            buf_reset(&p->grants);
            key_blame(&why, old_key);
            cli_warn(&p->out.ctl->err,
                     "cannot read the roles for the lease of %s; a holder who may not "
                     "write its new name cannot renew the lease; " PLAN_LEASE_ADVICE,
                     why.text);
        }
    }
    const char *user = find_victim(p, old_key, key);
    if (user == NULL) return 0;
    errmsg_set(p->out.em,
               "it has a lease, which user \"%s\" could not renew any more without the permission "
               "to write the new name; " PLAN_LEASE_ADVICE,
               user);
    key_blame(p->out.em, old_key);
    return E_INVAL;
}
