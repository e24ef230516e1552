/* Changing the cluster: its members, its leader and its version. */
#include "rpc/rpc_cluster.h"

#include "base/url.h"
#include "membership/membership.h"
#include "node/node_reconfig.h"
#include "node/node_version.h"
#include "pb/raftpb.h"
#include "pb/unpack.h"
#include "rpc/admit/learner.h"

enum { RAFT_DOWNGRADE_INFO_SET = 1302 }; /* the field of InternalRaftRequest */

/* --- members ---------------------------------------------------------------------------------- */

/* Returns what an operator can do about a refused change, or NULL. */
static const char *remedy_of(int rc)
{
    static const struct {
        int rc;
        const char *text;
    } remedies[] = {
        {E_MEMBER_NOT_ENOUGH_STARTED, "start or remove the members that `etcd-ctl member list` "
                                      "shows as unstarted; a cluster keeps at least one voter"},
        {E_UNHEALTHY, "wait until a quorum has been connected for 5 s, or remove the members that "
                      "are down first"},
        {E_LEARNER_NOT_READY, "start the learner, and use `etcd-ctl member promote --wait`"},
        {E_TOO_MANY_LEARNERS, "promote or remove a learner, or raise --max-learners everywhere"},
        {E_PEER_URL_EXIST, "remove the member that has the URL first, or choose another URL"},
        {E_MEMBER_NOT_FOUND, "see `etcd-ctl member list`; a removed ID never returns"}};
    for (size_t i = 0; i < sizeof remedies / sizeof *remedies; i++) {
        if (remedies[i].rc == rc) return remedies[i].text;
    }
    return NULL;
}

static void refuse(struct rpc_call *c, int rc)
{
    if (remedy_of(rc) != NULL) {
        LOG(c->t->member->log, LOG_WARN, "rejected a membership change",
            LOGF_STR("method", c->method->name), LOGF_STR("error", err_text(rc)),
            LOGF_STR("remedy", remedy_of(rc)));
    }
    rpc__fail(c, rc);
}

/* The change is in force, so the read's own error must not say that nothing has happened. */
static void read_after_change(struct rpc_call *c)
{
    if (c->job.wait.rc < 0) c->job.wait.rc = E_TIMEOUT;
    rpc__answer_members(c);
}

static void changed(struct rpc_call *c)
{
    const struct rpc_wait *w = &c->job.wait;
    c->applied = w->rc == 0;
    if (w->rc < 0) {
        refuse(c, w->rc);
    } else if (w->result == NULL) {
        /* The leader has made the change; this member may not have applied it yet. */
        rpc__ask(c, RPC_ASK_READ, NULL, c->t->member->next_request_id(c->t->member->arg),
                 read_after_change);
    } else {
        bool adds = c->method->handle == rpc__member_add;
        rpc__reply_members(c, w->result->members, adds ? w->member : 0);
    }
}

/* Upstream's members stop at a peer URL that they cannot parse, so none may be proposed. */
static int take_urls(struct rpc_call *c, char **texts, size_t count, struct member *out)
{
    if (count == 0) return E_MEMBER_BAD_URLS;
    struct bytes *urls = arena_new(&c->t->scratch, count * sizeof *urls);
    if (urls == NULL) return E_NOMEM;
    for (size_t i = 0; i < count; i++)
        urls[i] = pb_string(texts[i]);
    int rc = member_check_new(&(struct member){.peer_urls = urls, .peer_url_count = count}, NULL);
    if (rc == 0) rc = url_list_clean(&c->t->scratch, urls, count, NULL);
    if (rc < 0) return rc == E_NOMEM ? rc : E_MEMBER_BAD_URLS;
    out->peer_urls = urls;
    out->peer_url_count = count;
    return 0;
}

/* Limits that hold whatever --strict-reconfig-check says. */
static int check_limits(const struct membership *members, enum pb_conf_change_type type,
                        const struct member_context *context)
{
    const struct member *present = membership_find(members, context->member.id);
    if (present == NULL) {
        bool adds = type != PB_REMOVE_NODE && type != PB_UPDATE_NODE && !context->is_promote;
        return adds && membership_count(members) >= RAFT_MEMBERS_MAX ? E_TOOBIG : 0;
    }
    bool last_voter = !present->is_learner && membership_voter_count(members) == 1;
    return type == PB_REMOVE_NODE && last_voter ? E_MEMBER_NOT_ENOUGH_STARTED : 0;
}

static int check_strictly(const struct node_reach *reach, enum pb_conf_change_type type,
                          const struct member_context *context)
{
    const struct member *present = membership_find(reach->members, context->member.id);
    if (type == PB_UPDATE_NODE) return 0;
    if (type == PB_REMOVE_NODE) return node_may_remove(reach, context->member.id);
    if (!context->is_promote) return node_may_add(reach, type == PB_ADD_LEARNER_NODE);
    /* The leader refuses the others, with the error that upstream checks for first. */
    bool started_learner = present != NULL && present->is_learner && present->name.len > 0;
    return started_learner ? node_may_promote(reach, present->id) : 0;
}

