/* The operator: compacts, disarms alarms, and changes permissions, members and versions. */
#include "draw.h"
#include "pb/wire.h"
#include "sim.h"

static void compact(struct client *c)
{
    Etcdserverpb__CompactionRequest q = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    q.revision = c->sim->ref.now.revision + 1 - world_scale(&c->sim->world, 1, 12);
    q.physical = world_chance(&c->sim->world, 30);
    if (q.revision > 0) call_propose(c, FIELD_COMPACTION, client_encode(c, &q.base), NULL);
}

/* With --auto-disarm, only those of removed members are left to the operator. */
static uint32_t alarms_to_disarm(const struct sim *s)
{
    const uint32_t automatic = s->plan.maintenance_us != 0 ? model_members(s->ref.now.conf) : 0;
    return s->ref.now.nospace & ~automatic;
}

static void disarm(struct client *c)
{
    Etcdserverpb__AlarmRequest q = ETCDSERVERPB__ALARM_REQUEST__INIT;
    q.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    q.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    q.memberid = (uint64_t)__builtin_ctz(alarms_to_disarm(c->sim));
    call_propose(c, FIELD_ALARM, client_encode(c, &q.base), NULL);
}

/* --- permissions ------------------------------------------------------------------------------ */

/* Sends a request whose first fields are strings, which describes most of the Auth service. */
static void send_names(struct client *c, uint32_t field, const char *first, const char *second)
{
    struct buf *message = &c->sim->scratch;
    buf_reset(message);
    if (first != NULL) (void)pb_put_bytes(message, 1, bytes_str(first));
    if (second != NULL) (void)pb_put_bytes(message, 2, bytes_str(second));
    call_propose(c, field, buf_bytes(message), NULL);
}

static void set_permission(struct client *c, size_t area, bool grants)
{
    static const char bounds[] = "abcd";
    char role[] = REF_ROLE;
    struct world *w = &c->sim->world;
    Authpb__Permission p = AUTHPB__PERMISSION__INIT;
    p.key = client_binary(bytes_of(bounds + area, 1));
    p.range_end = client_binary(bytes_of(bounds + area + 1, 1));
    p.permtype =
        (Authpb__Permission__Type)(world_chance(w, 70) ? AUTH_READWRITE : world_below(w, 2));
    Etcdserverpb__AuthRoleGrantPermissionRequest grant =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Etcdserverpb__AuthRoleRevokePermissionRequest withdraw =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    grant.name = withdraw.role = role;
    grant.perm = &p;
    withdraw.key = p.key;
    withdraw.range_end = p.range_end;
    call_propose(c, grants ? FIELD_ROLE_GRANT_PERMISSION : FIELD_ROLE_REVOKE_PERMISSION,
                 client_encode(c, grants ? &grant.base : &withdraw.base), NULL);
}

static void change_auth(struct client *c);

static void continue_setup(struct client *c, int error, const struct apply_result *result)
{
    const struct ref_auth *a = &c->sim->ref.now.auth;
    if (error == 0 && !a->enabled && !c->sim->healing) change_auth(c);
}

static void change_auth(struct client *c)
{
    struct world *w = &c->sim->world;
    const struct ref_auth *a = &c->sim->ref.now.auth;
    size_t area = world_below(w, REF_AREAS);
    uint64_t pick = world_below(w, 100);
    if (!a->has_root || !a->has_user)
        send_names(c, FIELD_USER_ADD, a->has_root ? REF_USER : "root", NULL);
    else if (!a->root_has_role)
        send_names(c, FIELD_USER_GRANT_ROLE, "root", "root");
    else if (!a->has_role)
        send_names(c, FIELD_ROLE_ADD, REF_ROLE, NULL);
    else if (!a->user_has_role)
        send_names(c, FIELD_USER_GRANT_ROLE, REF_USER, REF_ROLE);
    else if (a->rights[area] == 0)
        set_permission(c, area, true);
    else if (!a->enabled || pick < 10)
        send_names(c, a->enabled ? FIELD_AUTH_DISABLE : FIELD_AUTH_ENABLE, NULL, NULL);
    else if (pick < 20)
        send_names(c, FIELD_USER_REVOKE_ROLE, REF_USER, REF_ROLE);
    else
        set_permission(c, area, pick < 50);
    c->done = continue_setup;
}

/* Sends any request about users and roles, with the names of those that no client depends on. */
static void send_for_guest(struct client *c)
{
    const ProtobufCMessageDescriptor *all = &etcdserverpb__internal_raft_request__descriptor;
    uint32_t field = 0;
    while (field < FIELD_AUTHENTICATE || field > FIELD_ROLE_REVOKE_PERMISSION)
        field = all->fields[world_below(&c->sim->world, all->n_fields)].id;
    call_propose(c, field, draw_request(c, field), NULL);
}

static void downgrade(struct client *c)
{
    const uint32_t field = world_chance(&c->sim->world, 80) ? FIELD_DOWNGRADE_INFO_SET
                                                            : FIELD_DOWNGRADE_VERSION_TEST;
    call_propose(c, field, draw_request(c, field), NULL);
}

/* --- members ---------------------------------------------------------------------------------- */

static raft_id pick_member(struct world *w, uint32_t set)
{
    for (uint64_t skip = world_below(w, (uint64_t)__builtin_popcount(set)); skip > 0; skip--)
        set &= set - 1;
    return (raft_id)__builtin_ctz(set);
}

/* Unlike --strict-reconfig-check this takes any risk, but never removes the last voter. */
static void change_members(struct client *c)
{
    struct world *w = &c->sim->world;
    const struct model_conf conf = c->sim->ref.now.conf;
    uint32_t staying = conf.voters & ~c->doomed;
    int kept = c->sim->plan.damages ? 2 : 1; /* a damaged voter needs another */
    uint32_t removable = conf.learners | (conf.voters & c->doomed) |
                         (__builtin_popcount(staying) > kept ? staying : 0);
    raft_id newcomer = (raft_id)(32 - __builtin_clz(model_members(conf) | conf.removed | c->tried));
    bool may_add = newcomer < NET_HOSTS &&
                   __builtin_popcount(model_members(conf)) < SIM_MEMBERS_MAX;
    if (conf.learners != 0 && world_chance(w, 50)) {
        call_change_members(c, PB_ADD_NODE, pick_member(w, conf.learners), true);
    } else if (may_add && world_chance(w, 50)) {
        bool learner = world_chance(w, 60);
        if (learner) c->tried |= model_bit(newcomer);
        call_change_members(c, learner ? PB_ADD_LEARNER_NODE : PB_ADD_NODE, newcomer, false);
    } else if (removable != 0) {
        raft_id id = pick_member(w, removable);
        c->doomed |= model_bit(id);
        call_change_members(c, PB_REMOVE_NODE, id, false);
    }
}

void operator_step(struct client *c)
{
    struct sim *s = c->sim;
    uint64_t pick = world_below(&s->world, 100);
    if ((s->healing && alarms_to_disarm(s) == 0) || !client_connect(c)) return;
    if (alarms_to_disarm(s) != 0 && (pick >= 50 || s->healing))
        disarm(c);
    else if (s->plan.compacts && pick < 25)
        compact(c);
    else if (s->plan.reconfigures && pick >= 25 && pick < 45)
        change_members(c);
    else if (s->plan.auth && pick >= 60)
        change_auth(c);
    else if (s->plan.auth && pick >= 25)
        send_for_guest(c);
    else if (s->plan.reconfigures && pick >= 97)
        downgrade(c);
}
