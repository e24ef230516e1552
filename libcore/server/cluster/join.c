/* What a member without a WAL asks the others before it starts (test/spec/walkthroughs.md, sections
 * 1 and 4), and what it asks them about earlier learners. Nothing on disk is changed here. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/url.h"
#include "config/cluster.h"
#include "health/verdict.h"
#include "server/boot.h"
#include "server/cluster/peer_call.h"
#include "server/role.h"
#include "server/server_int.h"

enum {
    BOOTSTRAP_ASK_MS = 1000, /* as upstream */
    JOIN_ASK_MS = 10000,
    ARENA_BYTES_MAX = 64 * 1024 * 1024
};

struct joiner {
    struct server *s;
    struct arena arena;
    struct first_cluster local; /* from --initial-cluster */
    struct member remote[RAFT_MEMBERS_MAX];
    size_t remote_count;
    uint64_t cluster_id;
    struct config_name_wait wait;
};

/* Any member's list will do, so the request names no addressee. */
static int fetch_members(struct joiner *j, const struct member *from, uint64_t timeout_ms,
                         struct errmsg *em)
{
    const struct peer_request req = {.method = "GET", .path = "/members", .timeout_ms = timeout_ms};
    struct peer_reply reply = server__peer_call_urls(j->s, from, req);
    int rc = reply.status == 200 && reply.cluster_id != 0 ? 0 : E_PROTO;
    if (rc == 0)
        rc = server__parse_members(buf_bytes(&reply.body), &j->arena, j->remote, &j->remote_count);
    j->cluster_id = reply.cluster_id;
    *em = reply.em;
    if (rc < 0 && reply.status != 0) {
        errmsg_set(em, "%.*s did not return a list of members (status %d)", (int)from->name.len,
                   (const char *)from->name.data, reply.status);
    }
    buf_deinit(&reply.body);
    return rc;
}

static bool same_urls(const struct member *a, const struct member *b)
{
    bool same = a->peer_url_count == b->peer_url_count;
    for (size_t i = 0; same && i < a->peer_url_count; i++)
        same = url_same(a->peer_urls[i], b->peer_urls[i]);
    return same;
}

/* Refuses the start unless the verdict lets member `id` begin on an empty directory. */
static int check_verdict(const struct joiner *j, const struct health_facts *f, uint64_t id,
                         struct errmsg *em)
{
    const struct health_verdict verdict = health_judge(f);
    const struct health_cause_text *text = health_cause_text(verdict.cause);
    if (health_permits(verdict, HEALTH_MAY_FOUND)) return 0;
    server__advise(j->s, text->code);
    if (verdict.cause == HEALTH_ADDED) {
        errmsg_set(em,
                   "member %" PRIx64 " was added to the running cluster %" PRIx64
                   " with these peer URLs; %s",
                   id, j->cluster_id, text->advice);
        return E_CONFIG;
    }
    errmsg_set(em, "member %" PRIx64 " has already been bootstrapped; %s", id,
               j->s->config->auto_rejoin ? server__rejoin_advice(j->s) : text->advice);
    return E_EXIST;
}

static int check_not_wiped(const struct joiner *j, uint64_t id, struct errmsg *em)
{
    const struct health_facts f = {.blank = true,
                                   .id_has_run = health_id_has_run(j->remote, j->remote_count, id)};
    return check_verdict(j, &f, id, em);
}

/* --- a new cluster ---------------------------------------------------------------------------- */

/* Only a member that was added to a running cluster is listed without a name. */
static int check_not_added(const struct joiner *j, struct errmsg *em)
{
    const struct member *own = j->local.members;
    while (own->id != j->local.own_id)
        own++;
    for (size_t i = 0; i < j->remote_count; i++) {
        const struct member *m = &j->remote[i];
        if (m->id != own->id && m->name.len == 0 && same_urls(own, m))
            return check_verdict(j, &(struct health_facts){.was_added = true}, m->id, em);
    }
    return 0;
}

static int check_not_bootstrapped(struct joiner *j, struct errmsg *em)
{
    for (size_t i = 0; i < j->local.count && j->remote_count == 0; i++) {
        struct errmsg why = {""};
        if (j->local.members[i].id == j->local.own_id) continue;
        if (fetch_members(j, &j->local.members[i], BOOTSTRAP_ASK_MS, &why) < 0) j->remote_count = 0;
    }
    int rc = check_not_wiped(j, j->local.own_id, em);
    return rc < 0 ? rc : check_not_added(j, em);
}

