/* Carries out the questions of a blank member (node_raft_next_question()). GET /members answers
 * them, so upstream's members can answer too. */
#include "health/verdict.h"
#include "node/node_health.h"
#include "server/cluster/peer_call.h"
#include "server/role.h"
#include "server/server_int.h"

enum { ARENA_BYTES_MAX = 16 * 1024 * 1024, ASK_MS = 1000 /* on top of two election timeouts */ };

struct question {
    struct call_item call; /* first */
    struct server *s;
    raft_id to;
    char url[PEERS_URL_BYTES_MAX];
    enum health_answer answer;
};

static void on_answer(struct server *s, struct call_item *call)
{
    struct question *q = (struct question *)(void *)call;
    node_raft_answer(s->raft.node, q->to, q->answer);
    alloc_free(s->alloc, q, sizeof *q);
}

static void on_response(void *arg, const struct peer_response *resp)
{
    struct question *q = arg;
    struct server *s = q->s;
    char id[MEMBER_ID_TEXT_BYTES];
    struct member listed[RAFT_MEMBERS_MAX];
    size_t count = 0;
    const bool has_log = peer_response_get(resp, PEERS_HAS_LOG_HEADER).len > 0;
    struct arena arena;
    arena_init(&arena, s->alloc, ARENA_BYTES_MAX);
    if (resp->rc == 0 && resp->status == 200 &&
        bytes_eq(peer_response_get(resp, "X-Etcd-Cluster-ID"),
                 server__cluster_field(s, id).value) &&
        server__parse_members(resp->body, &arena, listed, &count) == 0)
        q->answer = health_answer_of(listed, count, has_log, s->member_id);
    arena_deinit(&arena);
    /* A joiner that has restarted lists nobody, so no stream or probe finds a URL that works. */
    if (q->answer == HEALTH_NO_ANSWER) peer_url_failed(s->peers.transport, q->to, q->url);
    server__raft_call(s, &q->call, on_answer);
}

void server__ask_peers(struct server *s)
{
    ASSERT(server__has_role(ROLE_RAFT));
    for (raft_id to; (to = node_raft_next_question(s->raft.node)) != 0;) {
        struct question *q = server__need(s, sizeof *q);
        *q = (struct question){.s = s, .to = to, .answer = HEALTH_NO_ANSWER};
        const struct peer_request req = {.url = q->url,
                                         .method = "GET",
                                         .path = "/members",
                                         .timeout_ms = ASK_MS + 2 * s->config->election_timeout,
                                         .to = to};
        if (!peer_url_of(s->peers.transport, to, q->url, sizeof q->url) ||
            peer_request(s->peers.transport, &req, on_response, q) < 0)
            on_answer(s, &q->call);
    }
}
