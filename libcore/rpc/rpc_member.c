/* What a member says of itself and its cluster: member list and status. */
#include "rpc/rpc_cluster.h"

#include <inttypes.h>
#include <stdio.h>

#include "alarm/alarm.h"
#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "health/lineage.h"
#include "membership/membership.h"

enum { STATUS_ERRORS_MAX = 64 };

/* --- member list ---------------------------------------------------------------------------------- */

static char *text_of(struct arena *a, struct bytes s)
{
    return (char *)(uintptr_t)arena_copy(a, s).data;
}

/* Clients cannot decode a string that is not UTF-8, which etcd 3.6 can publish. */
static char *member_text_of(struct arena *a, struct bytes s)
{
    return (char *)(uintptr_t)member_valid_text(a, s).data;
}

static char **texts_of(struct arena *a, const struct bytes *list, size_t count)
{
    char **out = arena_new(a, (count + 1) * sizeof *out);
    for (size_t i = 0; out != NULL && i < count; i++) {
        out[i] = member_text_of(a, list[i]);
        if (out[i] == NULL) return NULL;
    }
    return out;
}

static Etcdserverpb__Member *member_message(struct arena *a, const struct member *m)
{
    Etcdserverpb__Member *out = arena_new(a, sizeof *out);
    if (out == NULL) return NULL;
    etcdserverpb__member__init(out);
    out->id = m->id;
    out->name = member_text_of(a, m->name);
    out->n_peerurls = m->peer_url_count;
    out->peerurls = texts_of(a, m->peer_urls, m->peer_url_count);
    out->n_clienturls = m->client_url_count;
    out->clienturls = texts_of(a, m->client_urls, m->client_url_count);
    out->islearner = m->is_learner;
    return out->name == NULL || out->peerurls == NULL || out->clienturls == NULL ? NULL : out;
}

void rpc__reply_members(struct rpc_call *c, const struct membership *members, uint64_t added)
{
    struct arena *a = &c->t->scratch;
    Etcdserverpb__ResponseHeader header;
    Etcdserverpb__MemberAddResponse add = ETCDSERVERPB__MEMBER_ADD_RESPONSE__INIT;
    Etcdserverpb__MemberListResponse out = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    rpc__header_fill(c->t, 0, &header);
    add.header = out.header = &header;
    add.n_members = out.n_members = membership_count(members);
    add.members = out.members = arena_new(a, (out.n_members + 1) * sizeof *out.members);
    int rc = out.members == NULL ? E_NOMEM : 0;
    for (size_t i = 0; i < out.n_members && rc == 0; i++) {
        out.members[i] = member_message(a, membership_at(members, i));
        if (out.members[i] == NULL) rc = E_NOMEM;
        if (membership_at(members, i)->id == added) add.member = out.members[i];
    }
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        rpc__reply_pb(c, added != 0 ? &add.base : &out.base);
    }
}

void rpc__answer_members(struct rpc_call *c)
{
    const struct rpc_member *m = c->t->member;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    struct membership *members = m->members(m->arg);
    rpc__reply_members(c, members, 0);
    membership_unref(members);
}

void rpc__member_list(struct rpc_call *c, struct bytes msg)
{
    const struct rpc_member *m = c->t->member;
    Etcdserverpb__MemberListRequest *q =
        rpc__unpack(c, &etcdserverpb__member_list_request__descriptor, msg);
    if (q == NULL) return;
    if (!q->linearizable || node_reads_alone(m->node)) {
        rpc__answer_members(c);
        return;
    }
    rpc__ask(c, RPC_ASK_READ, NULL, m->next_request_id(m->arg), rpc__answer_members);
}

/* --- status ----------------------------------------------------------------------------------------- */

struct bytes rpc_version_json(const struct rpc_member *m, char out[RPC_VERSION_JSON_BYTES])
{
    struct rpc_status s;
    m->status(m->arg, &s);
    struct membership *members = m->members(m->arg);
    struct bytes cluster = membership_version(members);
    if (cluster.len == 0) cluster = bytes_str("not_decided");
    snprintf(out, RPC_VERSION_JSON_BYTES,
             "{\"etcdserver\":\"%s\",\"etcdcluster\":\"%.*s\",\"storage\":\"%s\"}",
             RPC_SERVER_VERSION, (int)cluster.len, (const char *)cluster.data,
             s.storage_version[0] != '\0' ? s.storage_version : "unknown");
    membership_unref(members);
    return bytes_str(out);
}

const char *rpc__alarm_name(int32_t type)
{
    return type == ALARM_NONE      ? "NONE"
           : type == ALARM_NOSPACE ? "NOSPACE"
           : type == ALARM_CORRUPT ? "CORRUPT"
                                   : NULL;
}

/* What upstream prints of an alarm: fields that are 0 are left out. */
static size_t alarm_text(const struct pb_alarm *alarm, char *line, size_t size)
{
    const char *name = rpc__alarm_name(alarm->type);
    char member[32] = "", type[32] = "";
    if (alarm->member_id != 0) {
        snprintf(member, sizeof member, "memberID:%" PRIu64, alarm->member_id);
    }
    if (name != NULL) {
        snprintf(type, sizeof type, "alarm:%s", name);
    } else {
        snprintf(type, sizeof type, "alarm:%d", (int)alarm->type);
    }
    const char *blank = member[0] != '\0' ? " " : "";
    int len = snprintf(line, size, "%s%s%s", member, blank, type);
    ASSERT(len > 0 && (size_t)len < size);
    return (size_t)len;
}

