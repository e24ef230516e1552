/* member add, remove, update and promote. */
#include <inttypes.h>

#include "base/text.h"
#include "base/url.h"
#include "member.h"
#include "os/thread.h"
#include "print/members.h"

enum {
    /* A longer hexadecimal word is an ID. A shorter one, such as "e1", is more likely a name. */
    HEX_NAME_BYTES_MAX = 8,
    POLL_NS = 200 * 1000 * 1000
};

/* --- arguments -------------------------------------------------------------------------------- */

/* As ctl_member_id(). Sets `*may_appear` if no member is known as `word`, but a learner has yet to
 * publish its name. */
static int look_up(struct ctl *ctl, struct bytes word, uint64_t *id, bool *may_appear,
                   struct errmsg *em)
{
    const bool is_hex = text_parse_uint(word, 16, id, NULL) == 0;
    *may_appear = false;
    if (is_hex && word.len > HEX_NAME_BYTES_MAX) return CLI_OK;
    /* Serializable, so that a name works when the cluster has no leader, too. */
    const Etcdserverpb__MemberListResponse *list =
        ctl_members(ctl, &(struct ctl_rpc){.transient = true}, true, em);
    if (list == NULL) return CLI_ERROR;
    uint64_t named_id = 0;
    size_t named_count = 0;
    bool unnamed = false;
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *m = list->members[i];
        if (is_hex && m->id == *id) return CLI_OK;
        unnamed |= m->islearner && m->name[0] == '\0';
        if (word.len == 0 || !bytes_eq(bytes_str(m->name), word)) continue;
        named_id = m->id;
        named_count++;
    }
    if (named_count > 1) {
        return cli_fail(em, CLI_ERROR, "%zu members are named \"%s\"; give an ID from member list",
                        named_count, cli_text(word));
    }
    *may_appear = unnamed && named_count == 0 && word.len > 0;
    if (named_count == 0) return text_parse_uint(word, 16, id, em) == 0 ? CLI_OK : CLI_BAD_ARGS;
    *id = named_id;
    return CLI_OK;
}

int ctl_member_id(struct ctl *ctl, struct bytes word, uint64_t *id, struct errmsg *em)
{
    return look_up(ctl, word, id, &(bool){false}, em);
}

/* Splits and validates the value of --peer-urls. */
static int split_urls(struct ctl *ctl, struct bytes text, char ***urls, size_t *count,
                      struct errmsg *em)
{
    if (text.len == 0) return cli_fail(em, CLI_BAD_ARGS, "member peer urls not provided");
    char *at = arena_zero(&ctl->arena, text.len + 1);
    *urls = arena_new(&ctl->arena, (text.len + 1) * sizeof **urls);
    if (at == NULL || *urls == NULL) return cli_fail_rc(em, E_NOMEM);
    memcpy(at, text.data, text.len);
    for (*count = 0; at != NULL;) {
        char *item = strsep(&at, ",");
        if (url_check(bytes_str(item), em) < 0) return CLI_ERROR;
        (*urls)[(*count)++] = item;
    }
    return CLI_OK;
}

static int too_many_arguments(const struct cli_call *call, struct errmsg *em)
{
    errmsg_set(em, "too many arguments");
    for (size_t i = 0; i < call->args.count; i++) {
        const char *word = cli_text(call->args.items[i]);
        if (strncasecmp(word, "http", 4) != 0) continue;
        errmsg_set(em, "%s, did you mean --peer-urls=%s", em->text, word);
    }
    return CLI_BAD_ARGS;
}

/* --- --wait ----------------------------------------------------------------------------------- */

static bool is_late(const struct ctl *ctl, uint64_t began_ns)
{
    uint64_t waited_ns = ctl_now_ns() - began_ns;
    return ctl->timeout_given && waited_ns >= (uint64_t)ctl->globals.command_timeout_ns;
}

/* Returns whether a change was refused, before it was proposed, for a reason that can pass. */
static bool is_early(int rc)
{
    return rc == E_LEARNER_NOT_READY || rc == E_UNHEALTHY || rc == E_MEMBER_NOT_ENOUGH_STARTED;
}

struct change {
    const ProtobufCMessage *request;
    bool wait, awaits_name;
    uint64_t began_ns;
    const char *awaited;  /* for the notice; NULL: the health of the cluster */
    const void *response; /* in the run's arena */
};

/* Connects ctl->client to the leader: by a given endpoint, or else by a URL that it advertises. */
static int connect_to_leader(struct ctl *ctl, struct errmsg *em)
{
    const Etcdserverpb__MemberListResponse *list = ctl_members(ctl, NULL, true, em);
    const Etcdserverpb__StatusResponse *own = list == NULL ? NULL : ctl_status(ctl, NULL, em);
    uint64_t leader = 0;
    if (own == NULL) return CLI_ERROR;
    int status = ctl_find_leader(ctl, &ctl->globals.endpoints, &leader, em);
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *m = list->members[i];
        if (m->id != own->leader) continue;
        for (size_t k = 0; k < m->n_clienturls && status != CLI_OK; k++) {
            if (ctl_skips_url(ctl, m, m->clienturls[k])) continue;
            struct bytes url = bytes_str(m->clienturls[k]);
            status = ctl_find_leader(ctl, &(struct cli_words){&url, 1}, &leader, em);
        }
    }
    if (status != CLI_OK)
        errmsg_prefix(em, "with a client certificate, a promotion needs the leader");
    return status;
}

