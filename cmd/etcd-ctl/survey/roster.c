/* Finds each member of a cluster at one address; see roster.h. */
#include "roster.h"

#include <inttypes.h>
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "diagnosis/facts.h"
#include "os/heap.h"
#include "os/thread.h"

enum { RESPONSE_BYTES_MAX = 16 * 1024 * 1024 };

/* Replaces a --dial-timeout that is not positive. */
static const uint64_t ROUND_NS = UINT64_C(2000000000);

enum link_state { UNTRIED, UNCONNECTED, ANSWERED, LOGIN_FAILED, FAILED };

/* The connection to one address. */
struct roster_link {
    struct ctl *ctl;
    struct diagnosis_address *address;
    enum link_state state;
    struct ctl_rpc rpc; /* has the client, and the code of a failure */
    struct errmsg why;
    uint64_t wait_ns; /* for a connection, in this round */
    struct thread thread;
    bool started;
};

/* --- who answers at an address ---------------------------------------------------------------- */

static const Etcdserverpb__ResponseHeader *header_of(const ProtobufCMessage *response)
{
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field_by_name(response->descriptor, "header");
    ASSERT(field != NULL);
    return *(const Etcdserverpb__ResponseHeader *const *)(const void *)((const char *)response +
                                                                        field->offset);
}

/* Learners and members that have stepped aside give only their status, and some releases of
 * upstream give that only to root. */
static enum link_state identify(struct roster_link *l)
{
    struct arena arena;
    arena_init(&arena, &os_heap, RESPONSE_BYTES_MAX);
    l->rpc.arena = &arena;
    const void *response = ctl_status(l->ctl, &l->rpc, &l->why);
    if (l->rpc.rc == E_PERMISSION_DENIED || l->rpc.rc == E_USER_EMPTY)
        response = ctl_members(l->ctl, &l->rpc, true, &l->why);
    const Etcdserverpb__ResponseHeader *h = response != NULL ? header_of(response) : NULL;
    l->address->answered = response != NULL;
    l->address->cluster_id = h != NULL ? h->cluster_id : 0;
    l->address->member_id = h != NULL ? h->member_id : 0;
    l->rpc.arena = NULL;
    arena_deinit(&arena);
    return l->address->answered ? ANSWERED : FAILED;
}

static void try_link(void *arg)
{
    struct roster_link *l = arg;
    struct bytes url = bytes_str(l->address->url);
    struct client_status st = {GRPC_OK, ""};
    if (l->state == UNTRIED && ctl_dial(l->ctl, &(struct cli_words){&url, 1}, &l->rpc.client,
                                        &l->why, &l->rpc.rc) != CLI_OK) {
        l->state = LOGIN_FAILED;
        return;
    }
    l->rpc.rc = client_connect(l->rpc.client, l->wait_ns, &st);
    l->rpc.code = st.code;
    if (l->rpc.rc < 0) (void)ctl_fail(l->ctl, l->rpc.rc, &st, &l->why);
    l->state = l->rpc.rc == E_DEADLINE_EXCEEDED ? UNCONNECTED : FAILED;
    if (l->rpc.rc == 0) l->state = identify(l);
}

/* Tries those of the first `count` addresses that are in `state`, all at once, each for up to
 * --dial-timeout or `limit_ns`. Returns false if there are none. */
static bool try_round(struct roster *r, size_t count, enum link_state state, uint64_t limit_ns)
{
    const int64_t dial_ns = r->ctl->globals.dial_timeout_ns;
    const uint64_t began_ns = ctl_now_ns();
    bool any = false;
    for (struct roster_link *l = r->links; l < r->links + count; l++) {
        l->started = false;
        if (l->state != state) continue;
        any = true;
        l->wait_ns = ctl_min(dial_ns > 0 ? (uint64_t)dial_ns : ROUND_NS, limit_ns);
        l->started = thread_start(&l->thread, "roster", try_link, l, NULL) == 0;
        if (!l->started) try_link(l);
    }
    for (struct roster_link *l = r->links; l < r->links + count; l++) {
        if (l->started) thread_join(&l->thread);
    }
    r->waited_ns += ctl_now_ns() - began_ns;
    return any;
}

/* --- the members ------------------------------------------------------------------------------ */

