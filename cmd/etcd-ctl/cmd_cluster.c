/* alarm list, alarm disarm, version. */
#include <string.h>

#include "base/err.h"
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

static const struct ctl_rpc ALARM = {.path = "/etcdserverpb.Maintenance/Alarm",
                                     .answer = &etcdserverpb__alarm_response__descriptor};

static int call_alarm(const struct ctl *ctl, struct client *c,
                      const Etcdserverpb__AlarmRequest *request, struct arena *arena,
                      Etcdserverpb__AlarmResponse **out, struct errmsg *em)
{
    ProtobufCMessage *answer = NULL;
    int status = ctl_call(ctl, c, &ALARM, &request->base, arena, &answer, em, NULL);
    *out = (void *)answer;
    return status;
}

int ctl_alarms(const struct ctl *ctl, struct client *c, struct arena *arena,
               Etcdserverpb__AlarmResponse **out, struct errmsg *em)
{
    Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
    request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET;
    return call_alarm(ctl, c, &request, arena, out, em);
}

static int ctl_alarm_list(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    Etcdserverpb__AlarmResponse *answer = NULL;
    if (call->args.count != 0)
        return cli_fail(em, CLI_BAD_ARGS, "alarm list command accepts no arguments");
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = ctl_alarms(ctl, ctl->client, &ctl->arena, &answer, em);
    return status == CLI_OK ? cli_print_alarms(&ctl->printer, answer, em) : status;
}

/* Clears the alarms of `list` one by one and gathers what was cleared in it. */
static int disarm_all(struct ctl *ctl, Etcdserverpb__AlarmResponse *list, struct errmsg *em)
{
    size_t done = 0;
    for (size_t i = 0; i < list->n_alarms; i++) {
        Etcdserverpb__AlarmRequest request = ETCDSERVERPB__ALARM_REQUEST__INIT;
        Etcdserverpb__AlarmResponse *answer = NULL;
        request.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
        request.memberid = list->alarms[i]->memberid;
        request.alarm = list->alarms[i]->alarm;
        int status = call_alarm(ctl, ctl->client, &request, &ctl->arena, &answer, em);
        if (status != CLI_OK) return status;
        /* One was asked for, so at most one comes back. */
        if (answer->n_alarms > 0) list->alarms[done++] = answer->alarms[0];
    }
    list->n_alarms = done;
    list->header = NULL;
    return CLI_OK;
}

static int ctl_alarm_disarm(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    Etcdserverpb__AlarmResponse *list = NULL;
    if (call->args.count != 0)
        return cli_fail(em, CLI_BAD_ARGS, "alarm disarm command accepts no arguments");
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = ctl_alarms(ctl, ctl->client, &ctl->arena, &list, em);
    if (status == CLI_OK) status = disarm_all(ctl, list, em);
    return status == CLI_OK ? cli_print_alarms(&ctl->printer, list, em) : status;
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_command ALARM_SUBS[] = {
    {.name = "disarm",
     .brief = "Clear all alarms",
     .details = "Clear all alarms. Remove the cause first, or the alarm is raised again.\n\n"
                "Examples:\n"
                "  etcd-ctl alarm disarm",
     .run = ctl_alarm_disarm},
    {.name = "list",
     .brief = "List all alarms",
     .details = "List all alarms.\n\n"
                "Examples:\n"
                "  etcd-ctl alarm list",
     .run = ctl_alarm_list},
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
