/* Carries out health/lobby.h, before the member is opened: asks the other members in rounds, and
 * meanwhile answers their questions on the peer port. Main thread, but for on_request(). */
#include <inttypes.h>

#include "base/backoff.h"
#include "base/err.h"
#include "config/cluster.h"
#include "health/lobby.h"
#include "os/disk.h"
#include "os/seed.h"
#include "server/cluster/peer_call.h"
#include "server/convert_check.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/start_advice.h"
#include "snap/marks.h"
#include "storage/rejoin.h"

enum { ARENA_BYTES_MAX = 64 * 1024 * 1024, PAUSE_MS_MIN = 20, CALL_MS = 1000 };

/* What a round has brought from one peer, beside its answer. */
struct contact {
    struct member member;
    struct membership *members; /* that it lists; NULL: none */
    uint64_t cluster_id;
    struct errmsg em; /* why it is silent */
};

struct lobby {
    struct server *s;
    struct arena arena;
    struct first_cluster first;
    struct contact contacts[RAFT_MEMBERS_MAX]; /* the peers, then the leader */
    size_t peer_count;
    uint64_t nonce;
    bool has_files;                         /* old data, or a ticket */
    struct health_rejoin_question identity; /* of the old data, when the wait began */
    struct mutex mutex;                     /* for `node` */
    struct health_lobby node;
};

/* --- answering: peer thread ------------------------------------------------------------------- */

/* By URL, since DNS discovery gives no names. */
static size_t find_peer(const struct lobby *l, const struct member *who)
{
    size_t i = 0;
    while (i < l->peer_count && !health_rejoin_share_a_url(&l->contacts[i].member, who))
        i++;
    return i;
}

/* The transport has no ID to compare. A sender with the same cluster ID has the same founders. */
static bool is_for_another(const struct lobby *l, const struct http1_request *req)
{
    uint64_t to = 0;
    return member_id_parse(http1_request_get(req, PEER_TO_HEADER), &to) == 0 &&
           to != l->first.own_id;
}

/* The leader compares the nonce with that of a question (rejoin_answer.c). */
static void refuse_as_no_member(const struct lobby *l, struct peer_exchange *x)
{
    char text[MEMBER_ID_TEXT_BYTES];
    const struct http1_field nonce = {bytes_str(PEERS_NONCE_HEADER),
                                      bytes_of(text, member_id_text(l->nonce, text))};
    peer_exchange_fail(x, 503, PEER_NO_MEMBER_TEXT, &nonce);
}

static void on_request(void *arg, struct peer_exchange *x, const struct http1_request *req)
{
    struct lobby *l = arg;
    struct arena arena;
    struct health_rejoin_question q;
    arena_init(&arena, l->s->alloc, ARENA_BYTES_MAX);
    if (!bytes_eq(req->path, bytes_str(PEERS_REJOIN_PATH))) {
        refuse_as_no_member(l, x);
    } else if (server__is_from_another_cluster(l->s, req)) {
        peer_exchange_fail(x, 412, "cluster ID mismatch", NULL);
    } else if (is_for_another(l, req)) {
        peer_exchange_fail(x, PEER_STATUS_MISDIRECTED, PEER_MISDIRECTED_TEXT, NULL);
    } else if (health_rejoin_question_decode(req->body, &arena, &q) < 0) {
        peer_exchange_fail(x, 400, "error unmarshalling request", NULL);
    } else {
        mutex_lock(&l->mutex);
        const struct health_rejoin_answer a =
            health_lobby_answer(&l->node, find_peer(l, &q.who), &q);
        mutex_unlock(&l->mutex);
        server__respond_rejoin(l->s, x, &a);
    }
    arena_deinit(&arena);
}

/* The transport has no ID, so it gives nothing but requests. */
static int open_port(struct lobby *l, struct errmsg *em)
{
    struct server *s = l->s;
    const struct peer_handler handler = {.arg = l, .on_request = on_request};
    s->cluster_id = l->first.cluster_id;
    int rc = server__listen_peers(s, em);
    if (rc == 0) rc = server__transport_new(s, &handler, em);
    return rc < 0 ? rc : peer_transport_start(s->peers.transport, em);
}

static void close_port(struct server *s)
{
    peer_transport_free(s->peers.transport);
    s->peers.transport = NULL;
    server__unlisten(s);
}

/* --- asking ----------------------------------------------------------------------------------- */

static struct peer_reply call(struct lobby *l, struct contact *c, struct peer_request req)
{
    req.timeout_ms = CALL_MS + l->s->config->election_timeout;
    struct peer_reply reply = server__peer_call_urls(l->s, &c->member, req);
    c->em = reply.em;
    if (reply.status != 0) errmsg_set(&c->em, "status %d", reply.status);
    return reply;
}

