/* Between the peer transport and the actors: messages in both directions, and the set of peers. */
#include "server/cluster/peers.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/url.h"
#include "node/node_health.h"
#include "node/node_removal.h"
#include "server/role.h"
#include "server/server_int.h"
#include "v2/v2.h"

enum {
    ADVANCE_WINDOW_MS = 5000, /* after the start, as upstream */
    DIAL_MS = 1000,           /* on top of the election timeout, as upstream */
    STREAM_TIMEOUT_MS_MIN = 5000,
    /* Leaves time to replace a cluster by a new one on the same URLs, member by member. */
    FOREIGN_ELECTION_TIMEOUTS = 30
};

static int64_t now_ns(const struct server *s)
{
    return (int64_t)s->clock.mono_ns(s->clock.arg);
}

uint64_t server__timeout_ms(const struct server *s)
{
    return 5000 + 2 * s->config->election_timeout;
}

void server__url_text(struct bytes url, char out[PEERS_URL_BYTES_MAX])
{
    struct url u;
    out[0] = '\0';
    if (url_parse(&u, url, NULL) < 0) return;
    int len = snprintf(out, PEERS_URL_BYTES_MAX, "%.*s://%.*s%.*s", (int)u.scheme.len,
                       u.scheme.data, (int)u.authority.len, u.authority.data, (int)u.path.len,
                       u.path.data);
    if (len < 0 || len >= PEERS_URL_BYTES_MAX) out[0] = '\0';
}

/* --- from the peer thread to the raft actor --------------------------------------------------- */

struct peer_event {
    struct call_item call; /* first */
    struct peer_batch *batch;
    raft_id id;
    bool open;
    struct health_contact contact;
};

static void post_event(struct server *s, struct peer_event event,
                       void (*run)(struct server *s, struct call_item *call))
{
    struct peer_event *e = server__need(s, sizeof *e);
    *e = event;
    server__raft_call(s, &e->call, run);
}

/* A message that raft refuses counts as lost; raft has logged it if it was invalid. */
static void step_messages(struct server *s, struct call_item *call)
{
    struct peer_event *e = (struct peer_event *)(void *)call;
    for (size_t i = 0; s->net.limits.v2 != NULL && i < e->batch->count; i++)
        v2_note_received(s->net.limits.v2, &e->batch->messages[i]);
    for (size_t i = 0; i < e->batch->count; i++)
        (void)node_raft_message(s->raft.node, &e->batch->messages[i]);
    peer_batch_release(s->peers.transport, e->batch);
    alloc_free(s->alloc, e, sizeof *e);
}

static void step_unreachable(struct server *s, struct call_item *call)
{
    struct peer_event *e = (struct peer_event *)(void *)call;
    if (s->net.limits.v2 != NULL) v2_note_unreachable(s->net.limits.v2, e->id);
    node_raft_unreachable(s->raft.node, e->id);
    alloc_free(s->alloc, e, sizeof *e);
}

static void step_gone(struct server *s, struct call_item *call)
{
    struct peer_event *e = (struct peer_event *)(void *)call;
    node_raft_unreachable(s->raft.node, e->id);
    node_raft_peer_gone(s->raft.node, e->id);
    alloc_free(s->alloc, e, sizeof *e);
}

static void step_promise(struct server *s, struct call_item *call)
{
    struct peer_event *e = (struct peer_event *)(void *)call;
    node_raft_promise(s->raft.node, e->id, e->open);
    alloc_free(s->alloc, e, sizeof *e);
}

static void on_promise(void *arg, raft_id id, bool open)
{
    post_event(arg, (struct peer_event){.id = id, .open = open}, step_promise);
}

static void on_messages(void *arg, struct peer_batch *batch)
{
    post_event(arg, (struct peer_event){.batch = batch}, step_messages);
}

static void on_unreachable(void *arg, raft_id id)
{
    post_event(arg, (struct peer_event){.id = id}, step_unreachable);
}

static void on_refused(void *arg, raft_id id)
{
    post_event(arg, (struct peer_event){.id = id}, step_gone);
}

/* A forced start dials the old members until it has applied their removal. If their refusals
 * counted, each side could stop the other. */
