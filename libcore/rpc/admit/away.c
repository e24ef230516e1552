/* Chooses how a refused gRPC call and its client leave; see away.h.
 *
 * A member that stopped applying before authentication was enabled still passes on the renewals of
 * any client. Our leader refuses them, but upstream's does not. A member of another lineage cannot
 * tell whether upstream's members have a leader, so among them it refuses calls without ending
 * their connections. */
#include "rpc/admit/away.h"

#include <stdio.h>

#include "base/map.h"
#include "grpc/grpc_away.h"
#include "rpc/rpc_http.h"
#include "rpc/rpc_int.h"

/* After that many tries of one call, its client counts as having no other member. Each try takes
 * half a second of the 5 s that the tools wait. They repeat a read for another 2.5 s before they
 * report its error, and grpc-go repeats a stream only once. */
enum { WRITE_TRIES = 6, READ_TRIES = 4, GO_STREAM_TRIES = 2 };

/* The time within which an equal call counts as the next try. It is shorter without a deadline,
 * since only the pace then distinguishes tries from new calls of a client with other endpoints. */
#define RETURN_NS       (4 * RPC_AWAY_DELAY_NS)
#define PACED_RETURN_NS (RPC_AWAY_DELAY_NS + UINT64_C(80000000))

bool rpc_sends_away(const struct rpc_thread *t)
{
    if (rpc_is_removed(t->member)) return true;
    return rpc__isolation(t).led_elsewhere && rpc_state(t) >= RPC_FROZEN;
}

bool rpc__has_outdated_users(struct rpc_thread *t)
{
    return rpc_sends_away(t) && rpc_http_auth_enabled(t);
}

/* A backup is the only way to save what a member has in files that are gone. */
static bool needs_rescue(const struct rpc_thread *t)
{
    const struct node_status *node = t->member->node;
    return node != NULL && health_has_reason(health_condition(&node->health), HEALTH_FILES_GONE);
}

bool rpc__belongs_elsewhere(struct rpc_thread *t, const struct rpc_method *m)
{
    if (rpc__asks_leader(m)) return rpc__has_outdated_users(t);
    if (m->handle == rpc__snapshot) return !needs_rescue(t);
    return m->rule == RPC_RULE_APPLY || rpc__reads_keys(m) || m->drop == rpc__sequence_drop ||
           m->handle == rpc__lease_grant || m->handle == rpc__lease_leases;
}

static bool has_other_members(const struct rpc_member *m)
{
    struct membership *members = m->members(m->arg);
    const bool others = membership_count(members) > 1;
    membership_unref(members);
    return others;
}

/* The keys would be the leader's present ones, and the permissions this member's old ones. */
bool rpc__lease_keys_belong_elsewhere(const struct rpc_call *c)
{
    return c->id.admitted_in >= RPC_FROZEN && has_other_members(c->t->member);
}

/* --- clients that have no other member -------------------------------------------------------- */

static bool repeats_calls(enum grpc_library library)
{
    return library == GRPC_LIBRARY_GO || library == GRPC_LIBRARY_PROXY ||
           library == GRPC_LIBRARY_OWN;
}

bool rpc__away_counts(enum grpc_library library, const struct rpc_method *m)
{
    return repeats_calls(library) && m->kind != GRPC_BIDI;
}

static bool is_write(const struct rpc_method *m)
{
    return m->handle == rpc__kv_put || m->handle == rpc__kv_txn ||
           m->handle == rpc__kv_delete_range;
}

static unsigned tries_max(const struct rpc_call *c)
{
    if (c->failover.library == GRPC_LIBRARY_GO && c->method->kind != GRPC_UNARY)
        return GO_STREAM_TRIES;
    return is_write(c->method) ? WRITE_TRIES : READ_TRIES;
}

static uint64_t host_of(const struct rpc_call *c)
{
    char address[RPC_REMOTE_BYTES_MAX] = "";
    rpc__address(c, address);
    const char *port = strrchr(address, ':');
    return map_hash_bytes(0, bytes_of(address, port != NULL ? (size_t)(port - address) : 0));
}

/* A try needs a new connection, so an equal call that arrives much sooner is another call. */
static unsigned count_try(struct rpc_try *slot, uint64_t call, uint64_t now_ns)
{
    const bool known = atomic_exchange(&slot->call, call) == call;
    const unsigned before = known && now_ns < slot->until_ns ? slot->count : 0;
    if (before > 0 && now_ns < slot->counted_ns + RPC_AWAY_DELAY_NS / 2) return before;
    slot->counted_ns = now_ns;
    return before + 1;
}

void rpc__away_count(struct rpc_call *c, struct bytes msg)
{
    struct rpc_tries *tries = c->t->member->tries;
    if (tries == NULL || !rpc__away_counts(c->failover.library, c->method)) return;
    const uint64_t call = rpc__failover_key(c, host_of(c), msg);
    const uint64_t now_ns = (uint64_t)rpc__now(c->t);
    const uint64_t deadline_ns = grpc_call_deadline_ns(c->call);
    struct rpc_try *slot = &tries->slots[call % RPC_TRIES_MAX];
    const unsigned count = count_try(slot, call, now_ns);
    const bool last_chance = count > 1 && deadline_ns < now_ns + PACED_RETURN_NS;
    c->failover.stays = last_chance || count >= tries_max(c);
    /* A write ends with its error, so an equal one is another call. */
    slot->count = c->failover.stays && is_write(c->method) ? 0 : count;
    slot->until_ns = now_ns + (deadline_ns == GRPC_NEVER ? PACED_RETURN_NS : RETURN_NS);
}

/* --- the refusal ------------------------------------------------------------------------------ */

static void turn_away(const struct rpc_thread *t, struct grpc_call *call)
{
    const struct health_condition c = health_condition(&t->member->node->health);
    const char *cause = RPC_CATCHING_UP_TEXT;
    char reason[256];
    for (enum health_reason r = 0; r < HEALTH_REASONS; r++) {
        const struct health_reason_row *row = health_reason_row(r);
        if (health_has_reason(c, r) && row->check != NULL) cause = row->text;
    }
    if (rpc_is_removed(t->member)) cause = "it was removed from the cluster";
    (void)snprintf(reason, sizeof reason, "%s (%s)", err_text(E_STEPPED_ASIDE), cause);
    grpc_call_turn_away(call, bytes_str(reason));
}

void rpc__away_dismiss(struct grpc_call *call, enum grpc_library library)
{
    if (library != GRPC_LIBRARY_MOVES) grpc_conn_see_off(grpc_call_conn(call));
    grpc_call_finish_err(call, E_STEPPED_ASIDE);
}

void rpc__away_refuse(const struct rpc_thread *t, struct grpc_call *call,
                      const struct rpc_method *m, enum grpc_library library)
{
    struct grpc_conn *conn = grpc_call_conn(call);
    if (library == GRPC_LIBRARY_MOVES) {
        grpc_call_finish_err(call, E_STEPPED_ASIDE);
    } else if (library == GRPC_LIBRARY_GO && m->kind == GRPC_UNARY) {
        grpc_conn_see_off(conn);
        grpc_call_finish(call, GRPC_UNAVAILABLE, bytes_str(GRPC_FAILOVER_GO_TEXT));
    } else if (library == GRPC_LIBRARY_PROXY || (repeats_calls(library) && m->kind == GRPC_BIDI)) {
        rpc__away_dismiss(call, library); /* these clients repeat such a call themselves */
    } else {
        turn_away(t, call);
    }
}
