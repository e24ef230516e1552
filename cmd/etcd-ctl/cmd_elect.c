/* elect: campaigns in an election, or follows its leader. */
#include "contend.h"
#include "hangup.h"
#include "pb/pack.h"
#include "pb/wire.h"
#include "v3electionpb.pb-c.h"

struct elect_values {
    bool listen;
    int64_t wait_timeout_ns;
};

enum {
    RANGE_KEY = 1, /* the number of the field */
    TTL_S = 60,    /* as upstream */
    MEMORY_BYTES_MAX = INT32_MAX
};

struct observer {
    struct ctl *ctl;
    struct bytes name;
    struct buf request;
    int64_t shown_revision; /* the mod revision of the key that was printed last */
};

/* Prints a leader's key, unless it is the one that a new stream repeats. Returns an exit code. */
static int show(struct observer *o, V3electionpb__LeaderResponse *leader, bool first,
                struct errmsg *em)
{
    if (leader->kv == NULL || (first && leader->kv->mod_revision == o->shown_revision)) {
        return CLI_OK;
    }
    Etcdserverpb__RangeResponse range = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    range.header = leader->header;
    range.kvs = &leader->kv;
    range.n_kvs = 1;
    o->shown_revision = leader->kv->mod_revision;
    int status = cli_print_range(&o->ctl->printer, &range, em);
    int rc = cli_out_flush(&o->ctl->out);
    return status == CLI_OK && rc < 0 ? cli_fail(em, CLI_ERROR, "%s", err_text(rc)) : status;
}

/* Upstream ends the stream without an error whether it stops or refuses the caller. A read of the
 * key NAME/ finds out which, and logs in again if need be. */
static int why_ended(struct observer *o, struct client_status *st)
{
    struct buf body;
    buf_init(&body, o->ctl->arena.alloc, MEMORY_BYTES_MAX);
    struct buf ignored = body;
    int rc = pb_put_len(&body, RANGE_KEY, o->name.len + 1);
    if (rc == 0) rc = buf_printf(&body, "%s/", cli_text(o->name));
    const struct client_request req = {.path = ctl_rpc_range.path,
                                       .body = buf_bytes(&body),
                                       .timeout_ns = (uint64_t)o->ctl->globals.command_timeout_ns};
    if (rc == 0) rc = client_unary(o->ctl->client, &req, &ignored, st);
    buf_deinit(&body);
    buf_deinit(&ignored);
    return rc < 0 ? rc : E_EOF;
}

/* A job: follows the leader, on another member if one fails. */
static int observe(struct session *s, void *arg, struct errmsg *em)
{
    struct observer *o = arg;
    const struct client_request req = {.path = "/v3electionpb.Election/Observe",
                                       .body = buf_bytes(&o->request),
                                       .require_leader = true};
    struct client_retry retry = {.repeat = CLIENT_REPEAT_ALWAYS};
    struct client_status st = {GRPC_OK, ""};
    int status = session_reach(s, em);
    int rc = 0;
    while (status == CLI_OK && rc == 0) {
        struct client_stream *stream = NULL;
        ProtobufCMessage *message = NULL;
        rc = client_stream_open(o->ctl->client, &req, true, &stream, &st);
        for (bool first = true; rc == 0 && status == CLI_OK; first = false) {
            rc = client_stream_receive(stream, &v3electionpb__leader_response__descriptor, 0,
                                       &message, &st);
            if (rc == 0) retry = (struct client_retry){.repeat = CLIENT_REPEAT_ALWAYS};
            if (rc == 0) status = show(o, (void *)message, first, em);
        }
        client_stream_close(stream);
        if (rc == E_EOF) rc = why_ended(o, &st);
        if (rc < 0) rc = client_retry(o->ctl->client, &retry, rc, &st);
    }
    if (status != CLI_OK) return status;
    status = ctl_fail(o->ctl, rc, &st, em);
    errmsg_prefix(em, "elect: observer lost");
    return status;
}

static int listen_to(struct session *s, struct bytes name, struct errmsg *em)
{
    struct observer o = {.ctl = s->ctl, .name = name};
    struct alloc alloc = arena_alloc(&s->ctl->arena);
    V3electionpb__LeaderRequest request = V3ELECTIONPB__LEADER_REQUEST__INIT;
    request.name = (ProtobufCBinaryData){name.len, (uint8_t *)(uintptr_t)name.data};
    buf_init(&o.request, &alloc, MEMORY_BYTES_MAX);
    int rc = pb_pack(&request.base, &o.request);
    if (rc < 0) return cli_fail(em, CLI_ERROR, "%s", err_text(rc));
    struct hangup hangup;
    hangup_start(&hangup, s->ctl->client);
    const bool ended = session_run(s, observe, &o, SESSION_NEVER, em) == SESSION_DONE;
    const int status = ended ? s->job_status : CLI_OK;
    hangup_stop(&hangup, status);
    if (!ended) em->text[0] = '\0';
    return status;
}

static int ctl_elect(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct elect_values *v = call->values;
    const struct cli_words *args = &call->args;
    if (args->count != 1 && args->count != 2) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "elect takes one election name argument and an optional proposal argument");
    }
    if (v->listen != (args->count == 1)) {
        return cli_fail(em, CLI_BAD_ARGS, "%s",
                        v->listen ? "proposal given but -l is set"
                                  : "no proposal argument but -l not set");
    }
    struct session s;
    int status = session_open(&s, arg, call, em);
    if (status != CLI_OK) return status;
    if (v->listen) return listen_to(&s, args->items[0], em);
    struct contender c = {.name = args->items[0],
                          .proposal = &args->items[1],
                          .ttl_s = TTL_S,
                          .wait_timeout_ns = v->wait_timeout_ns,
                          .shows_key = true};
    status = contend_acquire(&s, &c, em);
    if (status == CLI_OK) status = contend_hold(&s, &c, em);
    return contend_release(&s, status, em);
}

static const struct cli_flag ROWS[] = {
    {"listen", CLI_BOOL, 'l', offsetof(struct elect_values, listen), NULL,
     "print the leader and each change instead of campaigning", NULL},
    {"wait-timeout", CLI_DURATION, 0, offsetof(struct elect_values, wait_timeout_ns), NULL,
     "give up campaigning after this time, with exit code 9", NULL}};

const struct cli_command ctl_elect_command = {
    .name = "elect",
    .usage = "<election-name> [proposal] [options]",
    .brief = "Campaign in or observe a leader election",
    .details = "Campaign in a leader election. Once elected, print the leader's key and the "
               "proposal, and lead until SIGINT or SIGTERM.\n\n"
               "Examples:\n"
               "  etcd-ctl elect scheduler host-1\n"
               "  etcd-ctl elect --listen scheduler",
    .group = CTL_GROUP_CONCURRENCY,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct elect_values),
    .run = ctl_elect,
};
