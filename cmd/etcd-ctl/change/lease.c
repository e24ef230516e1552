/* The queries about leases: whether they exist, and which users may renew them. */
#include "../auth/auth.h"
#include "../input.h"
#include "../keys/call.h"
#include "change_int.h"
#include "os/heap.h"
#include "pb/unpack.h"
#include "pb/wire.h"

/* A plain dry run needs a server only for keys with a lease, so it connects late. */
static int connect_late(struct ctl *ctl, struct errmsg *why)
{
    if (ctl->client != NULL) return 0;
    return ctl_dial(ctl, &ctl->globals.endpoints, &ctl->client, why, NULL) == CLI_OK ? 0 : E_CLOSED;
}

int change__lease_lives(struct change *c, int64_t id)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    struct ctl_rpc rpc = {.client = c->out.client, .transient = true};
    if (id == c->last_lease) return c->last_lease_lives;
    request.id = c->last_lease = id;
    const Etcdserverpb__LeaseTimeToLiveResponse *r =
        ctl_call(c->out.ctl, &rpc, &request.base, c->out.em);
    c->last_lease_lives = r != NULL && r->ttl >= 0;
    return r == NULL ? rpc.rc : c->last_lease_lives;
}

/* --- the leases of a dry run ------------------------------------------------------------------ */

/* Each lease is requested once, and those of many keys at the same time. */
enum { WAITING_MAX = 128, KNOWN_MAX = 1 << 20 };

enum lease_state { UNKNOWN, REQUESTED, LIVES, ENDED };

/* A put whose lease has not been checked yet. */
struct waiting {
    struct change_leases_check *check;
    struct bytes key;
    int64_t lease;
};

struct change_leases_check {
    struct map_u64 known; /* from a lease to the element of `states` for its state */
    char states[ENDED + 1];
    struct arena arena; /* of the keys and responses */
    struct waiting waiting[WAITING_MAX];
    size_t count, in_flight;
};

static void remember(struct change_leases_check *k, int64_t lease, enum lease_state state)
{
    (void)map_u64_put(&k->known, (uint64_t)lease, &k->states[state]); /* or it is requested again */
}

