/* downgrade validate, enable and cancel. */
#include "ctl.h"
#include "print/members.h"

#define ACTION(name) ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__##name

static int downgrade(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const char *verb = call->command->name;
    Etcdserverpb__DowngradeRequest request = ETCDSERVERPB__DOWNGRADE_REQUEST__INIT;
    request.action = ACTION(CANCEL);
    if (strcmp(verb, "cancel") != 0) {
        request.action = strcmp(verb, "enable") == 0 ? ACTION(ENABLE) : ACTION(VALIDATE);
        if (call->args.count == 0) return cli_fail(em, CLI_BAD_ARGS, "TARGET_VERSION not provided");
        if (call->args.count > 1) return cli_fail(em, CLI_BAD_ARGS, "too many arguments");
        if (call->args.items[0].len == 0)
            return cli_fail(em, CLI_BAD_ARGS, "target version not provided");
        request.version = (char *)(uintptr_t)cli_text(call->args.items[0]);
    }
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    const void *r = ctl_call(ctl, NULL, &request.base, em);
    return r == NULL ? CLI_ERROR : cli_print_downgrade(&ctl->printer, r, verb, em);
}

static const struct cli_command SUBS[] = {
    {.name = "cancel",
     .brief = "Cancel a downgrade",
     .details = "Cancel a downgrade. The cluster version rises again to the lowest version that a "
                "member runs.\n\n"
                "Examples:\n"
                "  etcd-ctl downgrade cancel",
     .run = downgrade},
    {.name = "enable",
     .usage = "<TARGET_VERSION>",
     .brief = "Lower the cluster version by one minor version",
     .details = "Lower the cluster version by one minor version, so that members can be replaced "
                "with servers of that version. Wait until `endpoint status` shows the new storage "
                "version on every member.\n\n"
                "Examples:\n"
                "  etcd-ctl downgrade enable 3.6",
     .run = downgrade},
    {.name = "validate",
     .usage = "<TARGET_VERSION>",
     .brief = "Check that a downgrade is possible",
     .details = "Check that the cluster can be downgraded to a version. Nothing is changed.\n\n"
                "Examples:\n"
                "  etcd-ctl downgrade validate 3.6",
     .run = downgrade},
};

const struct cli_command ctl_downgrade_command = {
    .name = "downgrade",
    .brief = "Prepare the cluster for an older server version",
    .group = CTL_GROUP_CLUSTER,
    .subs = SUBS,
    .sub_count = sizeof SUBS / sizeof *SUBS,
};