/* Returns the status of GET /members, which is how an empty member learns the cluster ID. */
static int fetch_members(struct lobby *l, struct contact *c)
{
    struct member listed[RAFT_MEMBERS_MAX];
    struct membership_content content = {.members = listed};
    struct arena arena;
    struct peer_reply reply =
        call(l, c, (struct peer_request){.method = "GET", .path = "/members"});
    arena_init(&arena, l->s->alloc, ARENA_BYTES_MAX);
    c->cluster_id = reply.status == 200 ? reply.cluster_id : l->first.cluster_id;
    if (reply.status == 200 && reply.cluster_id != 0 &&
        server__parse_members(buf_bytes(&reply.body), &arena, listed, &content.member_count) == 0)
        (void)membership_new(l->s->alloc, &content, &c->members);
    arena_deinit(&arena);
    buf_deinit(&reply.body);
    return reply.status;
}

/* The cluster may spell this member's URLs differently. Names are only resolved if no text matches,
 * since they may not resolve yet. */
static struct member as_listed(const struct membership *members, struct member who)
{
    if (members == NULL || health_rejoin_describe(members, &who).listed.id != 0) return who;
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        struct errmsg em;
        if (!health_rejoin_name_fits(m, &who)) continue;
        if (config_cluster_check_urls(&who, m->peer_urls, m->peer_url_count, &em) < 0) continue;
        return (struct member){
            .name = who.name, .peer_urls = m->peer_urls, .peer_url_count = m->peer_url_count};
    }
    return who;
}

/* A founding counts the answers, so no member may give another's. Returns 0 if unknown. */
static raft_id id_of(const struct contact *c)
{
    if (c->members == NULL) return c->member.id;
    return health_rejoin_describe(c->members, &c->member).listed.id;
}

static struct health_rejoin_answer post_question(struct lobby *l, struct contact *c,
                                                 const struct health_rejoin_question *q)
{
    struct health_rejoin_answer a = {.verdict = HEALTH_REJOIN_SILENT};
    char id[MEMBER_ID_TEXT_BYTES];
    const struct http1_field field = {bytes_str("X-Etcd-Cluster-ID"),
                                      bytes_of(id, member_id_text(c->cluster_id, id))};
    struct peer_request req = {.method = "POST",
                               .path = PEERS_REJOIN_PATH,
                               .fields = &field,
                               .field_count = 1,
                               .to = id_of(c)};
    struct buf body;
    buf_init(&body, l->s->alloc, PEER_REQUEST_BODY_BYTES_MAX);
    if (health_rejoin_question_put(q, &body) == 0) {
        req.body = buf_bytes(&body);
        struct peer_reply reply = call(l, c, req);
        if (reply.status == 200) (void)health_rejoin_answer_decode(buf_bytes(&reply.body), &a);
        if (reply.status == 412 && c->members == NULL) a.verdict = HEALTH_REJOIN_OTHER_FLAGS;
        if (reply.status == 404 && c->members != NULL) {
            a = health_rejoin_describe(c->members, &q->who);
            a.cluster_id = c->cluster_id;
        }
        buf_deinit(&reply.body);
    }
    buf_deinit(&body);
    return a;
}

static void ask(struct lobby *l, size_t peer)
{
    struct contact *c = &l->contacts[peer];
    if (fetch_members(l, c) == 0) return;
    struct health_rejoin_question q = l->node.question; /* only this thread changes it */
    q.who = as_listed(c->members, q.who);
    const struct health_rejoin_answer a = post_question(l, c, &q);
    mutex_lock(&l->mutex);
    health_lobby_hear(&l->node, peer, &a);
    mutex_unlock(&l->mutex);
}

static void ask_leader(struct lobby *l)
{
    raft_id lead = health_lobby_leader_to_ask(&l->node);
    for (size_t i = 0; i < l->peer_count && lead != 0; i++) {
        const struct membership *members = l->contacts[i].members;
        const struct member *m = members != NULL ? membership_find(members, lead) : NULL;
        if (m == NULL) continue;
        l->contacts[l->peer_count].member = *m;
        ask(l, l->peer_count);
        return;
    }
}

static struct health_lobby_step ask_all(struct lobby *l)
{
    for (size_t i = 0; i < l->peer_count; i++)
        ask(l, i);
    ask_leader(l);
    mutex_lock(&l->mutex);
    const struct health_lobby_step step =
        health_lobby_decide(&l->node, (int64_t)l->s->clock.mono_ns(l->s->clock.arg));
    mutex_unlock(&l->mutex);
    return step;
}

static void forget_round(struct lobby *l)
{
    for (size_t i = 0; i <= l->peer_count; i++) {
        membership_unref(l->contacts[i].members);
        l->contacts[i].members = NULL;
    }
    l->contacts[l->peer_count] = (struct contact){.cluster_id = 0};
}

