/* The member commands. */
#include "cli/kv.h"
#include "ctl.h"

struct ctl_member_list_values {
    struct bytes consistency;
};

static const struct ctl_rpc MEMBER_LIST = {
    .path = "/etcdserverpb.Cluster/MemberList",
    .answer = &etcdserverpb__member_list_response__descriptor,
    .read = true};

int ctl_members(const struct ctl *ctl, struct client *c, bool serializable, struct arena *arena,
                Etcdserverpb__MemberListResponse **out, struct errmsg *em)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    request.linearizable = !serializable;
    int status = ctl_call(ctl, c, &MEMBER_LIST, &request.base, arena, &answer, em, NULL);
    *out = (void *)answer;
    return status;
}

static int ctl_member_list(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_member_list_values *v = call->values;
    Etcdserverpb__MemberListResponse *answer = NULL;
    bool serializable = false;
    /* Upstream's message quotes the flag of get, whose default this is. */
    int status = cli_consistency(v->consistency, "l", &serializable, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK)
        status = ctl_members(ctl, ctl->client, serializable, &ctl->arena, &answer, em);
    return status == CLI_OK ? cli_print_members(&ctl->printer, answer, em) : status;
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag MEMBER_LIST_ROWS[] = {
    {"consistency", CLI_STRING, 0, offsetof(struct ctl_member_list_values, consistency), "l",
     "linearizable (l) or serializable (s) read", "l s"}};

static const struct cli_command MEMBER_SUBS[] = {
    {.name = "list",
     .brief = "List all members of the cluster",
     .details = "List all members of the cluster.\n\n"
                "The simple format prints these fields, separated by commas: ID, status, name, "
                "peer URLs, client URLs, is learner.\n\n"
                "Examples:\n"
                "  etcd-ctl member list -w table",
     .rows = MEMBER_LIST_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_member_list_values),
     .run = ctl_member_list},
};

const struct cli_command ctl_member_command = {
    .name = "member",
    .brief = "Manage cluster membership",
    .group = CTL_GROUP_CLUSTER,
    .subs = MEMBER_SUBS,
    .sub_count = sizeof MEMBER_SUBS / sizeof *MEMBER_SUBS,
};
