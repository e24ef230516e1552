/* Ends the calls that wait at this member although another one could serve them.
 *
 * An isolated member (health/isolation.h) refuses the calls of clients that will repeat them
 * elsewhere. Each refusal is held briefly, so that the client does not use up its tries.
 *
 * Streams and lease queries are on a list, which a timer sweeps. At an isolated member, the sweep
 * ends those that get nothing from a leader. At a member that is removed, stopping or has stepped
 * aside, it ends every keepalive stream before a renewal has waited for an election timeout,
 * unless the leader is merely far away (doc/decisions/health.md). The timer runs only in those
 * states, or while a refusal is held or a sequence is parked.
 *
 * A disk that stalls ends no call on upstream, and many clients take the end of a watch or a Lock
 * for final. So their watches stay for a request timeout, and their Lock calls are parked. */
#include "base/map.h"
#include "os/meter.h"
#include "rpc/admit/admit.h"
#include "rpc/admit/learner.h"

enum {
    NS_PER_MS = 1000 * 1000,
    CHECKS_PER_HOLD = 4,
    ROWS_PER_CHECK = 512,
    CONTINUE_MS = 1,    /* libuv would run a timer of 0 ms before it polls the sockets */
    DEADLINE_SHIFT = 27 /* the deadlines of a call's tries differ by far less than 134 ms */
};

static int64_t timeout_ns(const struct rpc_thread *t)
{
    return (int64_t)t->member->timeout_ms * NS_PER_MS;
}

static int64_t hold_ns(const struct rpc_thread *t)
{
    return health_refusal_hold_ns(timeout_ns(t));
}

struct health_isolation rpc__isolation(const struct rpc_thread *t)
{
    return t->member->node != NULL ? health_isolation(&t->member->node->health)
                                   : (struct health_isolation){0};
}

static bool refuses(const struct rpc_thread *t)
{
    const struct node_status *node = t->member->node;
    return node != NULL &&
           (health_isolation(&node->health).isolated || health_condition(&node->health).refuses);
}

bool rpc__is_withdrawn(const struct rpc_thread *t)
{
    const struct node_status *node = t->member->node;
    if (rpc_is_removed(t->member)) return true;
    if (node == NULL || atomic_load(&node->sole_voter)) return false;
    return t->failover.stopping || !health_is_ready(health_condition(&node->health));
}

static void arm(struct rpc_thread *t)
{
    if (t->failover.armed) return;
    t->failover.armed = true;
    loop_timer_start(t->failover.timer, (uint64_t)hold_ns(t) / CHECKS_PER_HOLD / NS_PER_MS + 1, 0);
}

enum rpc_outlook rpc__outlook(const struct rpc_thread *t)
{
    if (t->failover.stopping || rpc_is_removed(t->member)) return RPC_OUTLOOK_LEAVES;
    if (rpc_state(t) == RPC_SERVING) return RPC_OUTLOOK_SERVES;
    return health_only_waits(health_condition(&t->member->node->health)) ? RPC_OUTLOOK_STALLED
                                                                         : RPC_OUTLOOK_ASIDE;
}

static void wake(struct rpc_thread *t)
{
    if (rpc__isolation(t).isolated || rpc__is_withdrawn(t)) arm(t);
}

/* --- which calls move ------------------------------------------------------------------------- */

static bool is_administrative(const struct rpc_method *m)
{
    if (m->rule != RPC_RULE_USER && m->rule != RPC_RULE_ROOT) return false;
    return m->handle != rpc__alarm && (strcmp(m->service, "etcdserverpb.Maintenance") == 0 ||
                                       strcmp(m->service, "etcdserverpb.Cluster") == 0);
}

/* While authentication is off, a client with a password logs in too, but gets no token. */
static bool logs_in(const struct rpc_metadata *md)
{
    return md->failover == GRPC_FAILOVER_GO && (md->token.len > 0 || md->logged_in);
}

