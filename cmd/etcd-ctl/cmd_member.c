/* The member commands. */
#include "cli/kv.h"
#include "member.h"

struct ctl_member_list_values {
    struct bytes consistency;
};

Etcdserverpb__MemberListResponse *ctl_members(struct ctl *ctl, struct ctl_rpc *rpc,
                                              bool serializable, struct errmsg *em)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = !serializable;
    return ctl_call(ctl, rpc, &request.base, em);
}

static int ctl_member_list(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_member_list_values *v = call->values;
    bool serializable = false;
    int status = cli_consistency(v->consistency, &serializable, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    const Etcdserverpb__MemberListResponse *list = ctl_members(ctl, NULL, serializable, em);
    return list == NULL ? CLI_ERROR : cli_print_members(&ctl->printer, list, em);
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag MEMBER_LIST_ROWS[] = {
    {"consistency", CLI_STRING, 0, offsetof(struct ctl_member_list_values, consistency), "l",
     "linearizable (l) or serializable (s) read", "l s"}};

static const struct cli_flag MEMBER_URL_ROWS[] = {
    {"peer-urls", CLI_STRING, 0, offsetof(struct ctl_member_values, peer_urls), NULL,
     "the member's peer URLs, separated by commas", NULL},
    {"learner", CLI_BOOL, 0, offsetof(struct ctl_member_values, learner), NULL,
     "add a learner, which does not vote until it is promoted", NULL},
    {"wait", CLI_BOOL, 0, offsetof(struct ctl_member_values, wait), NULL,
     "keep trying while the cluster is too unhealthy for the change; there is no time limit unless "
     "you give --command-timeout",
     NULL}};

static const struct cli_flag MEMBER_PROMOTE_ROWS[] = {
    {"wait", CLI_BOOL, 0, offsetof(struct ctl_member_values, wait), NULL,
     "keep trying until the learner has caught up; there is no time limit unless you give "
     "--command-timeout",
     NULL}};

static const struct cli_command MEMBER_SUBS[] = {
    {.name = "add",
     .usage = "<name> --peer-urls=<urls> [--learner] [--wait]",
     .brief = "Add a member to the cluster",
     .details =
         "Add a member to the cluster, and print the variables with which to start its server.\n\n"
         "A new voter counts towards the quorum (a majority of the voters) at once, even before it "
         "has started. It is safer to add it with --learner, start it, and then run `member "
         "promote`.\n\n"
         "Examples:\n"
         "  etcd-ctl member add m4 --learner --peer-urls=http://10.0.0.4:2380",
     .rows = MEMBER_URL_ROWS,
     .row_count = 3,
     .values_bytes = sizeof(struct ctl_member_values),
     .run = ctl_member_add},
    {.name = "remove",
     .usage = "<member> [--wait]",
     .brief = "Remove a member from the cluster",
     .details = "Remove a member, given by its ID or its name.\n\n"
                "The member stops, and its data directory cannot be used again. The cluster may "
                "refuse the removal for 5 seconds after a member has reconnected; with --wait, the "
                "command keeps trying.\n\n"
                "Examples:\n"
                "  etcd-ctl member remove --wait m4\n"
                "  etcd-ctl member remove 8e9e05c52164694d",
     .rows = &MEMBER_URL_ROWS[2],
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_member_values),
     .run = ctl_member_remove},
    {.name = "update",
     .usage = "<member> --peer-urls=<urls>",
     .brief = "Change the peer URLs of a member",
     .details = "Change the peer URLs of a member, given by its ID or its name.\n\n"
                "Examples:\n"
                "  etcd-ctl member update m2 --peer-urls=http://10.0.1.2:2380",
     .rows = MEMBER_URL_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_member_values),
     .run = ctl_member_update},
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
    {.name = "promote",
     .usage = "<member> [--wait]",
     .brief = "Promote a learner to a voter",
     .details = "Promote a learner, given by its ID or its name, to a voter.\n\n"
                "The leader refuses while the learner is behind. A member has no name until it has "
                "started, so give its ID, or use --wait, which also waits for the name.\n\n"
                "Examples:\n"
                "  etcd-ctl member promote --wait 8e9e05c52164694d",
     .rows = MEMBER_PROMOTE_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_member_values),
     .run = ctl_member_promote},
};

const struct cli_command ctl_member_command = {
    .name = "member",
    .brief = "Manage cluster membership",
    .group = CTL_GROUP_CLUSTER,
    .subs = MEMBER_SUBS,
    .sub_count = sizeof MEMBER_SUBS / sizeof *MEMBER_SUBS,
};