/* Judges a change by the members that this member has applied. */
static int check(const struct rpc_member *m, const struct membership *members,
                 enum pb_conf_change_type type, const struct member_context *context)
{
    const struct node_reach reach = {members, m->member_id, m->connected_ns, m->arg, m->node};
    int rc = check_limits(members, type, context);
    return rc == 0 && m->strict_reconfig ? check_strictly(&reach, type, context) : rc;
}

void rpc__change_drop(struct rpc_call *c)
{
    rcbuf_unref(c->state);
    c->state = NULL;
}

static void check_again(struct rpc_call *c);

/* Without a majority, the change fails after one request timeout, as a proposal would. */
static void read_and_check(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), check_again);
    c->job.wait.waiter.punctual = true; /* the wait is submitted only after this handler */
}

/* After a linearizable read, since another member may have confirmed a change that this one had yet
 * to apply: two changes that are safe one by one can together cost the majority. The caller may
 * also have lost the role root, which apply does not check. */
static void check_again(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    struct rcbuf *entry = c->state;
    struct pb_conf_change cc = {0};
    int rc = c->job.wait.rc;
    /* A change outlasts an election, as after the removal of the leader. */
    if (rc == E_LEADER_CHANGED) {
        read_and_check(c);
        return;
    }
    const bool promotes = c->method->handle == rpc__member_promote;
    /* The errors of the change itself, had it found no leader. */
    if (rc == E_TIMEOUT && !rpc__has_leader(c->t))
        rc = promotes ? E_NO_LEADER : E_DEADLINE_EXCEEDED;
    if (rc == 0) rc = rpc__permit_root(c);
    struct membership *members = m->members(m->arg);
    if (rc == 0) rc = pb_conf_change_decode(rcbuf_bytes(entry), &cc);
    const struct member_context context = {{.id = cc.node_id}, .is_promote = promotes};
    if (rc == 0) rc = check(m, members, cc.type, &context);
    /* Each upstream member that joins would validate a refused learner in the log again. */
    if (rc == 0 && cc.type == PB_ADD_LEARNER_NODE)
        rc = membership_check_change(members, &cc, 0, NULL);
    membership_unref(members);
    if (rc < 0) {
        refuse(c, rc);
        return;
    }
    c->state = NULL;
    c->job.wait.member = cc.node_id;
    c->job.wait.token = c->token;
    rpc__ask(c, promotes ? RPC_ASK_PROMOTE : RPC_ASK_CONF_CHANGE, entry, cc.id, changed);
}

static int encode(struct rpc_call *c, enum pb_conf_change_type type,
                  const struct member_context *context, struct rcbuf **out)
{
    const struct rpc_member *m = c->t->member;
    struct buf *json = &c->t->out;
    buf_reset(json);
    int rc = type == PB_REMOVE_NODE ? 0 : member_put_context(context, json);
    const struct pb_conf_change cc = {.id = m->next_request_id(m->arg),
                                      .type = type,
                                      .node_id = context->member.id,
                                      .context = buf_bytes(json)};
    *out = rc < 0 ? NULL : rcbuf_new(c->t->alloc, pb_conf_change_size(&cc));
    if (*out == NULL) return E_NOMEM;
    (void)pb_conf_change_write(&cc, (*out)->data);
    return 0;
}

/* `rc` is the outcome of the checks so far. This first check also answers without a majority. */
static void change(struct rpc_call *c, int rc, enum pb_conf_change_type type,
                   const struct member_context *context)
{
    const struct rpc_member *m = c->t->member;
    struct rcbuf *entry = NULL;
    struct membership *members = m->members(m->arg);
    if (rc == 0) rc = check(m, members, type, context);
    membership_unref(members);
    if (rc == 0 && context->member.id == 0) rc = E_MEMBER_NOT_FOUND;
    if (rc == 0) rc = encode(c, type, context, &entry);
    if (rc < 0) {
        refuse(c, rc);
        return;
    }
    c->state = entry;
    c->job.wait.member = context->member.id;
    read_and_check(c);
}

void rpc__member_add(struct rpc_call *c, struct bytes msg)
{
    const struct clock *clock = c->t->member->clock;
    Etcdserverpb__MemberAddRequest *q =
        rpc__unpack(c, &etcdserverpb__member_add_request__descriptor, msg);
    if (q == NULL) return;
    struct member_context context = {.member = {.is_learner = q->islearner},
                                     .has_limit = q->islearner,
                                     .learners_max = c->t->member->learners_max};
    struct member *m = &context.member;
    int rc = take_urls(c, q->peerurls, q->n_peerurls, m);
    int64_t now_s = (int64_t)(clock->wall_ns(clock->arg) / 1000000000);
    if (rc == 0) m->id = member_id(m->peer_urls, m->peer_url_count, BYTES_EMPTY, now_s);
    /* A member that is removed and added again within a second would get its old ID. */
    struct membership *members = c->t->member->members(c->t->member->arg);
    while (rc == 0 && membership_is_removed(members, m->id))
        m->id = member_id(m->peer_urls, m->peer_url_count, BYTES_EMPTY, ++now_s);
    membership_unref(members);
    change(c, rc, q->islearner ? PB_ADD_LEARNER_NODE : PB_ADD_NODE, &context);
}

