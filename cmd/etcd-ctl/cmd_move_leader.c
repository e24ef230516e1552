/* move-leader: finds the leader among the endpoints and has it transfer its leadership. */
#include "member.h"
#include "print/members.h"

/* Connects ctl->client to one endpoint. Sets `*leader` to its member's ID if that is the leader. */
static int try_endpoint(struct ctl *ctl, struct bytes *endpoint, uint64_t *leader,
                        struct errmsg *em)
{
    client_free(ctl->client);
    ctl->client = NULL;
    int status = ctl_dial(ctl, &(struct cli_words){endpoint, 1}, &ctl->client, em, NULL);
    if (status != CLI_OK) return status;
    const Etcdserverpb__StatusResponse *r = ctl_status(ctl, NULL, em);
    if (r == NULL) return CLI_ERROR;
    if (r->header != NULL && r->header->member_id == r->leader) *leader = r->leader;
    return CLI_OK;
}

/* An endpoint that fails is an error only if no other one leads: leadership is often moved because
 * a member is down. */
int ctl_find_leader(struct ctl *ctl, const struct cli_words *endpoints, uint64_t *leader,
                    struct errmsg *em)
{
    int failure = CLI_OK;
    for (size_t i = 0; i < endpoints->count; i++) {
        int status = try_endpoint(ctl, &endpoints->items[i], leader, em);
        if (status != CLI_OK) failure = status;
        if (*leader == 0) continue;
        ctl_forget_error(ctl, em);
        return CLI_OK;
    }
    if (failure != CLI_OK) return failure;
    return cli_fail(em, CLI_BAD_ARGS, "no leader endpoint given at %s", ctl_listed(endpoints).text);
}

static int ctl_move_leader(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    if (call->args.count != 1) {
        return cli_fail(em, CLI_BAD_ARGS, "move-leader command needs 1 argument");
    }
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    uint64_t leader = 0;
    int status = ctl_settings(ctl, call, em);
    if (status == CLI_OK) status = ctl_find_leader(ctl, &ctl->globals.endpoints, &leader, em);
    if (status == CLI_OK) status = ctl_member_id(ctl, call->args.items[0], &request.targetid, em);
    if (status != CLI_OK) return status;
    const void *r = ctl_call(ctl, NULL, &request.base, em);
    if (r == NULL) return CLI_ERROR;
    return cli_print_leader_moved(&ctl->printer, r, leader, request.targetid, em);
}

const struct cli_command ctl_move_leader_command = {
    .name = "move-leader",
    .usage = "<member>",
    .brief = "Transfer leadership to another member",
    .details = "Transfer leadership to another member, given by its ID or its name.\n\n"
               "The current leader must be among the endpoints.\n\n"
               "Examples:\n"
               "  etcd-ctl move-leader m2 --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379",
    .group = CTL_GROUP_CLUSTER,
    .run = ctl_move_leader,
};