static struct errmsg name_of(const Etcdserverpb__MemberListResponse *list, uint64_t id)
{
    const Etcdserverpb__Member *m = diagnosis_listed(list, id);
    struct errmsg name;
    errmsg_set(&name, "%" PRIx64, id);
    if (m != NULL && m->name[0] != '\0') errmsg_set(&name, "%s", m->name);
    return name;
}

static void fail_as_misled(const struct roster *r, const struct roster_target *t,
                           const struct diagnosis_address *a, struct ctl_rpc *rpc,
                           struct errmsg *em)
{
    rpc->rc = E_CLOSED;
    rpc->code = GRPC_UNAVAILABLE;
    if (r->list->header != NULL && a->cluster_id != r->list->header->cluster_id) {
        errmsg_set(em, "that address leads to cluster %" PRIx64 ", not to member %s", a->cluster_id,
                   name_of(r->list, t->member->id).text);
        return;
    }
    errmsg_set(em, "that address leads to member %s, not to %s",
               name_of(r->list, a->member_id).text, name_of(r->list, t->member->id).text);
}

/* Returns whether a member is still missing. */
static bool settle_reached(struct roster *r)
{
    bool missing = false;
    for (struct roster_target *t = r->targets; t < r->targets + r->count; t++) {
        if (t->settled) continue;
        t->route = diagnosis_route(r->list, t->member, r->addresses, r->address_count);
        t->endpoint = bytes_str(r->addresses[t->route.address].url);
        t->settled = t->route.reach == DIAGNOSIS_REACHED;
        missing |= !t->settled;
    }
    return missing;
}

static void add_address(struct roster *r, const char *url)
{
    for (size_t i = 0; i < r->address_count; i++) {
        if (strcmp(r->addresses[i].url, url) == 0) return;
    }
    struct diagnosis_address *a = &r->addresses[r->address_count];
    a->url = url;
    r->links[r->address_count++] = (struct roster_link){.ctl = r->ctl, .address = a};
}

static int make_room(struct roster *r, size_t targets, struct errmsg *em)
{
    size_t count = r->ctl->globals.endpoints.count;
    for (size_t i = 0; r->list != NULL && i < r->list->n_members; i++)
        count += r->list->members[i]->n_clienturls;
    r->targets = arena_zero(&r->ctl->arena, (targets + 1) * sizeof *r->targets);
    r->addresses = arena_zero(&r->ctl->arena, count * sizeof *r->addresses);
    r->links = arena_zero(&r->ctl->arena, count * sizeof *r->links);
    return r->targets == NULL || r->addresses == NULL || r->links == NULL ? cli_fail_rc(em, E_NOMEM)
                                                                          : CLI_OK;
}

static void find_members(struct roster *r)
{
    const struct ctl_globals *g = &r->ctl->globals;
    for (size_t i = 0; i < r->list->n_members; i++) {
        const Etcdserverpb__Member *m = r->list->members[i];
        if (m->n_clienturls == 0) {
            cli_warn(&r->ctl->err, "member %s has not started", name_of(r->list, m->id).text);
            continue;
        }
        r->targets[r->count++].member = m;
        add_address(r, ctl_member_url(r->ctl, m));
    }
    const size_t firsts = r->address_count;
    for (const struct roster_target *t = r->targets; t < r->targets + r->count; t++) {
        for (size_t k = 0; k < t->member->n_clienturls; k++)
            add_address(r, t->member->clienturls[k]);
    }
    for (size_t i = 0; i < g->endpoints.count; i++) {
        if (g->endpoints.items[i].len > 0) add_address(r, cli_text(g->endpoints.items[i]));
    }
    (void)try_round(r, firsts, UNTRIED, (uint64_t)g->command_timeout_ns);
    if (settle_reached(r))
        (void)try_round(r, r->address_count, UNTRIED, (uint64_t)g->command_timeout_ns);
    (void)settle_reached(r);
}

static int open_cluster(struct roster *r, struct errmsg *em)
{
    struct ctl *ctl = r->ctl;
    if (ctl_dial(ctl, &ctl->globals.endpoints, &ctl->client, em, NULL) != CLI_OK) return CLI_ERROR;
    ctl->shares_tls = true;
    r->list = ctl_members(ctl, NULL, false, em);
    if (r->list == NULL) {
        errmsg_prefix(em, "failed to fetch endpoints from etcd cluster member list");
        return CLI_ERROR;
    }
    if (diagnosis_lists_proxies(r->list))
        cli_warn(&ctl->err,
                 "a gRPC proxy lists only proxies; to reach each member, give a member's endpoint");
    const int status = make_room(r, r->list->n_members, em);
    if (status == CLI_OK) find_members(r);
    return status;
}