void rpc__member_remove(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__MemberRemoveRequest *q =
        rpc__unpack(c, &etcdserverpb__member_remove_request__descriptor, msg);
    if (q != NULL) change(c, 0, PB_REMOVE_NODE, &(struct member_context){.member = {.id = q->id}});
}

void rpc__member_update(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__MemberUpdateRequest *q =
        rpc__unpack(c, &etcdserverpb__member_update_request__descriptor, msg);
    if (q == NULL) return;
    struct member_context context = {.member = {.id = q->id}};
    int rc = take_urls(c, q->peerurls, q->n_peerurls, &context.member);
    change(c, rc, PB_UPDATE_NODE, &context);
}

void rpc__member_promote(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__MemberPromoteRequest *q =
        rpc__unpack(c, &etcdserverpb__member_promote_request__descriptor, msg);
    if (q == NULL) return;
    change(c, 0, PB_ADD_NODE, &(struct member_context){{.id = q->id}, .is_promote = true});
}

/* --- the leader ------------------------------------------------------------------------------- */

static void moved(struct rpc_call *c)
{
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
    } else {
        rpc__reply(c, BYTES_EMPTY);
    }
}

void rpc__move_leader(struct rpc_call *c, struct bytes msg)
{
    Etcdserverpb__MoveLeaderRequest *q =
        rpc__unpack(c, &etcdserverpb__move_leader_request__descriptor, msg);
    if (q == NULL) return;
    c->job.wait.member = q->targetid;
    rpc__ask(c, RPC_ASK_MOVE_LEADER, NULL, 0, moved);
}

/* --- downgrades ------------------------------------------------------------------------------- */

struct downgrade {
    Etcdserverpb__DowngradeRequest__DowngradeAction action;
    etcd_version target;
};

void rpc__downgrade_drop(struct rpc_call *c)
{
    if (c->state != NULL) grpc_pool_put(c->t->pool, c->state, sizeof(struct downgrade));
}

static void answer_downgrade(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    char version[ETCD_VERSION_TEXT_BYTES];
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    struct membership *members = m->members(m->arg);
    etcd_version_text(etcd_version_parse(membership_version(members)), version);
    membership_unref(members);
    char *patch = strrchr(version, '.');
    if (patch != NULL) *patch = '\0';
    Etcdserverpb__ResponseHeader header;
    Etcdserverpb__DowngradeResponse out = ETCDSERVERPB__DOWNGRADE_RESPONSE__INIT;
    rpc__header_fill(c->t, mvcc_revision(m->mvcc), &header);
    out.header = &header;
    out.version = version;
    rpc__reply_pb(c, &out.base);
}

static void downgrade_read(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    const struct downgrade *d = c->state;
    bool cancels = d->action == ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL;
    bool enables = d->action == ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__ENABLE;
    struct membership *members = m->members(m->arg);
    int *rc = &c->job.wait.rc;
    if (*rc == 0) *rc = rpc__permit_root(c); /* the gate may have seen outdated users */
    if (*rc == 0 && !cancels) *rc = node_downgrade_check(members, d->target);
    bool changes = cancels ? membership_downgrade(members).enabled : enables;
    membership_unref(members);
    if (*rc < 0 || !changes) {
        answer_downgrade(c);
        return;
    }
    char target[ETCD_VERSION_TEXT_BYTES];
    Membershippb__DowngradeInfoSetRequest set = MEMBERSHIPPB__DOWNGRADE_INFO_SET_REQUEST__INIT;
    etcd_version_text(enables ? d->target : 0, target);
    set.enabled = enables;
    set.ver = target;
    rpc__propose(c, RPC_ASK_PROPOSE, RAFT_DOWNGRADE_INFO_SET, &set.base, answer_downgrade);
}

void rpc__downgrade(struct rpc_call *c, struct bytes msg)
{
    const struct rpc_member *m = c->t->member;
    Etcdserverpb__DowngradeRequest *q =
        rpc__unpack(c, &etcdserverpb__downgrade_request__descriptor, msg);
    if (q == NULL) return;
    const struct downgrade d = {q->action, etcd_version_parse(pb_string(q->version))};
    unsigned last = ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL;
    int rc = (unsigned)d.action > last ? E_UNKNOWN_METHOD : 0;
    if ((unsigned)d.action < last && d.target == 0) rc = E_WRONG_DOWNGRADE_VERSION_FORMAT;
    if (rc == 0) c->state = grpc_pool_get(c->t->pool, sizeof d);
    if (c->state == NULL) {
        rpc__fail(c, rc < 0 ? rc : E_NOMEM);
        return;
    }
    *(struct downgrade *)c->state = d;
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), downgrade_read);
}
