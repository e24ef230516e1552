/* A running member's answers to the questions of a member in the lobby (health/rejoin.h).
 *
 * Before the leader acts for a requester, it dials the peer URLs that the cluster lists. The lobby
 * behind them must return the nonce of the question. */
#include "base/text.h"
#include "node/node_health.h"
#include "server/role.h"
#include "server/server_int.h"

enum {
    ARENA_BYTES_MAX = 16 * 1024 * 1024,
    DIAL_MS = 500 /* on top of an election timeout, for all URLs; the requester waits for longer */
};

struct question_item {
    struct call_item call; /* first */
    struct server *s;
    struct peer_exchange *x;
    struct arena arena;
    struct health_rejoin_question question;
    struct membership *members;  /* keeps `target` alive */
    const struct member *target; /* whose URLs are dialed; NULL: not chosen yet */
    size_t dialed;               /* the number of those URLs so far */
};

void server__respond_rejoin(struct server *s, struct peer_exchange *x,
                            const struct health_rejoin_answer *a)
{
    uint8_t body[HEALTH_REJOIN_ANSWER_BYTES_MAX];
    server__respond(s, x, 0, "application/protobuf", health_rejoin_answer_encode(a, body));
}

static void item_free(struct server *s, struct question_item *item)
{
    membership_unref(item->members);
    arena_deinit(&item->arena);
    alloc_free(s->alloc, item, sizeof *item);
}

static bool is_from_requester(const struct peer_response *resp, uint64_t nonce)
{
    uint64_t returned = 0;
    if (resp->rc < 0 || resp->status != 503) return false;
    (void)text_parse_uint(peer_response_get(resp, PEERS_NONCE_HEADER), 16, &returned, NULL);
    return returned == nonce && bytes_eq(resp->body, bytes_str(PEER_NO_MEMBER_TEXT "\n"));
}

static void on_question(struct server *s, struct call_item *call);

static void on_dialed(void *arg, const struct peer_response *resp)
{
    struct question_item *item = arg;
    item->question.unconfirmed = !is_from_requester(resp, item->question.nonce);
    server__raft_call(item->s, &item->call, on_question);
}

/* Returns false if no URL is left. */
static bool dial_next(struct question_item *item)
{
    const struct member *m = item->target;
    char url[PEERS_URL_BYTES_MAX];
    if (item->dialed == m->peer_url_count) return false;
    server__url_text(m->peer_urls[item->dialed++], url);
    const struct peer_request req = {
        .url = url,
        .method = "GET",
        .path = "/version",
        .timeout_ms = 1 + (DIAL_MS + item->s->config->election_timeout) / m->peer_url_count};
    return peer_request(item->s->peers.transport, &req, on_dialed, item) == 0;
}

/* Runs again after each dial, since the leader's other checks must hold when it acts. */
static void on_question(struct server *s, struct call_item *call)
{
    struct question_item *item = (struct question_item *)(void *)call;
    struct membership *members = NULL;
    const struct health_rejoin_view view = server__rejoin_view(s, &members);
    const struct health_rejoin_answer a = node_raft_rejoin(s->raft.node, &view, &item->question);
    if (a.verdict == HEALTH_REJOIN_ELSEWHERE && item->target == NULL) {
        item->members = membership_ref(members);
        item->target = a.listed.id != 0 ? membership_find(members, a.listed.id)
                                        : &item->question.who;
    }
    membership_unref(members);
    if (a.verdict == HEALTH_REJOIN_ELSEWHERE && dial_next(item)) return;
    server__respond_rejoin(s, item->x, &a);
    item_free(s, item);
}

void server__serve_rejoin(struct server *s, struct peer_exchange *x,
                          const struct http1_request *req)
{
    if (!s->config->auto_rejoin) {
        server__respond_error(s, x, 404, "this member lacks --auto-rejoin");
        return;
    }
    struct question_item *item = server__need(s, sizeof *item);
    item->s = s;
    item->x = x;
    arena_init(&item->arena, s->alloc, ARENA_BYTES_MAX);
    if (health_rejoin_question_decode(req->body, &item->arena, &item->question) == 0) {
        item->question.newcomer &= s->config->pod_dir[0] != '\0'; /* only pods grow by themselves */
        server__raft_call(s, &item->call, on_question);
    } else {
        server__respond_error(s, x, 400, "error unmarshalling request");
        item_free(s, item);
    }
}