/* --- the steps: each returns 1 if another round follows --------------------------------------- */

static int wait_on(const struct lobby *l, const struct health_lobby_step *step)
{
    const struct health_lobby_reason *reason = health_lobby_reason(step->reason);
    const struct contact *c = &l->contacts[step->peer];
    struct errmsg peer = {""};
    struct errmsg detail = {""};
    if (!step->is_news) return 1;
    if (step->reason == HEALTH_REJOIN_SILENT) detail = c->em;
    if (step->reason == HEALTH_REJOIN_BACKS_OFF)
        errmsg_set(&detail, "%" PRId64 " s are left", step->wait_ns / 1000000000 + 1);
    if (c->member.name.len > 0)
        errmsg_set(&peer, "%.*s", (int)c->member.name.len, (const char *)c->member.name.data);
    LOG(l->s->log, LOG_WARN, "auto-rejoin: waiting", LOGF_STR("reason", reason->name),
        LOGF_STR("cause", reason->text), LOGF_STR("peer", peer.text),
        LOGF_STR("detail", detail.text), LOGF_STR("advice", reason->advice),
        LOGF_STR("advice-code", reason->code));
    return 1;
}

/* A question with a ticket removes the old ID, so what could stop the new one is tried first. The
 * peer listeners belong to the transport by now. */
static int check_start(struct server *s, struct errmsg *em)
{
    const struct storage storage = server__storage(s);
    int rc = storage_rejoin_check(&storage, os_disk_dir_is_fixed, em);
    if (server__start_advice(START_DATA, rc, em) == 0) rc = server__listen_clients(s, em);
    server__unlisten(s);
    return rc;
}

static int take_ticket(struct lobby *l, const struct health_lobby_step *step, struct errmsg *em)
{
    const struct storage storage = server__storage(l->s);
    const struct membership *members = l->contacts[step->peer].members;
    const struct health_ticket ticket = step->member;
    if (members == NULL) return 1;
    int rc = check_start(l->s, em);
    if (rc == 0) rc = server__check_versions(l->s, members, em);
    if (rc == 0)
        rc = server__start_advice(START_DATA, storage_write_ticket(&storage, ticket, em), em);
    if (rc < 0) return rc;
    l->has_files = true;
    l->node.question.ticket = ticket;
    LOG(l->s->log, LOG_WARN, "auto-rejoin: asking the leader to replace this member",
        LOGF_HEX("old-member-id", ticket.id), LOGF_BOOL("voter", ticket.voter));
    return 1;
}

/* The list was fetched before the question, and may be older than the answer. */
static int join(struct lobby *l, const struct health_lobby_step *step, struct errmsg *em)
{
    struct server *s = l->s;
    const struct contact *c = &l->contacts[step->peer];
    const struct storage storage = server__storage(s);
    if (c->members == NULL || membership_find(c->members, step->member.id) == NULL) return 1;
    close_port(s);
    s->member_id = step->member.id;
    s->cluster_id = c->cluster_id;
    s->peers.joined = membership_ref(c->members);
    LOG(s->log, LOG_INFO, "auto-rejoin: joining the cluster",
        LOGF_HEX("local-member-id", s->member_id), LOGF_HEX("cluster-id", s->cluster_id));
    int rc = server__check_versions(s, s->peers.joined, em);
    if (rc < 0 || !l->has_files) return rc;
    rc = storage_rejoin_check(&storage, os_disk_dir_is_fixed, em);
    if (rc == 0) rc = storage_rejoin_set_aside(&storage, os_disk_dir_is_fixed, em);
    return server__start_advice(START_DATA, rc, em);
}

static int stay_out(struct server *s, enum health_rejoin_verdict verdict, struct errmsg *em)
{
    const struct health_lobby_reason *reason = health_lobby_reason(verdict);
    server__advise(s, reason->code);
    errmsg_set(em, "this member does not rejoin: %s; %s", reason->text, reason->advice);
    return E_CONFIG;
}

/* Discovery is not repeated, so the wait would never end. */
static int nobody_to_ask(struct errmsg *em)
{
    errmsg_set(em, "this member cannot rejoin: discovery has found no other member; start it again "
                   "when the others are listed and their names resolve");
    return E_CONFIG;
}

static int take_step(struct lobby *l, const struct health_lobby_step *step, struct errmsg *em)
{
    switch (step->action) {
    case HEALTH_LOBBY_WAIT: return l->peer_count > 0 ? wait_on(l, step) : nobody_to_ask(em);
    case HEALTH_LOBBY_TICKET: return take_ticket(l, step, em);
    case HEALTH_LOBBY_JOIN: return join(l, step, em);
    case HEALTH_LOBBY_FOUND:
        LOG(l->s->log, LOG_INFO, "auto-rejoin: no member has run; bootstrapping the cluster");
        return 0;
    case HEALTH_LOBBY_STOP: break;
    }
    if (l->s->rejoin.removed && step->reason == HEALTH_REJOIN_UNLISTED)
        return server__removed_error(l->s, em);
    return stay_out(l->s, step->reason, em);
}