static enum lease_state recall(const struct change_leases_check *k, int64_t lease)
{
    const char *state = k != NULL ? map_u64_get(&k->known, (uint64_t)lease) : NULL;
    return state != NULL ? (enum lease_state)(state - k->states) : UNKNOWN;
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

/* Learns what it can. A request that fails is made again by change__lease_lives(). */
static void request_together(struct change *c, struct change_leases_check *k)
{
    struct ctl *ctl = c->out.ctl;
    struct client *client = c->out.client != NULL ? c->out.client : ctl->client;
    for (size_t i = 0; i < k->count; i++) {
        struct waiting *w = &k->waiting[i];
        uint8_t body[1 + PB_VARINT_BYTES_MAX];
        struct client_status st;
        if (recall(k, w->lease) != UNKNOWN) continue;
        const uint8_t *end = pb_write_uint(body, 1, (uint64_t)w->lease);
        const struct client_request request = {
            .path = "/etcdserverpb.Lease/LeaseTimeToLive",
            .body = bytes_of(body, (size_t)(end - body)),
            .timeout_ns = (uint64_t)ctl->globals.command_timeout_ns};
        if (client_start(client, &request, on_time_to_live, w, &st) < 0) break;
        remember(k, w->lease, REQUESTED);
        k->in_flight++;
    }
    while (k->in_flight > 0)
        (void)client_run(client, 0);
}

static void check_now(struct change *c, struct bytes key, int64_t lease)
{
    const enum lease_state state = recall(c->check, lease);
    int lives = state == LIVES;
    if (state != LIVES && state != ENDED) {
        const int rc = connect_late(c->out.ctl, c->out.em);
        lives = rc < 0 ? rc : change__lease_lives(c, lease);
    }
    if (lives == 0) plan_note(&c->plan, PLAN_NOTE_UNKNOWN_LEASE, key);
    if (lives >= 0) return;
    c->cannot_check_leases = true;
    cli_warn(&c->out.ctl->err, "cannot check that the leases exist: %s", c->out.em->text);
    ctl_forget_error(c->out.ctl, c->out.em);
}

void change__settle_leases(struct change *c)
{
    struct change_leases_check *k = c->check;
    if (k == NULL) return;
    request_together(c, k);
    for (size_t i = 0; i < k->count && !c->cannot_check_leases; i++)
        check_now(c, k->waiting[i].key, k->waiting[i].lease);
    k->count = 0;
    arena_reset(&k->arena);
    if (k->known.count < KNOWN_MAX) return;
    map_u64_deinit(&k->known);
    map_u64_init(&k->known, &os_heap, ctl_now_ns());
}

static void begin_check(struct change *c)
{
    c->check = alloc_zero(&os_heap, sizeof *c->check);
    if (c->check == NULL) return;
    map_u64_init(&c->check->known, &os_heap, ctl_now_ns());
    arena_init(&c->check->arena, &os_heap, INPUT_REQUEST_BYTES_MAX);
}

void change__end_check(struct change *c)
{
    if (c->check == NULL) return;
    map_u64_deinit(&c->check->known);
    arena_deinit(&c->check->arena);
    alloc_free(&os_heap, c->check, sizeof *c->check);
}

/* The first lease is checked at once, which shows whether there is a cluster to ask. */
void change__check_lease(struct change *c, const struct pb_kv *put)
{
    struct change_leases_check *k = c->check;
    if (put->lease == 0 || c->cannot_check_leases) return;
    const struct bytes key = k != NULL ? arena_copy(&k->arena, put->key) : bytes_of(NULL, 0);
    if (key.data != NULL) k->waiting[k->count++] = (struct waiting){k, key, put->lease};
    if (key.data != NULL && k->count < WAITING_MAX) return;
    change__settle_leases(c);
    if (key.data == NULL && !c->cannot_check_leases) check_now(c, put->key, put->lease);
    if (k == NULL) begin_check(c);
}

/* --- renamed keys ----------------------------------------------------------------------------- */

/* The names and the roles live in the run's arena. */
static int add_grants(struct change *c, const char *user, struct errmsg *why)
{
    const Etcdserverpb__AuthUserGetResponse *r = NULL;
    int rc = 0;
    (void)auth_call(c->out.ctl, &(struct auth_request){.method = "UserGet", .user = user}, &r, &rc,
                    why);
    for (size_t i = 0; rc == 0 && i < r->n_roles; i++) {
        const struct auth_request q = {.method = "RoleGet", .role = r->roles[i]};
        struct plan_grant g = {.user = user};
        if (strcmp(q.role, "root") != 0) (void)auth_call(c->out.ctl, &q, &g.role, &rc, why);
        if (rc == 0) rc = buf_put(&c->grants, &g, sizeof g);
    }
    return rc;
}

static int read_grants(struct change *c, struct errmsg *why)
{
    const Etcdserverpb__AuthStatusResponse *status = NULL;
    const Etcdserverpb__AuthUserListResponse *r = NULL;
    struct ctl *ctl = c->out.ctl;
    int rc = connect_late(ctl, why);
    if (rc < 0) return rc;
    (void)auth_call(ctl, &(struct auth_request){.method = "AuthStatus"}, &status, &rc, why);
    /* etcd 3.4 lacks that call. */
    if (rc == 0 ? !status->enabled : rc != E_PROTO) return rc;
    (void)auth_call(ctl, &(struct auth_request){.method = "UserList"}, &r, &rc, why);
    for (size_t i = 0; rc == 0 && i < r->n_users; i++)
        rc = add_grants(c, r->users[i], why);
    return rc;
}

void change__read_grants(struct change *c, struct bytes key)
{
    struct errmsg why = {""};
    if (read_grants(c, &why) < 0) {
        buf_reset(&c->grants);
        key_blame(&why, key);
        cli_warn(&c->out.ctl->err,
                 "cannot read the roles for the lease of %s; a holder who may not "
                 "write its new name cannot renew the lease; " CHANGE_LEASE_ADVICE,
                 why.text);
    }
    plan_set_grants(&c->plan, (const void *)c->grants.data,
                    c->grants.len / sizeof(struct plan_grant));
}