/* --- an existing cluster ---------------------------------------------------------------------- */

/* `unresolved` gets the reason if a name that does not resolve now may be the match. */
static const struct member *local_with_urls(const struct joiner *j, const struct member *remote,
                                            struct errmsg *unresolved)
{
    for (size_t i = 0; i < j->local.count; i++) {
        const struct member *m = &j->local.members[i];
        if (same_urls(m, remote)) return m;
    }
    /* Names are only resolved when no text matches, since they may not resolve yet. */
    for (size_t i = 0; i < j->local.count; i++) {
        const struct member *m = &j->local.members[i];
        struct errmsg why;
        int rc = config_cluster_check_urls(m, remote->peer_urls, remote->peer_url_count, &why);
        if (rc == 0) return m;
        if (rc == E_AGAIN) *unresolved = why;
    }
    return NULL;
}

static const struct member *await_local(struct joiner *j, const struct member *remote)
{
    for (;;) {
        struct errmsg unresolved = {""};
        const struct member *m = local_with_urls(j, remote, &unresolved);
        if (m != NULL || unresolved.text[0] == '\0' || !config_name_wait(&j->wait, &unresolved))
            return m;
    }
}

/* A wiped member's --initial-cluster is often outdated, but correcting it would not help. */
static int check_own_urls_unused(const struct joiner *j, struct errmsg *em)
{
    for (const struct member *m = j->local.members; m < j->local.members + j->local.count; m++) {
        for (size_t i = 0; m->id == j->local.own_id && i < j->remote_count; i++) {
            if (same_urls(m, &j->remote[i])) return check_not_wiped(j, j->remote[i].id, em);
        }
    }
    return 0;
}

/* Pairs the cluster's members with those of --initial-cluster, and so finds this member's ID. */
static int match_members(struct joiner *j, struct errmsg *em)
{
    const char *advice = "use the --initial-cluster that `etcd-ctl member add` printed";
    server__advise(j->s, "join,replace");
    const int wiped = check_own_urls_unused(j, em);
    if (wiped < 0) return wiped;
    if (j->remote_count != j->local.count) {
        errmsg_set(em,
                   "error validating peerURLs: member count is unequal (the cluster has %zu, "
                   "--initial-cluster has %zu); %s",
                   j->remote_count, j->local.count, advice);
        return E_CONFIG;
    }
    j->s->member_id = 0;
    for (size_t i = 0; i < j->remote_count; i++) {
        const struct member *remote = &j->remote[i];
        const struct member *local = await_local(j, remote);
        if (local != NULL && local->id == j->local.own_id) j->s->member_id = remote->id;
        if (local != NULL) continue;
        struct bytes url = remote->peer_url_count > 0 ? remote->peer_urls[0] : bytes_str("");
        errmsg_set(em,
                   "error validating peerURLs: no match found for existing member %" PRIx64
                   " (%.*s); %s",
                   remote->id, (int)url.len, (const char *)url.data, advice);
        return E_CONFIG;
    }
    if (j->s->member_id != 0) return 0;
    errmsg_set(em, "error validating peerURLs: no member has this one's peer URLs; %s", advice);
    return E_CONFIG;
}

/* A member that has not applied the addition yet gives a list that does not match: try the next. */
static int refuse_without_peers(struct server *s, const char *why, struct errmsg *em)
{
    server__advise(s, "start-peers,list-peers,found");
    errmsg_set(em,
               "cannot fetch cluster info from peer urls: could not retrieve cluster information "
               "from the given URLs (%s); check that the other members run and are in "
               "--initial-cluster, or use --initial-cluster-state=new for a new cluster; "
               "see \"Adding a member\" in running.md",
               why);
    return E_CONFIG;
}

int server__check_peers_named(struct server *s, const struct first_cluster *first,
                              struct errmsg *em)
{
    if (!server__joins(s->config) || first->count != 1) return 0;
    return refuse_without_peers(s, "--initial-cluster names no other member", em);
}

static int find_cluster(struct joiner *j, struct errmsg *em)
{
    struct errmsg why = {""};
    if (server__check_peers_named(j->s, &j->local, em) < 0) return E_CONFIG;
    int rc = E_NOTFOUND;
    for (size_t i = 0; i < j->local.count && rc < 0; i++) {
        if (j->local.members[i].id == j->local.own_id) continue;
        if (fetch_members(j, &j->local.members[i], JOIN_ASK_MS, &why) == 0)
            rc = match_members(j, em);
    }
    if (rc == 0) server__advise(j->s, NULL);
    return rc != E_NOTFOUND ? rc : refuse_without_peers(j->s, why.text, em);
}

