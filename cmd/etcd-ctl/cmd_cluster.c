/* alarm list, alarm disarm, version. */
#include <string.h>

#include "ctl.h"

static int ctl_version(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    (void)em;
    cli_printf(&ctl->out, "%s version: %s\nAPI version: %s\n", call->program->name, CTL_VERSION,
               UPSTREAM_API_VERSION);
    return CLI_OK;
}

/* --- alarms -------------------------------------------------------------------------------------- */

Etcdserverpb__AlarmResponse *ctl_alarms(struct ctl *ctl, struct ctl_rpc *rpc, struct errmsg *em)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
    return ctl_call(ctl, rpc, &request.base, em);
}

/* Clears the alarms of `list` one by one and gathers what was cleared in it. */
static int disarm_all(struct ctl *ctl, Etcdserverpb__AlarmResponse *list, struct errmsg *em)
{
    size_t done = 0;
    for (size_t i = 0; i < list->n_alarms; i++) {
        Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
        request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
        request.memberid = list->alarms[i]->memberid;
        request.alarm = list->alarms[i]->alarm;
        const Etcdserverpb__AlarmResponse *answer = ctl_call(ctl, NULL, &request.base, em);
        if (answer == NULL) return CLI_ERROR;
        /* One was asked for, so at most one comes back. */
        if (answer->n_alarms > 0) list->alarms[done++] = answer->alarms[0];
    }
    list->n_alarms = done;
    list->header = NULL;
    return CLI_OK;
}

/* Both subcommands. */
static int ctl_alarm(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const char *verb = call->command->name;
    if (call->args.count != 0)
        return cli_fail(em, CLI_BAD_ARGS, "alarm %s command accepts no arguments", verb);
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    Etcdserverpb__AlarmResponse *list = ctl_alarms(ctl, NULL, em);
    if (list == NULL) return CLI_ERROR;
    if (strcmp(verb, "disarm") == 0) status = disarm_all(ctl, list, em);
    return status == CLI_OK ? cli_print_alarms(&ctl->printer, list, em) : status;
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_command ALARM_SUBS[] = {
    {.name = "disarm",
     .brief = "Clear all alarms",
     .details = "Clear all alarms. Remove the cause first, or the alarm is raised again; `doctor` "
                "shows the cause.\n\n"
                "Examples:\n"
                "  etcd-ctl alarm disarm",
     .run = ctl_alarm},
    {.name = "list",
     .brief = "List all alarms",
     .details =
         "List all alarms. NOSPACE means that a member's quota or disk is full, and CORRUPT that "
         "the members' data differs. While an alarm is active, the cluster refuses puts.\n\n"
         "Examples:\n"
         "  etcd-ctl alarm list",
     .run = ctl_alarm},
};

const struct cli_command ctl_alarm_command = {
    .name = "alarm",
    .brief = "List or clear alarms",
    .group = CTL_GROUP_CLUSTER,
    .subs = ALARM_SUBS,
    .sub_count = sizeof ALARM_SUBS / sizeof *ALARM_SUBS,
};

const struct cli_command ctl_version_command = {
    .name = "version",
    .brief = "Print the version",
    .group = CTL_GROUP_UTILITY,
    .run = ctl_version,
};