static void on_removed(void *arg, raft_id id)
{
    struct server *s = arg;
    const bool starts = atomic_load(&s->phase) == SERVER_STARTING;
    struct membership *members = s->face.member.members(s);
    if (!s->rejoin.forces || !(starts || membership_is_removed(members, id))) {
        if (node_removal_is_safe_with(members, id)) atomic_store(&s->peers.refused, true);
        atomic_store(&s->peers.removed, true);
    }
    membership_unref(members);
}

static void step_contact(struct server *s, struct call_item *call)
{
    struct peer_event *e = (struct peer_event *)(void *)call;
    node_raft_contact(s->raft.node, &e->contact);
    alloc_free(s->alloc, e, sizeof *e);
}

static struct peer_lineage own_lineage(void *arg)
{
    const struct server *s = arg;
    const struct health_lineage own = health_lineage(&s->status.health);
    const struct health_holding h = health_holding(&s->status.health.lineage.holding);
    return (struct peer_lineage){own.origin, own.branch, (uint64_t)h.revision, h.keys, h.written};
}

static bool admits(void *arg, const struct peer_contact *from)
{
    struct server *s = arg;
    const struct peer_lineage *h = &from->lineage;
    struct health_contact contact = {.id = from->id,
                                     .lineage = {h->origin, h->branch},
                                     .holding = {(int64_t)h->revision, h->keys, h->written != 0},
                                     .removed = from->removed,
                                     .claims = from->claims,
                                     .other_cluster = from->other_cluster};
    if (from->urls.len > 0)
        (void)snprintf(contact.urls, sizeof contact.urls, "%.*s", (int)from->urls.len,
                       (const char *)from->urls.data);
    const bool admitted = node_admits(&s->status, &contact);
    if (!admitted || health_heeds(&s->status.health, &contact))
        post_event(s, (struct peer_event){.contact = contact}, step_contact);
    return admitted;
}

/* --- from the raft actor ---------------------------------------------------------------------- */

/* The members that a forced one has removed may be a majority of their own list. Once refused, they
 * must elect nobody and commit nothing in the time that they take to stop. */
void server__peers_flush(struct server *s)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct peers *p = &s->peers;
    while (p->outbox_count > 0 && atomic_load(&p->refused))
        raft_message_deinit(&p->outbox[--p->outbox_count], s->alloc);
    if (p->outbox_count > 0) peer_send(p->transport, p->outbox, p->outbox_count);
    p->outbox_count = 0;
}

void server__peers_send(struct server *s, const struct raft_message *m)
{
    ASSERT(server__has_role(ROLE_RAFT));
    struct peers *p = &s->peers;
    if (p->outbox_count == PEERS_OUTBOX_MESSAGES) server__peers_flush(s);
    if (s->net.limits.v2 != NULL) v2_note_sent(s->net.limits.v2, m);
    p->outbox[p->outbox_count++] = *m;
}

/* --- connections ------------------------------------------------------------------------------ */

int64_t server__connected_ns(void *arg, uint64_t id)
{
    struct server *s = arg;
    int64_t since_ns = (int64_t)peer_active_since_ns(s->peers.transport, id);
    return since_ns == 0 ? -1 : now_ns(s) - since_ns;
}

static bool reaches_quorum(struct server *s, int64_t ns)
{
    struct membership *members = s->face.member.members(s);
    const struct node_reach reach = {members, s->member_id, server__connected_ns, s, NULL};
    bool reaches = node_reaches_quorum(&reach, ns, membership_voter_count(members));
    membership_unref(members);
    return reaches;
}

bool server__in_contact(struct server *s, int64_t since_ns)
{
    uint64_t lead = atomic_load(&s->status.lead);
    int64_t ns = now_ns(s) - since_ns;
    return lead == s->member_id ? reaches_quorum(s, ns) : server__connected_ns(s, lead) >= ns;
}

/* A cluster that has just started need not wait a whole election timeout. Two ticks are left, so
 * that a member that restarts hears from the present leader first. */
void server__peers_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_RAFT));
    const struct config *c = s->config;
    if (s->peers.ticks_advanced || !c->initial_election_tick_advance) return;
    bool late = now_ns(s) - (int64_t)s->start_ns > ADVANCE_WINDOW_MS * INT64_C(1000000);
    s->peers.ticks_advanced = late || atomic_load(&s->status.lead) != 0;
    if (s->peers.ticks_advanced || !reaches_quorum(s, 0)) return;
    uint32_t ticks = (uint32_t)(c->election_timeout / c->heartbeat_interval) - 2;
    LOG(s->log, LOG_INFO, "initialized peer connections; fast-forwarding election ticks",
        LOGF_HEX("local-member-id", s->member_id), LOGF_UINT("forward-ticks", ticks));
    node_raft_advance(s->raft.node, ticks);
    s->peers.ticks_advanced = true;
}