static bool downgrade_enabled(struct server *s, const struct membership *members)
{
    const struct peer_request req = {.method = "GET", .path = "/downgrade/enabled"};
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (m->id == s->member_id) continue;
        struct peer_reply reply = server__peer_call(s, m, req);
        bool enabled = bytes_eq(buf_bytes(&reply.body), bytes_str("true"));
        buf_deinit(&reply.body);
        if (reply.status == 200) return enabled;
    }
    return false;
}

int server__check_versions(struct server *s, const struct membership *members, struct errmsg *em)
{
    etcd_version own = ETCD_VERSION_OWN;
    char text[ETCD_VERSION_TEXT_BYTES] = "not decided";
    bool decided = false;
    bool fits = false;
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        if (m->id == s->member_id) continue;
        etcd_version cluster = server__peer_version(s, m, "etcdcluster");
        if (cluster == 0) continue;
        if (cluster < ETCD_VERSION_PEER_MIN &&
            server__check_peer_release(s, m, s->cluster_id, em) < 0)
            return E_UNSUPPORTED;
        decided = true;
        etcd_version_text(cluster, text);
        /* Asking for a downgrade takes a quorum, which a cluster that grows to two lacks. */
        fits = node_version_may_join(own, cluster, cluster > own && downgrade_enabled(s, members));
        if (!fits) break;
    }
    if (fits) return 0;
    errmsg_set(em, "incompatible with current running cluster: its version is %s; %s", text,
               decided ? "this server joins clusters up to " RPC_SERVER_VERSION
                       : "start the other members; if all have lost their data, restore a backup, "
                         "or start them with --initial-cluster-state=new");
    if (!decided) server__advise(s, "start-peers,found");
    return E_UNSUPPORTED;
}

static int check_learners(const struct joiner *j, struct errmsg *em)
{
    int64_t learners = 0;
    for (size_t i = 0; i < j->remote_count; i++)
        learners += j->remote[i].is_learner;
    if (learners <= j->s->config->max_learners) return 0;
    errmsg_set(em,
               "membership: too many learner members in cluster; set --max-learners to at "
               "least %" PRId64 ", equal on all members",
               learners);
    return E_CONFIG;
}

/* The list that fits may be of a peer that has missed this member's first start. */
static int check_with_all_peers(struct joiner *j, struct errmsg *em)
{
    int rc = 0;
    for (size_t i = 0; i < j->local.count && rc == 0; i++) {
        struct errmsg why = {""};
        const struct member *m = &j->local.members[i];
        if (m->id != j->local.own_id && fetch_members(j, m, BOOTSTRAP_ASK_MS, &why) == 0 &&
            j->cluster_id == j->s->cluster_id)
            rc = check_not_wiped(j, j->s->member_id, em);
    }
    return rc;
}

static int join_existing(struct joiner *j, struct errmsg *em)
{
    struct server *s = j->s;
    int rc = find_cluster(j, em);
    if (rc == 0) rc = check_not_wiped(j, s->member_id, em);
    if (rc < 0) return rc;
    s->cluster_id = j->cluster_id;
    const struct membership_content content = {.members = j->remote,
                                               .member_count = j->remote_count};
    rc = membership_new(s->alloc, &content, &s->peers.joined);
    if (rc == 0) rc = server__check_versions(s, s->peers.joined, em);
    if (rc == 0) rc = check_learners(j, em);
    return rc < 0 ? rc : check_with_all_peers(j, em);
}

bool server__joins(const struct config *c)
{
    return strcmp(c->initial_cluster_state, "existing") == 0;
}

/* The advice after a refusal is meant for an empty member. A store may be the last copy. */
static int ask(struct joiner *j, struct errmsg *em)
{
    const int rc = server__joins(j->s->config) ? join_existing(j, em)
                                               : check_not_bootstrapped(j, em);
    const int refusal = rc < 0 ? server__boot_refuse_lone_store(j->s, em) : 0;
    return refusal < 0 ? refusal : rc;
}

int server__ask_cluster(struct server *s, struct errmsg *em)
{
    struct joiner j = {.s = s, .wait.log = s->log};
    bool has_wal = false;
    /* The start itself reports a directory that cannot be read. */
    if (wal_exists(&s->wal.opts, s->dir.wal, &has_wal, NULL) < 0) return 0;
    if (s->rejoin.may_ask) return server__rejoin_start(s, has_wal, em);
    if (has_wal) return 0;
    arena_init(&j.arena, s->alloc, ARENA_BYTES_MAX);
    int rc = server__first_cluster(s, &j.arena, &j.local, em);
    if (rc == 0) rc = ask(&j, em);
    arena_deinit(&j.arena);
    return rc;
}

