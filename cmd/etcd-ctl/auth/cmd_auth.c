/* auth enable, disable, status; export and apply are in apply.c. */
#include "auth.h"

int auth_connect_alone(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    if (call->args.count == 0) return ctl_connect(ctl, call, em);
    return cli_fail(em, CLI_BAD_ARGS, "auth %s command does not accept any arguments",
                    call->command->name);
}

/* The role may exist already without being granted. */
static int grant_root_role(struct ctl *ctl, struct errmsg *em)
{
    int rc = 0;
    struct auth_request q = {.method = "RoleAdd", .role = "root"};
    int status = auth_call(ctl, &q, NULL, &rc, em);
    if (status != CLI_OK && rc != E_ROLE_ALREADY_EXIST) return status;
    q = (struct auth_request){.method = "UserGrantRole", .user = "root", .role = "root"};
    return auth_call(ctl, &q, NULL, NULL, em);
}

/* enable and disable. */
static int ctl_auth_switch(void *arg, struct cli_call *call, struct errmsg *em)
{
    const bool enables = strcmp(call->command->name, "enable") == 0;
    const struct auth_request q = {.method = enables ? "AuthEnable" : "AuthDisable"};
    struct ctl *ctl = arg;
    int rc = 0;
    int status = auth_connect_alone(ctl, call, em);
    if (status == CLI_OK) status = auth_call(ctl, &q, NULL, &rc, em);
    if (rc == E_ROOT_ROLE_NOT_EXIST) {
        status = grant_root_role(ctl, em);
        if (status == CLI_OK) status = auth_call(ctl, &q, NULL, NULL, em);
    }
    if (status == CLI_OK)
        cli_printf(&ctl->out, "Authentication %s\n", enables ? "Enabled" : "Disabled");
    return status;
}

static int ctl_auth_status(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct auth_request q = {.method = "AuthStatus"};
    struct ctl *ctl = arg;
    const Etcdserverpb__AuthStatusResponse *r = NULL;
    int status = auth_connect_alone(ctl, call, em);
    if (status == CLI_OK) status = auth_call(ctl, &q, &r, NULL, em);
    return status == CLI_OK ? cli_print_auth_status(&ctl->printer, r, em) : status;
}

static const struct cli_flag APPLY_ROWS[] = {{"dry-run", CLI_BOOL, 0,
                                              offsetof(struct auth_apply_values, dry_run), NULL,
                                              "print the changes without making them", NULL}};

static const struct cli_command SUBS[] = {
    {.name = "apply",
     .usage = "[options] <file>",
     .brief = "Create and update users and roles from JSON lines",
     .details = "Create and update users and roles from JSON lines; - is standard input.\n\n"
                "Each role in the file gets exactly its listed permissions, and each user exactly "
                "its listed roles. Other users and roles are not changed. A new user needs "
                "\"password\", \"password_hash\" or \"no_password\":true; otherwise it cannot log "
                "in until `user passwd` is run. The password of an existing user is kept.\n\n"
                "  {\"role\":\"app\",\"permissions\":[{\"type\":\"read\",\"key\":\"a\","
                "\"range_end\":\"b\"}]}\n"
                "  {\"user\":\"alice\",\"roles\":[\"app\"],\"password\":\"secret\"}\n\n"
                "Examples:\n"
                "  etcd-ctl --user=root auth apply --dry-run users.jsonl",
     .rows = APPLY_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct auth_apply_values),
     .run = ctl_auth_apply},
    {.name = "disable",
     .brief = "Disable authentication",
     .details = "Disable authentication. Users and roles are kept.\n\n"
                "Examples:\n"
                "  etcd-ctl --user=root auth disable",
     .run = ctl_auth_switch},
    {.name = "enable",
     .brief = "Enable authentication",
     .details = "Enable authentication. The user root must exist; it is granted the role root.\n\n"
                "Examples:\n"
                "  etcd-ctl user add root && etcd-ctl auth enable",
     .run = ctl_auth_switch},
    {.name = "export",
     .brief = "Print all roles and users as JSON lines",
     .details = "Print all roles and users as JSON lines for `auth apply`. Passwords are not "
                "included: no request returns them.\n\n"
                "Examples:\n"
                "  etcd-ctl --user=root auth export > users.jsonl",
     .exact = true, /* so that "auth e" still means "auth enable" */
     .run = ctl_auth_export},
    {.name = "status",
     .brief = "Show whether authentication is enabled",
     .details = "Show whether authentication is enabled, and the auth revision.\n\n"
                "Examples:\n"
                "  etcd-ctl auth status",
     .run = ctl_auth_status},
};

const struct cli_command ctl_auth_command = {
    .name = "auth",
    .brief = "Enable, disable and configure authentication",
    .group = CTL_GROUP_AUTH,
    .subs = SUBS,
    .sub_count = sizeof SUBS / sizeof *SUBS,
};