/* Go's client does not repeat a server stream. It logs in before it reopens a watch stream, and
 * gives the watches up if that times out, as it would at its only endpoint. */
enum grpc_failover rpc__failover_client(const struct rpc_method *m, const struct rpc_metadata *md)
{
    if (md->failover == GRPC_FAILOVER_NONE || is_administrative(m)) return GRPC_FAILOVER_NONE;
    const bool fragile = m->kind == GRPC_SERVER_STREAM || (m->handle == rpc__watch && logs_in(md));
    return md->failover == GRPC_FAILOVER_GO && fragile ? GRPC_FAILOVER_NONE : md->failover;
}

const char *rpc__failover_text(const struct rpc_method *m, enum grpc_failover client, int rc)
{
    if (rc == E_STEPPED_ASIDE && client == GRPC_FAILOVER_GO && m->kind == GRPC_UNARY)
        return GRPC_FAILOVER_GO_TEXT;
    return rc == 0 ? "" : err_text(rc);
}

/* A backup and a RangeStream end by themselves, and need no leader once they have begun. */
static bool is_watched(const struct rpc_call *c)
{
    const struct rpc_method *m = c->method;
    const bool moves = c->failover.client != GRPC_FAILOVER_NONE;
    if (m->kind == GRPC_UNARY) return moves && m->handle == rpc__lease_time_to_live;
    if (m->handle == rpc__snapshot || m->handle == rpc__kv_range_stream) return false;
    return moves || c->wants_leader || m->handle == rpc__lease_keep_alive;
}

void rpc__failover_begin(struct rpc_call *c, const struct rpc_metadata *md)
{
    c->failover.client = rpc__failover_client(c->method, md);
    c->failover.library = md->library;
    c->failover.logs_in = c->method->kind == GRPC_BIDI && logs_in(md);
    list_init(&c->failover.link);
    if (!is_watched(c)) return;
    list_push_back(&c->t->failover.watched, &c->failover.link);
    wake(c->t);
}

/* Returns a hash of the call's connection, or 0 if its deadline leaves ample time for refusals. A
 * proxy's connection carries the calls of many clients. */
static uint64_t hurried_client(struct rpc_call *c)
{
    char address[RPC_REMOTE_BYTES_MAX];
    const uint64_t ample_ns = (uint64_t)(rpc__now(c->t) + 2 * timeout_ns(c->t));
    if (c->failover.client != GRPC_FAILOVER_GO || grpc_call_deadline_ns(c->call) > ample_ns)
        return 0;
    rpc__address(c, address); /* a later connection may get the same memory */
    return map_hash_bytes((uintptr_t)grpc_call_conn(c->call), bytes_str(address));
}

uint64_t rpc__failover_key(const struct rpc_call *c, uint64_t origin, struct bytes msg)
{
    const uint64_t call = map_hash_u64(origin, (uintptr_t)c->method);
    return map_hash_bytes(map_hash_u64(call, grpc_call_deadline_ns(c->call) >> DEADLINE_SHIFT),
                          msg);
}

/* Unless they are sent away, the tries of one call have the same connection. */
void rpc__failover_request(struct rpc_call *c, struct bytes msg)
{
    struct rpc_thread *t = c->t;
    struct rpc_failover_thread *f = &t->failover;
    if (c->failover.away) {
        rpc__away_count(c, msg);
        return;
    }
    if (c->failover.client == GRPC_FAILOVER_NONE || c->method->kind == GRPC_BIDI || !refuses(t))
        return;
    if (f->retries == NULL) f->retries = alloc_zero(t->alloc, sizeof *f->retries);
    if (f->retries == NULL) return;
    arm(t);
    const uint64_t call = rpc__failover_key(c, (uintptr_t)grpc_call_conn(c->call), msg);
    const enum health_try fate = health_retry(f->retries, rpc__isolation(t), call,
                                              hurried_client(c), rpc__now(t), timeout_ns(t));
    if (fate == HEALTH_TRY_STAYS) c->failover.client = GRPC_FAILOVER_NONE;
    c->failover.unheld = fate == HEALTH_TRY_REFUSED;
}