/* --- earlier learners ------------------------------------------------------------------------- */

struct learner_query {
    struct call_item done; /* first */
    struct joiner j;
    uint64_t id;
    enum node_learner verdict;
};

static int status_of(struct server *s, const struct member *m, struct peer_request req)
{
    req.method = "GET";
    req.timeout_ms = s->config->election_timeout;
    struct peer_reply reply = server__peer_call_urls(s, m, req);
    buf_deinit(&reply.body);
    return reply.status;
}

/* No route lists the removed members, but a request for the stream of one gets 410, and for that of
 * a stranger 404. Without X-Raft-To it opens no stream. */
static enum node_learner verdict_on_unlisted(struct learner_query *q, const struct member *m)
{
    char cluster[MEMBER_ID_TEXT_BYTES];
    char path[64];
    const struct http1_field fields[] = {
        {bytes_str("X-Server-Version"), bytes_str(RPC_SERVER_VERSION)},
        {bytes_str("X-Min-Cluster-Version"), bytes_str("3.0.0")},
        {bytes_str("X-Etcd-Cluster-ID"),
         bytes_of(cluster, member_id_text(q->j.s->cluster_id, cluster))}};
    (void)snprintf(path, sizeof path, "/raft/stream/message/%" PRIx64, q->id);
    int status = status_of(q->j.s, m,
                           (struct peer_request){.path = path, .fields = fields, .field_count = 3});
    if (status == 410) return NODE_LEARNER_ACCEPTED;
    return status == 404 ? NODE_LEARNER_REFUSED : NODE_LEARNER_UNKNOWN;
}

/* /downgrade/enabled makes a linearizable read, after which the member has applied the entry. */
static void ask_about_learner(struct learner_query *q, const struct member *m)
{
    struct server *s = q->j.s;
    struct errmsg em = {""};
    if (q->verdict != NODE_LEARNER_UNKNOWN || m->id == s->member_id) return;
    if (status_of(s, m, (struct peer_request){.path = "/downgrade/enabled"}) != 200) return;
    if (fetch_members(&q->j, m, JOIN_ASK_MS, &em) < 0 || q->j.cluster_id != s->cluster_id) return;
    for (size_t i = 0; i < q->j.remote_count; i++) {
        if (q->j.remote[i].id == q->id) q->verdict = NODE_LEARNER_ACCEPTED;
    }
    if (q->verdict == NODE_LEARNER_UNKNOWN) q->verdict = verdict_on_unlisted(q, m);
}

static void on_learner_verdict(struct server *s, struct call_item *call)
{
    struct learner_query *q = (struct learner_query *)(void *)call;
    node_apply_learner(s->apply.node, q->verdict);
    alloc_free(s->alloc, q, sizeof *q);
}

/* The table of a member that joins is of the past, so --initial-cluster comes first there. */
static void query_learner(void *arg)
{
    struct learner_query *q = arg;
    struct server *s = q->j.s;
    const struct config *c = s->config;
    struct config_cluster named = {.count = 0};
    struct membership *members = s->face.member.members(s);
    struct errmsg em = {""};
    arena_init(&q->j.arena, s->alloc, ARENA_BYTES_MAX);
    if (membership_find(members, s->member_id) != NULL ||
        config_cluster_parse(c->initial_cluster, "", &q->j.arena, &named, &em) < 0)
        named.count = 0;
    for (size_t i = 0; i < named.count; i++) {
        const struct member *m = &named.members[i];
        if (!bytes_eq(m->name, bytes_str(c->name))) ask_about_learner(q, m);
    }
    for (size_t i = 0; i < membership_count(members); i++)
        ask_about_learner(q, membership_at(members, i));
    arena_deinit(&q->j.arena);
    membership_unref(members);
    server__apply_call(s, &q->done, on_learner_verdict);
}

void server__ask_learner(struct server *s, uint64_t id)
{
    ASSERT(server__has_role(ROLE_APPLY));
    struct learner_query *q = server__need(s, sizeof *q);
    *q = (struct learner_query){.j.s = s, .id = id};
    if (job_threads_start(&s->job_threads, "learner", query_learner, q) < 0)
        server__apply_call(s, &q->done, on_learner_verdict);
}