static bool is_foreign(struct server *s, const struct member *m)
{
    int64_t since_ns = (int64_t)peer_foreign_since_ns(s->peers.transport, m->id);
    int64_t limit_ms = FOREIGN_ELECTION_TIMEOUTS * (int64_t)s->config->election_timeout;
    return since_ns != 0 && (now_ns(s) - since_ns) / 1000000 >= limit_ms;
}

void server__foreign_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    if (atomic_load(&s->phase) != SERVER_STARTING) return;
    struct membership *members = s->face.member.members(s);
    size_t voters = membership_voter_count(members);
    size_t foreign = 0;
    for (size_t i = 0; i < membership_count(members); i++) {
        const struct member *m = membership_at(members, i);
        foreign += !m->is_learner && is_foreign(s, m);
    }
    membership_unref(members);
    if (foreign <= voters / 2) return; /* on a tie, the others may be the wrong ones */
    struct errmsg em = {""};
    errmsg_set(
        &em,
        "cluster ID mismatch: %zu of the %zu voters are not in this member's cluster %" PRIx64
        "; keep %s, which may be the only copy of the data; at a first start, compare "
        "--initial-cluster and --initial-cluster-token; see \"A member has other data\" in "
        "recovery.md",
        foreign, voters, s->cluster_id, s->config->data_dir);
    server__advise(s, "keep,replace");
    server__fatal(s, &em);
}

/* --- the set of peers ------------------------------------------------------------------------- */

/* A peer that is missing from the transport would be cut off in silence. */
static void must(struct server *s, int rc)
{
    if (rc == E_NOMEM) (void)server__need(s, SIZE_MAX);
}

static void set_peer(void *arg, const struct member *m)
{
    struct server *s = arg;
    char texts[PEER_URLS_MAX][PEERS_URL_BYTES_MAX];
    const char *urls[PEER_URLS_MAX];
    size_t count = m->peer_url_count < PEER_URLS_MAX ? m->peer_url_count : PEER_URLS_MAX;
    for (size_t i = 0; i < count; i++) {
        server__url_text(m->peer_urls[i], texts[i]);
        urls[i] = texts[i];
    }
    must(s, peer_set(s->peers.transport, m->id, urls, count));
}

static void remove_peer(void *arg, uint64_t id)
{
    struct server *s = arg;
    must(s, peer_remove(s->peers.transport, id));
}

struct node_peers server__peers(struct server *s)
{
    return (struct node_peers){set_peer, remove_peer, s, s->peers.joined};
}

/* --- the local address ------------------------------------------------------------------------ */

/* With the feature gate SetMemberLocalAddr, connections to peers come from the advertised address,
 * which is the one that the member's certificate names. */

/* Returns whether `url` has an IP address that other machines can reach, and sets `out` to it. */
static bool routable_address(const char *url, struct sock_addr *out)
{
    struct net_address address;
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    char ip[SOCK_TEXT_BYTES_MAX];
    size_t count = 0;
    if (net_address_parse(&address, url, NULL) < 0 || address.unix_socket) return false;
    if (sock_needs_lookup(address.place)) return false;
    strrchr(address.place, ':')[1] = '\0'; /* any port */
    if (sock_resolve(address.place, addrs, &count, NULL) < 0) return false;
    *out = addrs[0];
    sock_addr_ip_text(out, ip);
    return strncmp(ip, "127.", 4) != 0 && strcmp(ip, "::1") != 0 && strcmp(ip, "0.0.0.0") != 0 &&
           strcmp(ip, "::") != 0;
}

void server__choose_source(struct server *s)
{
    const struct config_list *urls = &s->config->initial_advertise_peer_urls;
    char ip[SOCK_TEXT_BYTES_MAX];
    if (!config_gate(s->config, "SetMemberLocalAddr")) return;
    for (size_t i = 0; i < urls->count; i++) {
        if (!routable_address(urls->items[i], &s->peers.source_storage)) continue;
        s->peers.source = &s->peers.source_storage;
        sock_addr_ip_text(s->peers.source, ip);
        LOG(s->log, LOG_INFO, "setting member local address", LOGF_STR("LocalAddr", ip));
        return;
    }
    LOG(s->log, LOG_WARN,
        "unable to set a member local address due to lack of suitable local addresses");
}