/* --- refusals --------------------------------------------------------------------------------- */

static bool asks_leader(const struct rpc_wait *w)
{
    return w->ask == RPC_ASK_LEASE &&
           (w->lease->ask == NODE_LEASE_RENEW || w->lease->ask == NODE_LEASE_LEFT);
}

bool rpc__failover_holds(struct rpc_call *c)
{
    struct rpc_thread *t = c->t;
    struct rpc_wait *w = &c->job.wait;
    const bool moves = w->waiter.moves;
    w->waiter.moves = false;
    c->failover.since_ns = 0;
    if (w->rc == 0 && asks_leader(w)) {
        c->failover.reached = true;
        t->failover.reached_until_ns = rpc__clock(t) + timeout_ns(t);
        if (t->failover.armed) t->failover.answered_until_ns = t->failover.reached_until_ns;
        t->failover.renewals_stall = false;
    }
    /* Raft has had its entry. */
    if (w->waiter.term != 0 && w->ask != RPC_ASK_READ) c->failover.client = GRPC_FAILOVER_NONE;
    if (w->rc != E_STEPPED_ASIDE || !moves || c->failover.client == GRPC_FAILOVER_NONE)
        return false;
    if (c->failover.unheld) return false;
    ASSERT(w->ask == RPC_ASK_READ || c->timed.entry != NULL);
    c->failover.since_ns = rpc__clock(t);
    w->next = t->failover.held;
    t->failover.held = w;
    arm(t);
    return true;
}

static void ask_again(struct rpc_call *c)
{
    struct rpc_wait *w = &c->job.wait;
    w->rc = 0;
    w->waiter.moves = true;
    if (w->ask != RPC_ASK_READ) w->entry = rcbuf_ref(c->timed.entry);
    rpc__chain(c->t, w);
}

static void check_held(struct rpc_thread *t, int64_t now_ns)
{
    struct rpc_wait *next = t->failover.held;
    t->failover.held = NULL;
    while (next != NULL) {
        struct rpc_wait *w = next;
        struct rpc_call *c = LIST_OBJECT(w, struct rpc_call, job.wait);
        next = w->next;
        if (c->call != NULL && !refuses(t)) {
            ask_again(c);
        } else if (c->call == NULL || now_ns - c->failover.since_ns >= hold_ns(t)) {
            w->task.run(&w->task);
        } else {
            w->next = t->failover.held;
            t->failover.held = w;
        }
    }
}

/* --- streams ---------------------------------------------------------------------------------- */

/* Renewals have connections of their own, so the leader may answer them while nothing else works.
 * An answer that comes too late for its call still keeps the next ones here. */
static bool waits_in_vain(struct rpc_call *c, int64_t now_ns)
{
    const struct rpc_thread *t = c->t;
    if (c->resume == NULL || !asks_leader(&c->job.wait)) return false;
    /* The client would have to log in again. Without a leader anywhere, all such clients would do
     * so at once after the election, and their leases would run out while passwords are hashed. */
    if (c->failover.logs_in && !rpc__isolation(t).others_led) return false;
    /* An isolated leader lacks the quick round that it needs for its own clients' renewals. */
    const bool answered = now_ns < t->failover.answered_until_ns &&
                          !atomic_load(&t->member->node->leader);
    if ((c->failover.logs_in || answered) && rpc__has_leader(t)) return false;
    if (c->failover.since_ns == 0) c->failover.since_ns = now_ns;
    return now_ns - c->failover.since_ns >= hold_ns(t);
}

