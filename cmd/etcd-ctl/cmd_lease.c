/* lease grant, revoke, timetolive, list, keep-alive. */

#include "base/err.h"
#include "client/lease.h"
#include "ctl.h"

struct ctl_lease_values {
    bool keys, once;
};

#define NS_PER_S          UINT64_C(1000000000)
#define FIRST_WAIT_NS_MAX (60 * NS_PER_S) /* of one try at the first renewal */

static int one_id(const struct cli_call *call, const char *lacking, int64_t *id, struct errmsg *em)
{
    struct errmsg cause = {""};
    if (call->args.count != 1) return cli_fail(em, CLI_BAD_ARGS, "%s", lacking);
    if (cli_parse_lease(call->args.items[0], id, &cause) == 0) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS, "bad lease ID arg (%s), expecting ID in Hex", cause.text);
}

/* Puts `what (` and `)` around the words. */
static int enclose(struct errmsg *em, const char *what)
{
    errmsg_set(em, "%s (%s)", what, em->text);
    return CLI_ERROR;
}

/* --- grant and revoke ---------------------------------------------------------------------------------- */

static int ctl_lease_grant(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    struct errmsg cause = {""};
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "lease grant command needs TTL argument");
    if (cli_parse_ttl(call->args.items[0], 10, &request.ttl, &cause) < 0)
        return cli_fail(em, CLI_BAD_ARGS, "bad TTL (%s)", cause.text);
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    const void *r = ctl_call(ctl, NULL, &request.base, em);
    return r == NULL ? enclose(em, "failed to grant lease") : cli_print_grant(&ctl->printer, r, em);
}