/* Sends a change, again to the leader if only that can take it. */
static int send_change(struct ctl *ctl, struct change *c, struct ctl_rpc *rpc, struct errmsg *em)
{
    c->response = ctl_call(ctl, rpc, c->request, em);
    if (rpc->rc == E_PROMOTE_AT_LEADER) {
        ctl_forget_error(ctl, em);
        const int status = connect_to_leader(ctl, em);
        if (status != CLI_OK) return status;
        c->response = ctl_call(ctl, rpc, c->request, em);
    }
    return c->response == NULL ? CLI_ERROR : CLI_OK;
}

/* Requests a change, with --wait until it is not early. */
static int request_change(struct ctl *ctl, struct change *c, struct errmsg *em)
{
    for (bool first = true;; first = false) {
        struct ctl_rpc rpc = {.rc = 0};
        int status = send_change(ctl, c, &rpc, em);
        if (!c->wait || !is_early(rpc.rc) || is_late(ctl, c->began_ns)) return status;
        if (first && c->awaited != NULL) cli_printf(&ctl->err, "Waiting for %s\n", c->awaited);
        if (first && c->awaited == NULL)
            cli_printf(&ctl->err, "Waiting for the cluster to accept the change (%s)\n", em->text);
        (void)cli_out_flush(&ctl->err);
        ctl_forget_error(ctl, em);
        thread_pause(POLL_NS);
    }
}

/* --- commands --------------------------------------------------------------------------------- */

/* Connects, and finds the member that the only argument names. A learner publishes its name only
 * once it has caught up, which `awaits_name` waits for. */
static int find_member(struct ctl *ctl, struct cli_call *call, struct change *c, uint64_t *id,
                       struct errmsg *em)
{
    const struct bytes word = call->args.items[0];
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    c->began_ns = ctl_now_ns();
    for (bool first = true, may = false;; first = false) {
        status = look_up(ctl, word, id, &may, em);
        if (!may || !c->awaits_name) break;
        if (is_late(ctl, c->began_ns))
            return cli_fail(em, CLI_ERROR, "no learner named \"%s\" has started", cli_text(word));
        if (first) CLI_SAY(&ctl->err, "Waiting for a learner named %s to start\n", cli_text(word));
        ctl_forget_error(ctl, em);
        thread_pause(POLL_NS);
    }
    if (status == CLI_BAD_ARGS)
        errmsg_set(em, "bad member ID arg (%s), expecting ID in Hex", em->text);
    return status;
}

int ctl_member_add(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_member_values *v = call->values;
    if (call->args.count == 0) return cli_fail(em, CLI_BAD_ARGS, "member name not provided");
    if (call->args.count > 1) return too_many_arguments(call, em);
    Etcdserverpb__MemberAddRequest request = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    request.islearner = v->learner;
    int status = split_urls(ctl, v->peer_urls, &request.peerurls, &request.n_peerurls, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    struct change c = {.request = &request.base, .wait = v->wait, .began_ns = ctl_now_ns()};
    if (status == CLI_OK) status = request_change(ctl, &c, em);
    if (status != CLI_OK) return status;
    return cli_print_member_added(&ctl->printer, c.response, cli_text(call->args.items[0]),
                                  cli_text(v->peer_urls), em);
}

/* Makes the change of member `id`, and prints it. */
static int change_member(struct ctl *ctl, struct change *c, const char *phrase, uint64_t id,
                         struct errmsg *em)
{
    struct cli_member_change done = {.phrase = phrase, .id = id};
    const int status = request_change(ctl, c, em);
    if (status != CLI_OK) return status;
    /* These responses have the fields of MemberList's. */
    memcpy(&done.list, c->response, sizeof done.list);
    return cli_print_member_change(&ctl->printer, &done, em);
}

int ctl_member_remove(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_member_values *v = call->values;
    Etcdserverpb__MemberRemoveRequest request = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    struct change c = {.request = &request.base, .wait = v->wait};
    if (call->args.count != 1) return cli_fail(em, CLI_BAD_ARGS, "member ID is not provided");
    const int status = find_member(ctl, call, &c, &request.id, em);
    return status == CLI_OK ? change_member(ctl, &c, "removed from", request.id, em) : status;
}

int ctl_member_update(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_member_values *v = call->values;
    Etcdserverpb__MemberUpdateRequest request = ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;
    struct change c = {.request = &request.base};
    if (call->args.count != 1) return cli_fail(em, CLI_BAD_ARGS, "member ID is not provided");
    int status = split_urls(ctl, v->peer_urls, &request.peerurls, &request.n_peerurls, em);
    if (status == CLI_OK) status = find_member(ctl, call, &c, &request.id, em);
    return status == CLI_OK ? change_member(ctl, &c, "updated in", request.id, em) : status;
}

int ctl_member_promote(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_member_values *v = call->values;
    Etcdserverpb__MemberPromoteRequest request = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    struct change c = {.request = &request.base, .wait = v->wait, .awaits_name = v->wait};
    if (call->args.count != 1) return cli_fail(em, CLI_BAD_ARGS, "member ID is not provided");
    const int status = find_member(ctl, call, &c, &request.id, em);
    if (status != CLI_OK) return status;
    c.awaited = cli_text(ctl_format(ctl, "member %" PRIx64 " to catch up", request.id));
    return change_member(ctl, &c, "promoted in", request.id, em);
}