/* Returns the error that ends a call at an isolated member, or 0. */
static int verdict(struct rpc_call *c, bool starved, int64_t now_ns)
{
    const bool moves = c->failover.client != GRPC_FAILOVER_NONE;
    const bool lacks = starved && c->wants_leader && c->method->kind != GRPC_UNARY;
    if (lacks && !rpc__has_leader(c->t)) return E_NO_LEADER;
    if (c->method->handle != rpc__watch) {
        if (!(moves || lacks) || !waits_in_vain(c, now_ns)) return 0;
        return moves ? E_STEPPED_ASIDE : E_NO_LEADER;
    }
    /* A client with one endpoint comes back at once, and creates all its watchers again. */
    if (!rpc__watch_has_watchers(c) || now_ns - c->timed.start_ns < c->t->member->election_ns)
        return 0;
    if (lacks) return E_NO_LEADER;
    return moves && rpc__watch_may_move(c) ? E_STEPPED_ASIDE : 0;
}

/* Returns for how long a renewal may be seen waiting at a withdrawn member. The sweeps that notice
 * the beginning and the end of that time take up the rest of the election timeout. A balancer can
 * bring a dismissed client back several times, so it must not lose that much at each visit.
 *
 * A leader that works and answers renewals gets longer. If it is far away, each answer may take
 * more than an election timeout, and a client without another endpoint would never get one. The
 * stream's own last answer counts at any age, since a long lease is renewed rarely. */
static int64_t renewal_patience_ns(const struct rpc_call *c, bool stalled, int64_t now_ns)
{
    const struct rpc_thread *t = c->t;
    const bool answers = rpc__isolation(t).led_elsewhere &&
                         (c->failover.reached || now_ns < t->failover.reached_until_ns);
    const int64_t ns = (answers ? timeout_ns(t) / 2 : t->member->election_ns) - 3 * hold_ns(t);
    return stalled || ns < hold_ns(t) ? hold_ns(t) : ns;
}

/* Returns true for a keepalive stream that a withdrawn member must give up. */
static bool is_overdue(struct rpc_call *c, int64_t patience_ns, int64_t now_ns)
{
    const struct rpc_thread *t = c->t;
    if (c->method->handle != rpc__lease_keep_alive) return false;
    if (rpc_is_removed(t->member) || rpc__has_outdated_users(c->t)) return true;
    if (c->resume == NULL) return false;
    /* Without a leader, the client could log in nowhere; see waits_in_vain(). */
    const struct health_isolation i = rpc__isolation(t);
    if (c->failover.logs_in && !t->failover.stopping && !i.led_elsewhere) {
        if (!i.others_led) c->failover.since_ns = 0; /* the next leader gets the whole time */
        return false;
    }
    if (c->failover.since_ns == 0) c->failover.since_ns = now_ns;
    return now_ns - c->failover.since_ns >= patience_ns;
}

/* A stopping member has told all its clients to leave already. */
static void dismiss(struct rpc_call *c)
{
    c->t->failover.renewals_stall = true;
    c->failover.dismissed = true;
    rpc__fail(c, c->t->failover.stopping ? E_STOPPED : E_STEPPED_ASIDE);
}

/* The end of one call may end others, so each is put back before it is checked. */
static void check_watched(struct rpc_thread *t, int64_t now_ns)
{
    const struct health_isolation i = rpc__isolation(t);
    const bool withdrawn = rpc__is_withdrawn(t);
    const bool stalled = t->failover.renewals_stall; /* as of before this check's dismissals */
    struct list due;
    struct list *at = NULL;
    if (!(i.isolated || withdrawn) || now_ns - t->failover.swept_ns < hold_ns(t)) return;
    const struct meter outer = meter_enter(METER_LEAVING);
    t->failover.rows_left = ROWS_PER_CHECK;
    list_init(&due);
    list_splice_back(&due, &t->failover.watched);
    while ((at = list_pop_front(&due)) != NULL) {
        struct rpc_call *c = LIST_OBJECT(at, struct rpc_call, failover.link);
        list_push_back(&t->failover.watched, at);
        const int rc = i.isolated ? verdict(c, i.starved, now_ns) : 0;
        const int64_t patience_ns = rc == E_STEPPED_ASIDE ? 0
                                                          : renewal_patience_ns(c, stalled, now_ns);
        if (withdrawn && is_overdue(c, patience_ns, now_ns)) {
            dismiss(c);
        } else if (rc < 0) {
            rpc__fail(c, rc);
        }
    }
    meter_leave(outer);
    if (t->failover.rows_left > 0) {
        t->failover.swept_ns = now_ns;
        return;
    }
    /* The budget is used up, so the check goes on after the thread's other work. */
    t->failover.armed = true;
    loop_timer_start(t->failover.timer, CONTINUE_MS, 0);
}

