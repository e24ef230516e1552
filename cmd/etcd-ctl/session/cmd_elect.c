/* elect: campaigns in an election, or follows its leader. */
#include "../following.h"
#include "../hangup.h"
#include "../keys/call.h"
#include "contend.h"

struct elect_values {
    bool listen;
    int64_t wait_timeout_ns;
};

enum {
    TTL_S = 60, /* as upstream */
    MEMORY_BYTES_MAX = INT32_MAX
};

/* It reads and watches the election's keys: upstream's proxy applies no namespace to Observe. */
struct observer {
    struct ctl *ctl;
    struct lock_claim claim; /* only its range is used */
    struct buf leader_key;   /* empty without a leader */
    int64_t leader_revision; /* the mod revision that was printed last */
};

static bool is_leader_key(const struct observer *o, const Mvccpb__KeyValue *kv)
{
    return bytes_eq(buf_bytes(&o->leader_key), bytes_of(kv->key.data, kv->key.len));
}

/* Prints the leader's key whenever it has changed. */
static int show(struct observer *o, enum follow_event event,
                const Etcdserverpb__ResponseHeader *of_response, Mvccpb__KeyValue *kv,
                struct errmsg *em)
{
    const bool vacant = o->leader_key.len == 0;
    if (kv == NULL) buf_reset(&o->leader_key);
    if (kv == NULL || (event != FOLLOW_LISTED && !vacant && !is_leader_key(o, kv))) return CLI_OK;
    if (is_leader_key(o, kv) && kv->mod_revision == o->leader_revision) return CLI_OK;
    Etcdserverpb__ResponseHeader header = *of_response;
    Etcdserverpb__RangeResponse range = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    if (vacant && event == FOLLOW_PUT) header.revision = kv->mod_revision;
    range.header = &header;
    range.kvs = &kv;
    range.n_kvs = 1;
    o->leader_revision = kv->mod_revision;
    buf_reset(&o->leader_key);
    int status = cli_print_range(&o->ctl->printer, &range, em);
    int rc = buf_put(&o->leader_key, kv->key.data, kv->key.len);
    if (rc == 0) rc = cli_out_flush(&o->ctl->out);
    return status == CLI_OK && rc < 0 ? cli_fail_rc(em, rc) : status;
}

/* Finds and prints the leader at the header's revision. */
static int show_leader_at(struct observer *o, Etcdserverpb__ResponseHeader header,
                          struct errmsg *em)
{
    struct lock_search search;
    bool compacted = false;
    lock_search_init(&search, o->ctl->arena.alloc);
    lock_search_owner(&search, &o->claim, header.revision);
    const Etcdserverpb__RangeResponse *r = contend_search(o->ctl, &search, &compacted, em);
    const bool vacant = search.key.len == 0;
    lock_search_deinit(&search);
    if (r == NULL) return compacted ? FOLLOW_LIST_AGAIN : CLI_ERROR;
    return show(o, FOLLOW_LISTED, &header, vacant ? NULL : r->kvs[0], em);
}

/* The successor is read at the revision of the deletion, so that none of its values is missed. */
static int take(void *arg, enum follow_event event, Etcdserverpb__ResponseHeader *header,
                Mvccpb__KeyValue *kv, struct errmsg *em)
{
    struct observer *o = arg;
    if (event == FOLLOW_DELETED) {
        Etcdserverpb__ResponseHeader deposed = *header;
        deposed.revision = kv->mod_revision;
        return is_leader_key(o, kv) ? show_leader_at(o, deposed, em) : CLI_OK;
    }
    if (kv == NULL || lock_contends(&o->claim, kv)) return show(o, event, header, kv, em);
    return event == FOLLOW_LISTED ? show_leader_at(o, *header, em) : CLI_OK;
}

/* A job: follows the leader, on another member if one fails. */
static int observe(struct session *s, void *arg, struct errmsg *em)
{
    struct observer *o = arg;
    const Etcdserverpb__RangeRequest oldest = lock_oldest(&o->claim);
    int status = session_reach(s, em);
    if (status != CLI_OK) return status;
    status = ctl_follow_keys(o->ctl, &oldest, NULL, take, o, em);
    if (o->ctl->out.rc == 0) errmsg_prefix(em, "elect: observer lost");
    return status;
}

static int listen_to(struct session *s, struct bytes name, struct errmsg *em)
{
    struct observer o = {.ctl = s->ctl};
    struct alloc alloc = arena_alloc(&s->ctl->arena);
    int rc = lock_claim_init(&o.claim, name, 0, &s->ctl->arena);
    if (rc < 0) return cli_fail_rc(em, rc);
    buf_init(&o.leader_key, &alloc, MEMORY_BYTES_MAX);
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
    return contend_release(&s, &c, status, em);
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
