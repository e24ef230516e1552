/* downgrade validate, enable and cancel. */
#include "ctl.h"
#include "print/members.h"

#define ACTION(name) ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__##name

static int downgrade(struct ctl *ctl, struct cli_call *call,
                     Etcdserverpb__DowngradeRequest__DowngradeAction action, struct errmsg *em)
{
    static const struct ctl_rpc RPC = {.path = "/etcdserverpb.Maintenance/Downgrade",
                                       .answer = &etcdserverpb__downgrade_response__descriptor};
    static const char *const NAMES[] = {"validate", "enable", "cancel"};
    Etcdserverpb__DowngradeRequest request = ETCDSERVERPB__DOWNGRADE_REQUEST__INIT;
    ProtobufCMessage *response = NULL;
    request.action = action;
    if (action != ACTION(CANCEL)) {
        if (call->args.count == 0) return cli_fail(em, CLI_BAD_ARGS, "TARGET_VERSION not provided");
        if (call->args.count > 1) return cli_fail(em, CLI_BAD_ARGS, "too many arguments");
        if (call->args.items[0].len == 0)
            return cli_fail(em, CLI_BAD_ARGS, "target version not provided");
        request.version = (char *)(uintptr_t)cli_text(call->args.items[0]);
    }
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    status = ctl_call(ctl, ctl->client, &RPC, &request.base, &ctl->arena, &response, em, NULL);
    if (status != CLI_OK) return status;
    return cli_print_downgrade(&ctl->printer, (const void *)response, NAMES[action], em);
}

static int validate(void *arg, struct cli_call *call, struct errmsg *em)
{
    return downgrade(arg, call, ACTION(VALIDATE), em);
}

static int enable(void *arg, struct cli_call *call, struct errmsg *em)
{
    return downgrade(arg, call, ACTION(ENABLE), em);
}

static int cancel(void *arg, struct cli_call *call, struct errmsg *em)
{
    return downgrade(arg, call, ACTION(CANCEL), em);
}

static const struct cli_command SUBS[] = {
    {.name = "cancel",
     .brief = "Cancel a downgrade",
     .details = "Cancel a downgrade. The cluster version rises again to the lowest version that a "
                "member runs.\n\n"
                "Examples:\n"
                "  etcd-ctl downgrade cancel",
     .run = cancel},
    {.name = "enable",
     .usage = "<TARGET_VERSION>",
     .brief = "Lower the cluster version by one minor version",
     .details = "Lower the cluster version by one minor version, so that members can be replaced "
                "with servers of that version. Wait until `endpoint status` shows the new storage "
                "version on every member.\n\n"
                "Examples:\n"
                "  etcd-ctl downgrade enable 3.6",
     .run = enable},
    {.name = "validate",
     .usage = "<TARGET_VERSION>",
     .brief = "Check that a downgrade is possible",
     .details = "Check that the cluster can be downgraded to a version. Nothing is changed.\n\n"
                "Examples:\n"
                "  etcd-ctl downgrade validate 3.6",
     .run = validate},
};

const struct cli_command ctl_downgrade_command = {
    .name = "downgrade",
    .brief = "Prepare the cluster for an older server version",
    .group = CTL_GROUP_CLUSTER,
    .subs = SUBS,
    .sub_count = sizeof SUBS / sizeof *SUBS,
};