int roster_open(struct roster *r, struct ctl *ctl, struct cli_call *call, const bool *cluster,
                struct errmsg *em)
{
    const struct cli_words *given = &ctl->globals.endpoints;
    *r = (struct roster){.ctl = ctl};
    int status = ctl_settings(ctl, call, em);
    if (status == CLI_OK && *cluster) return open_cluster(r, em);
    if (status == CLI_OK) status = ctl_need_endpoints(given, em);
    if (status == CLI_OK) status = make_room(r, given->count, em);
    for (; status == CLI_OK && r->count < given->count; r->count++)
        r->targets[r->count] =
            (struct roster_target){.endpoint = given->items[r->count], .settled = true};
    return status;
}

static bool is_refusing_learner(const struct roster_target *t, int rc)
{
    return rc == E_NOT_SUPPORTED_FOR_LEARNER && t->member != NULL && t->member->islearner;
}

void roster_await(struct roster *r)
{
    const uint64_t timeout_ns = (uint64_t)r->ctl->globals.command_timeout_ns;
    while (settle_reached(r) && r->waited_ns < timeout_ns &&
           try_round(r, r->address_count, UNCONNECTED, timeout_ns - r->waited_ns)) {}
    for (struct roster_target *t = r->targets; t < r->targets + r->count; t++) {
        if (!t->settled && !is_refusing_learner(t, r->links[t->route.address].rpc.rc))
            cli_warn(&r->ctl->err,
                     "member %s was not reached at its client URLs or at the endpoints",
                     name_of(r->list, t->member->id).text);
        t->settled = true;
    }
}

int roster_connect(const struct roster *r, const struct roster_target *t, struct ctl_rpc *rpc,
                   struct errmsg *em)
{
    ASSERT(t->settled);
    struct bytes endpoint = t->endpoint;
    /* Several proxies may have one address, whose client only one of them could take. */
    if (t->member == NULL || (t->member->id == 0 && t->route.reach == DIAGNOSIS_REACHED))
        return ctl_dial(r->ctl, &(struct cli_words){&endpoint, 1}, &rpc->client, em, &rpc->rc);
    struct roster_link *l = &r->links[t->route.address];
    if (t->route.reach == DIAGNOSIS_REACHED) {
        rpc->client = l->rpc.client;
        l->rpc.client = NULL;
        return CLI_OK;
    }
    if (t->route.reach == DIAGNOSIS_MISLED) {
        fail_as_misled(r, t, l->address, rpc, em);
        return CLI_ERROR;
    }
    rpc->rc = l->rpc.rc < 0 ? l->rpc.rc : E_CLOSED;
    rpc->code = l->rpc.code;
    (void)ctl_fail_as(r->ctl, CLI_ERROR, rpc->rc, em);
    *em = l->why;
    return l->state == LOGIN_FAILED ? CLI_BAD_CONNECTION : CLI_ERROR;
}

void *roster_call(const struct roster *r, const struct roster_target *t, struct ctl_rpc *rpc,
                  const ProtobufCMessage *request, struct errmsg *em)
{
    void *response = ctl_call(r->ctl, rpc, request, em);
    const Etcdserverpb__ResponseHeader *h = response != NULL ? header_of(response) : NULL;
    if (h == NULL || t->member == NULL ||
        diagnosis_is_from(r->list, t->member, h->cluster_id, h->member_id))
        return response;
    const struct diagnosis_address other = {.cluster_id = h->cluster_id, .member_id = h->member_id};
    fail_as_misled(r, t, &other, rpc, em);
    return NULL;
}

bool roster_skips(const struct roster *r, const struct roster_target *t, int rc)
{
    if (!is_refusing_learner(t, rc)) return false;
    cli_printf_visible(&r->ctl->err, "Skipped %s, a learner that does not serve this request\n",
                       cli_text(t->endpoint));
    return true;
}

int roster_close(struct roster *r, int status, struct errmsg *em)
{
    for (size_t i = 0; i < r->address_count; i++)
        client_free(r->links[i].rpc.client);
    if (status != CLI_OK || r->list == NULL) return status;
    if (r->count == r->list->n_members && !diagnosis_lists_proxies(r->list)) return CLI_OK;
    return ctl_fail_if_strict(r->ctl, CLI_BAD_CONNECTION, "not all members were reached", em);
}
