/* Finds out when this member was last current, for the simple tokens that it learns from the log.
 *
 * Heartbeats do not show that: after a pause, old ones wait in the socket with the entries. A
 * linearizable read does, since each entry after its index was committed after it began. So a
 * member that takes simple tokens runs such a read regularly. Between two reads, a token that
 * another member issues loses a little of its first TTL here. */
#include "server/role.h"
#include "server/server_int.h"

enum { READS_PER_TTL = 16, CALM_ELECTIONS = 3 };

#define READ_PERIOD_NS_MAX INT64_C(1000000000)

/* The attributes were proposed after the start. */
void server__auth_published(struct server *s)
{
    auth_live_set_current(s->auth.shared.live, s->auth.start_ns);
}

static void on_read(struct task *t)
{
    struct server_auth *a = LIST_OBJECT(t, struct server_auth, read.task);
    if (a->read.rc == 0) auth_live_set_current(a->shared.live, a->read_ns);
    a->reading = false;
}

static void begin_read(struct server *s, int64_t now_ns)
{
    struct server_auth *a = &s->auth;
    const int64_t share_ns = a->token_ttl_ns / READS_PER_TTL;
    const int64_t period_ns = share_ns < READ_PERIOD_NS_MAX ? share_ns : READ_PERIOD_NS_MAX;
    if (a->reading || now_ns - a->read_ns < period_ns) return;
    a->reading = true;
    a->read_ns = now_ns;
    a->read = (struct rpc_wait){.task = {.run = on_read},
                                .loop = s->control.loop,
                                .ask = RPC_ASK_READ,
                                .waiter = {.request_id = node_ids_next(&s->ids)}};
    s->face.member.submit(s->face.member.arg, &a->read);
}

/* A cluster without logins does not pay for reads, and a member that has stepped aside has none. */
static bool reads(struct server *s)
{
    struct auth *version = auth_live_get(s->auth.shared.live);
    const bool enabled = auth_enabled(version);
    auth_unref(version);
    return enabled && !node_reads_alone(&s->status) && !health_condition(&s->status.health).refuses;
}

void server__auth_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct server_auth *a = &s->auth;
    if (a->options.kind != LOGIN_TOKEN_SIMPLE || !atomic_load(&s->control.published)) return;
    const int64_t now_ns = (int64_t)s->clock.mono_ns(s->clock.arg);
    const int64_t election_ns = (int64_t)s->config->election_timeout * 1000000;
    const bool is_led = atomic_load(&s->status.lead) != 0;
    if (!is_led || (a->tick_ns != 0 && now_ns - a->tick_ns > election_ns)) a->doubted_ns = now_ns;
    a->tick_ns = now_ns;
    if (!is_led || atomic_load(&s->phase) > SERVER_SERVING) return;
    if (reads(s)) {
        begin_read(s, now_ns);
    } else if (now_ns - a->doubted_ns > CALM_ELECTIONS * election_ns) {
        /* The next best evidence: the member has run and known a leader for a while. */
        auth_live_set_current(a->shared.live, now_ns);
    }
}