/* --- a member that has stepped aside ---------------------------------------------------------- */

static void check_watches(struct rpc_thread *t, bool changed)
{
    struct rpc_failover_thread *f = &t->failover;
    const struct node_status *node = t->member->node;
    if (!rpc_is_removed(t->member) && (node == NULL || !health_condition(&node->health).refuses)) {
        f->refuses_since_ns = 0;
        return;
    }
    if (f->refuses_since_ns == 0) f->refuses_since_ns = rpc__clock(t);
    const bool brief = rpc__outlook(t) <= RPC_OUTLOOK_STALLED &&
                       rpc__clock(t) - f->refuses_since_ns < timeout_ns(t);
    if (changed || !brief) rpc__watch_drain(t, E_STEPPED_ASIDE, brief);
}

void rpc__failover_park(struct rpc_thread *t, struct list *link, enum rpc_outlook outlook)
{
    ASSERT(outlook == RPC_OUTLOOK_STALLED || outlook == RPC_OUTLOOK_ASIDE);
    list_push_back(&t->failover.parked[outlook], link);
    arm(t);
}

static void check_parked(struct rpc_thread *t)
{
    const enum rpc_outlook now = rpc__outlook(t);
    struct list due;
    list_init(&due);
    for (enum rpc_outlook o = 0; o < RPC_OUTLOOKS; o++) {
        if (o != now) list_splice_back(&due, &t->failover.parked[o]);
    }
    while (!list_empty(&due))
        rpc__sequence_unpark(list_pop_front(&due));
    if (!list_empty(&t->failover.parked[now])) arm(t);
}

void rpc__failover_state_changed(struct rpc_thread *t)
{
    wake(t);
    check_watches(t, true);
    check_parked(t);
}

/* --- the thread ------------------------------------------------------------------------------- */

static void forget(struct rpc_thread *t)
{
    struct rpc_failover_thread *f = &t->failover;
    if (f->retries != NULL) alloc_free(t->alloc, f->retries, sizeof *f->retries);
    f->retries = NULL;
    f->answered_until_ns = 0;
    f->renewals_stall = false;
}

void rpc__failover_check(void *thread)
{
    struct rpc_thread *t = thread;
    const int64_t now_ns = rpc__clock(t);
    t->failover.armed = false;
    check_held(t, now_ns);
    check_watched(t, now_ns);
    check_watches(t, false);
    check_parked(t);
    rpc_thread_submit(t);
    if (t->failover.held != NULL || refuses(t) || rpc__is_withdrawn(t)) {
        arm(t);
    } else {
        forget(t);
    }
}

int rpc__failover_init(struct rpc_thread *t)
{
    list_init(&t->failover.watched);
    for (enum rpc_outlook o = 0; o < RPC_OUTLOOKS; o++)
        list_init(&t->failover.parked[o]);
    return loop_timer_open(t->loop, rpc__failover_check, t, &t->failover.timer);
}

void rpc__failover_deinit(struct rpc_thread *t)
{
    ASSERT(t->failover.held == NULL);
    if (t->failover.timer != NULL) loop_timer_close(t->failover.timer);
    forget(t);
}