/* --- start ------------------------------------------------------------------------------------ */

/* An idle stream carries a heartbeat at a third of its writer's read timeout, so a reader with a
 * timeout below the default would keep dropping the streams of other members. */
static uint64_t stream_timeout_ms(const struct server *s, int64_t given_ns, const char *raised)
{
    if (given_ns / 1000000 >= STREAM_TIMEOUT_MS_MIN) return (uint64_t)given_ns / 1000000;
    LOG(s->log, LOG_INFO, raised);
    return STREAM_TIMEOUT_MS_MIN;
}

/* Every request names the sender's URLs, and an upstream member that does not know the sender yet
 * panics at one that it cannot parse. */
static size_t announced_urls(const struct config_list *all, const char *out[PEER_URLS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < all->count && count < PEER_URLS_MAX; i++) {
        if (url_check(bytes_str(all->items[i]), NULL) == 0) out[count++] = all->items[i];
    }
    return count;
}

int server__transport_new(struct server *s, const struct peer_handler *handler, struct errmsg *em)
{
    const struct config *c = s->config;
    struct listener *bound = s->net.listeners; /* the peers' come first */
    struct peer_listener listeners[PEER_LISTENERS_MAX];
    size_t count = c->listen_peer_urls.count;
    const bool member = s->member_id != 0; /* else it is in the lobby, and `arg` is not `s` */
    ASSERT(count <= PEER_LISTENERS_MAX);
    for (size_t i = 0; i < count; i++)
        listeners[i] = (struct peer_listener){bound[i].socket, bound[i].face.accept.tls};
    const char *urls[PEER_URLS_MAX];
    const struct peer_opts opts = {
        .alloc = s->alloc,
        .log = s->log,
        .id = s->member_id,
        .cluster_id = s->cluster_id,
        .urls = urls,
        .url_count = announced_urls(&c->initial_advertise_peer_urls, urls),
        .version = RPC_SERVER_VERSION,
        .dial_timeout_ms = DIAL_MS + c->election_timeout,
        .read_timeout_ms = stream_timeout_ms(s, c->raft_read_timeout,
                                             "raft-read-timeout increased to minimum value: 5s"),
        .write_timeout_ms = stream_timeout_ms(s, c->raft_write_timeout,
                                              "raft-write-timeout increased to minimum value: 5s"),
        .listeners = listeners,
        .listener_count = count,
        .dial_tls = s->net.tls.peer_dial,
        .source = s->peers.source,
        .needs_clocks = c->enable_v2,
        .connections_max = member ? server__descriptors_for_peers : NULL,
        .connections = &s->status.health.lineage.callers,
        .lineage = member ? own_lineage : NULL,
        .admits = member ? admits : NULL,
        .handler = *handler};
    int rc = peer_transport_new(&opts, &s->peers.transport, em);
    for (size_t i = 0; rc == 0 && i < count; i++)
        bound[i].socket = NULL;
    return rc;
}

int server__peers_init(struct server *s, struct errmsg *em)
{
    const struct peer_handler handler = {.arg = s,
                                         .on_messages = on_messages,
                                         .on_unreachable = on_unreachable,
                                         .on_refused = on_refused,
                                         .on_promise = on_promise,
                                         .on_removed = on_removed,
                                         .on_snapshot = server__on_snapshot,
                                         .on_request = server__on_peer_request};
    int rc = server__transport_new(s, &handler, em);
    if (rc < 0) return rc;
    const struct node_peers peers = server__peers(s);
    node_peers_start(&peers, s->face.members);
    return 0;
}

int server__peers_start(struct server *s, struct errmsg *em)
{
    int rc = peer_transport_start(s->peers.transport, em);
    for (size_t i = 0; rc == 0 && i < s->config->listen_peer_urls.count; i++) {
        LOG(s->log, LOG_INFO, "serving peer traffic",
            LOGF_STR("address", s->config->listen_peer_urls.items[i]));
    }
    return rc;
}