static int alarm_texts(struct rpc_call *c, struct arena *a, char **errors, size_t *count)
{
    const struct rpc_member *m = c->t->member;
    struct alarms *alarms = m->alarms(m->arg);
    int rc = 0;
    for (size_t i = 0; i < alarm_count(alarms) && *count < STATUS_ERRORS_MAX && rc == 0; i++) {
        struct pb_alarm alarm = alarm_at(alarms, i);
        char line[96];
        errors[*count] = text_of(a, bytes_of(line, alarm_text(&alarm, line, sizeof line)));
        if (errors[*count] == NULL) rc = E_NOMEM;
        (*count)++;
    }
    alarm_unref(alarms);
    return rc;
}

/* Tools take a member with any error for unhealthy, and a slow one is not. */
static int reason_texts(struct health_condition condition, bool all, struct arena *a, char **errors,
                        size_t *count)
{
    for (enum health_reason r = 0; r < HEALTH_REASONS; r++) {
        char line[64];
        if (!health_has_reason(condition, r) || (health_reason_row(r)->check == NULL && !all))
            continue;
        (void)snprintf(line, sizeof line, HEALTH_REASON_PREFIX "%s", health_reason_row(r)->name);
        errors[*count] = text_of(a, bytes_str(line));
        if (errors[(*count)++] == NULL) return E_NOMEM;
    }
    return 0;
}

static int fill_downgrade(const struct membership *members, struct arena *a,
                          Etcdserverpb__DowngradeInfo *out)
{
    etcdserverpb__downgrade_info__init(out);
    struct membership_downgrade d = membership_downgrade(members);
    out->enabled = d.enabled;
    out->targetversion = text_of(a, d.target);
    return out->targetversion == NULL ? E_NOMEM : 0;
}

static void fill_lineage(const struct node_status *node, Etcdserverpb__StatusResponse *out)
{
    out->historyid = health_lineage_id(health_lineage(&node->health));
    out->comparedindex = atomic_load(&node->health.lineage.agreed_index);
    out->datadiffers = atomic_load(&node->health.lineage.differs);
    out->otherhistories = (uint32_t)atomic_load(&node->health.lineage.foreign_peers);
    const struct health_holding other = health_holding(&node->health.lineage.other_holding);
    out->keycount = health_holding(&node->health.lineage.holding).keys;
    out->otherrevision = other.revision;
    out->otherkeycount = other.keys;
    out->historycase = (uint32_t)atomic_load(&node->health.lineage.cause);
}

/* The member lacks its users, so anybody may be asking. */
static void reply_condition(struct rpc_call *c, struct health_condition condition, bool all)
{
    char *errors[HEALTH_REASONS];
    Etcdserverpb__ResponseHeader header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__StatusResponse out = ETCDSERVERPB__STATUS_RESPONSE__INIT;
    header.cluster_id = c->t->member->cluster_id;
    header.member_id = c->t->member->member_id;
    out.header = &header;
    out.errors = errors;
    out.dbsize = out.dbsizeinuse = 1; /* etcdctl divides by it */
    const int rc = reason_texts(condition, all, &c->t->scratch, errors, &out.n_errors);
    if (out.n_errors == 0) errors[out.n_errors++] = (char *)(uintptr_t)err_text(E_STEPPED_ASIDE);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        rpc__reply_pb(c, &out.base);
    }
}

void rpc__status(struct rpc_call *c, struct bytes msg)
{
    const struct rpc_member *m = c->t->member;
    struct arena *a = &c->t->scratch;
    const Etcdserverpb__StatusRequest *q =
        rpc__unpack(c, &etcdserverpb__status_request__descriptor, msg);
    if (q == NULL) return;
    struct rpc_status s;
    m->status(m->arg, &s);
    if (c->id.admitted_in == RPC_UNKNOWING) {
        reply_condition(c, s.condition, q->allreasons);
        return;
    }
    char *errors[STATUS_ERRORS_MAX + 1];
    Etcdserverpb__ResponseHeader header;
    Etcdserverpb__DowngradeInfo downgrade;
    Etcdserverpb__StatusResponse out;
    etcdserverpb__status_response__init(&out);
    rpc__header_fill(c->t, mvcc_revision(m->mvcc), &header);
    out.header = &header;
    out.version = (char *)(uintptr_t)RPC_SERVER_VERSION;
    out.dbsize = (int64_t)s.db_bytes;
    out.dbsizeinuse = (int64_t)s.db_in_use_bytes;
    if (q->uncompressedsize && s.db_plain_bytes > s.db_in_use_bytes)
        out.dbsizeuncompressed = (int64_t)s.db_plain_bytes;
    out.dbsizequota = s.quota_bytes;
    out.leader = s.leader;
    out.raftindex = s.committed;
    out.raftappliedindex = s.applied;
    out.raftterm = s.term;
    out.islearner = s.is_learner;
    out.storageversion = s.storage_version;
    out.downgradeinfo = &downgrade;
    out.errors = errors;
    if (q->history) fill_lineage(m->node, &out);
    if (s.leader == 0) errors[out.n_errors++] = (char *)(uintptr_t)err_text(E_NO_LEADER);
    struct membership *members = m->members(m->arg);
    int rc = fill_downgrade(members, a, &downgrade);
    if (rc == 0) rc = reason_texts(s.condition, q->allreasons, a, errors, &out.n_errors);
    if (rc == 0) rc = alarm_texts(c, a, errors, &out.n_errors);
    if (rc == 0 && q->countclientsseconds > 0 && rpc_knows_users(c->id.admitted_in))
        rc = rpc__clients_report(c, q->countclientsseconds, a, &out);
    membership_unref(members);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        rpc__reply_pb(c, &out.base);
    }
}