static int ctl_lease_revoke(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    int status = one_id(call, "lease revoke command needs 1 argument", &request.id, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    const void *r = ctl_call(ctl, NULL, &request.base, em);
    if (r == NULL) return enclose(em, "failed to revoke lease");
    return cli_print_revoke(&ctl->printer, request.id, r, em);
}

/* --- time to live, list ---------------------------------------------------------------------------------- */

static int ctl_lease_time_to_live(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_lease_values *v = call->values;
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    int status =
        one_id(call, "lease timetolive command needs lease ID as argument", &request.id, em);
    request.keys = v->keys;
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    const Etcdserverpb__LeaseTimeToLiveResponse *r =
        ctl_call(ctl, &(struct ctl_rpc){.no_timeout = true}, &request.base, em);
    if (r == NULL) return CLI_BAD_CONNECTION; /* as upstream, whatever it was */
    status = cli_print_time_to_live(&ctl->printer, r, v->keys, em);
    if (status != CLI_OK || r->grantedttl != 0 || r->ttl != -1) return status;
    return ctl_fail_if_strict(ctl, CLI_NOT_FOUND, err_text(E_LEASE_NOT_FOUND), em);
}

static int ctl_lease_list(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    const void *r = ctl_call(ctl, &(struct ctl_rpc){.no_timeout = true}, &request.base, em);
    return r == NULL ? CLI_BAD_CONNECTION : cli_print_leases(&ctl->printer, r, em);
}

/* --- keep-alive ------------------------------------------------------------------------------------------- */

/* Only the first response shows the TTL, so until then the lease may live for any time. */
static int renew_first(struct ctl *ctl, struct client_keeper *k, struct client_status *st)
{
    const int64_t dial_ns = ctl->globals.dial_timeout_ns;
    uint64_t wait_ns = ctl_min((uint64_t)(dial_ns > 0 ? dial_ns : 0) + NS_PER_S, FIRST_WAIT_NS_MAX);
    for (;; wait_ns = ctl_min(2 * wait_ns, FIRST_WAIT_NS_MAX)) {
        k->expiry_ns = ctl_now_ns() + wait_ns;
        const int rc = client_keeper_renew(k, st);
        if (rc != E_DEADLINE_EXCEEDED) return rc;
        cli_warn(&ctl->err, "no member has renewed the lease yet; trying again");
        (void)cli_out_flush(&ctl->err);
    }
}

/* Ends when the server knows the lease no more, or when nothing was heard of it for its TTL. */
static int keep(struct ctl *ctl, struct client_keeper *k, bool once, struct errmsg *em)
{
    struct cli_printer *p = &ctl->printer;
    struct client_status st = {GRPC_OK, ""};
    const int64_t timeout_ns = ctl->globals.command_timeout_ns;
    k->once = once;
    k->expiry_ns = ctl_now_ns() + (uint64_t)(timeout_ns > 0 ? timeout_ns : 0);
    int rc = once ? client_keeper_renew(k, &st) : renew_first(ctl, k, &st);
    for (; rc == 0; rc = client_keeper_renew(k, &st)) {
        int status = cli_print_keep_alive(p, k->response, em);
        if (once || status != CLI_OK || cli_out_flush(p->out) < 0) return status;
    }
    if (once || rc != E_LEASE_NOT_FOUND) {
        (void)ctl_fail(ctl, rc, &st, em);
        if (!once && rc == E_DEADLINE_EXCEEDED)
            errmsg_prefix(em, "the lease could not be renewed in time, and may have expired");
        return CLI_BAD_CONNECTION;
    }
    if (p->format == CLI_SIMPLE) {
        cli_printf(p->out, "lease %016llx expired or revoked.\n", (unsigned long long)k->id);
    }
    return ctl->globals.strict_exit ? ctl_fail(ctl, rc, &st, em) : CLI_OK;
}

static int ctl_lease_keep_alive(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_lease_values *v = call->values;
    struct client_keeper k = {0};
    int status = one_id(call, "lease keep-alive command needs lease ID as argument", &k.id, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    k.client = ctl->client;
    status = keep(ctl, &k, v->once, em);
    client_keeper_deinit(&k);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag TIME_TO_LIVE_ROWS[] = {
    {"keys", CLI_BOOL, 0, offsetof(struct ctl_lease_values, keys), NULL,
     "also list the keys attached to the lease", NULL}};

static const struct cli_flag KEEP_ALIVE_ROWS[] = {
    {"once", CLI_BOOL, 0, offsetof(struct ctl_lease_values, once), NULL,
     "renew once, within --command-timeout, and exit", NULL}};

static const struct cli_command LEASE_SUBS[] = {
    {.name = "grant",
     .usage = "<ttl>",
     .brief = "Create a lease with a TTL in seconds",
     .details = "Create a lease and print its ID. The time to live (TTL) is a number of seconds, "
                "or a duration such as 1h. Attach keys with `put --lease ID`; they are deleted "
                "when the lease expires.\n\n"
                "Examples:\n"
                "  etcd-ctl lease grant 60",
     .run = ctl_lease_grant},
    {.name = "keep-alive",
     .usage = "[options] <leaseID>",
     .brief = "Renew a lease until interrupted",
     .details = "Renew a lease until interrupted.\n\n"
                "Without --once, the command waits for its first renewal without a limit. It exits "
                "with 0 if the cluster reports that the lease is gone, and with 2 if no renewal "
                "succeeds within the TTL.\n\n"
                "Examples:\n"
                "  etcd-ctl lease keep-alive 694d8c1f0a3b7e15",
     .rows = KEEP_ALIVE_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_lease_values),
     .run = ctl_lease_keep_alive},
    {.name = "list",
     .brief = "List all leases",
     .details = "List all leases.\n\n"
                "Examples:\n"
                "  etcd-ctl lease list",
     .run = ctl_lease_list},
    {.name = "revoke",
     .usage = "<leaseID>",
     .brief = "Revoke a lease and delete its keys",
     .details = "Revoke a lease and delete its keys.\n\n"
                "Examples:\n"
                "  etcd-ctl lease revoke 694d8c1f0a3b7e15",
     .run = ctl_lease_revoke},
    {.name = "timetolive",
     .usage = "<leaseID> [options]",
     .brief = "Show the remaining TTL of a lease",
     .details = "Show the remaining TTL of a lease.\n\n"
                "Examples:\n"
                "  etcd-ctl lease timetolive 694d8c1f0a3b7e15 --keys",
     .rows = TIME_TO_LIVE_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_lease_values),
     .run = ctl_lease_time_to_live},
};

const struct cli_command ctl_lease_command = {
    .name = "lease",
    .brief = "Grant, renew and revoke leases",
    .group = CTL_GROUP_KV,
    .subs = LEASE_SUBS,
    .sub_count = sizeof LEASE_SUBS / sizeof *LEASE_SUBS,
};