static bool data_has_appeared(const struct server *s)
{
    struct errmsg em = {""};
    return !s->rejoin.resumed &&
           (datadir_check_restored(&s->dir, s->disk, &em) < 0 || server__has_wal(s));
}

/* The verdict on the old data does not hold for what a restore or a mount puts in its place. */
static bool old_data_is_gone(const struct lobby *l)
{
    const struct wal_opts quiet = {.disk = l->s->disk, .alloc = l->s->alloc};
    struct health_rejoin_question now = {.lost = false};
    if (!l->s->rejoin.resumed) return false;
    storage_read_identity(&(struct storage){&l->s->dir, &quiet}, &now);
    return now.ran_id != l->identity.ran_id || now.cluster_id != l->identity.cluster_id ||
           now.lineage != l->identity.lineage;
}

static int wait_in(struct lobby *l, struct errmsg *em)
{
    const struct config *c = l->s->config;
    struct backoff pauses;
    backoff_init(&pauses, PAUSE_MS_MIN, PAUSE_MS_MIN + c->election_timeout / 2, os_seed());
    for (;;) {
        const struct health_lobby_step step = ask_all(l);
        const bool changed = data_has_appeared(l->s) || old_data_is_gone(l);
        int rc = changed ? 0 : take_step(l, &step, em);
        forget_round(l);
        if (changed) return 1;
        if (rc <= 0) return rc;
        if (step.action == HEALTH_LOBBY_TICKET) backoff_reset(&pauses);
        thread_pause(backoff_next_ms(&pauses) * 1000000);
    }
}

/* --- what the member has ---------------------------------------------------------------------- */

/* A store without a WAL is old data, unless a first start has left it empty. */
static int look_at_files(struct lobby *l, struct health_rejoin_question *q, struct errmsg *em)
{
    struct server *s = l->s;
    const struct storage storage = server__storage(s);
    raft_index applied = 0;
    int rc = storage_read_ticket(&storage, &q->ticket, em);
    l->has_files = rc == 0 || s->rejoin.resumed;
    if (rc == 0 || rc == E_NOENT) rc = l->has_files ? 0 : server__convert_applied(s, &applied, em);
    if (applied > 0) {
        LOG(s->log, LOG_ERROR, "auto-rejoin: the store has data, but there is no WAL",
            LOGF_STR("path", s->dir.db), LOGF_STR("wal-dir", s->dir.wal));
    }
    l->has_files |= applied > 0;
    if (rc < 0 || !l->has_files) return rc;
    storage_read_identity(&storage, q);
    l->identity = *q;
    if (q->lineage == 0 && s->rejoin.removed) q->lineage = s->rejoin.origin;
    return snap_divergence_read(s->disk, s->dir.member) == SNAP_DIVERGED_LINEAGE
               ? stay_out(l->s, HEALTH_REJOIN_FOREIGN, em)
               : 0;
}

static int prepare(struct lobby *l, struct errmsg *em)
{
    struct health_rejoin_question q = {.lost = false};
    int rc = server__first_cluster(l->s, &l->arena, &l->first, em);
    if (rc == 0) rc = server__start_advice(START_DATA, look_at_files(l, &q, em), em);
    if (rc == 0 && q.ticket.id != 0) rc = check_start(l->s, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < l->first.count; i++) {
        const struct member *m = &l->first.members[i];
        *(m->id == l->first.own_id ? &q.who : &l->contacts[l->peer_count++].member) = *m;
    }
    const struct health_lobby_opts opts = {
        .peer_count = l->peer_count,
        .member_id = server__joins(l->s->config) ? 0 : l->first.own_id,
        .cluster_id = l->first.cluster_id,
        .has_data = l->has_files,
        .removed = l->s->rejoin.removed};
    q.newcomer = l->s->config->pod_dir[0] != '\0' && !l->has_files;
    q.nonce = l->nonce = os_seed() | 1;
    health_lobby_init(&l->node, &opts, &q);
    return 0;
}

int server__lobby(struct server *s, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct lobby *l = server__need(s, sizeof *l);
    l->s = s;
    arena_init(&l->arena, s->alloc, ARENA_BYTES_MAX);
    mutex_init(&l->mutex);
    int rc = prepare(l, em);
    if (rc == 0) rc = open_port(l, em);
    if (rc == 0) rc = wait_in(l, em);
    close_port(s);
    mutex_deinit(&l->mutex);
    arena_deinit(&l->arena);
    alloc_free(s->alloc, l, sizeof *l);
    return rc;
}
