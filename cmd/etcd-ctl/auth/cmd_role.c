/* role add, delete, get, list, grant-permission, revoke-permission. */
#include "auth.h"

#include "cli/kv.h"

struct range_values {
    bool prefix;
    bool from_key;
};

static int ctl_role_get(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct auth_request q = {.method = "RoleGet"};
    const Etcdserverpb__AuthRoleGetResponse *r = NULL;
    int status = auth_need_name(call, &q, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = auth_call(ctl, &q, &r, NULL, em);
    return status == CLI_OK ? cli_print_role(&ctl->printer, q.role, r, em) : status;
}

/* ---- permissions ---- */

/* Reads KEY [END] from argument `first` on. An empty key stands for the least key. */
static int parse_range(struct ctl *ctl, const struct cli_call *call, size_t first,
                       struct auth_request *q, struct errmsg *em)
{
    const struct range_values *v = call->values;
    bool flagged = v->prefix || v->from_key;
    q->role = cli_text(call->args.items[0]);
    q->key = call->args.items[first];
    bool has_end = call->args.count > first + 1 && (q->key.len > 0 || !flagged);
    if (has_end && flagged) {
        return cli_fail(em, CLI_BAD_ARGS, "unexpected endkey argument with --%s flag",
                        v->prefix ? "prefix" : "from-key");
    }
    if (v->prefix && v->from_key) {
        return cli_fail(em, CLI_BAD_ARGS, "--from-key and --prefix flags are mutually exclusive");
    }
    if (has_end) q->range_end = call->args.items[first + 1];
    if (cli_widen(&q->key, v->prefix, v->from_key, &ctl->arena, &q->range_end) < 0)
        return cli_fail_rc(em, E_NOMEM);
    if (q->key.len == 0) q->key = bytes_of("", 1);
    return CLI_OK;
}

static int ctl_role_grant(void *arg, struct cli_call *call, struct errmsg *em)
{
    if (call->args.count < 3) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "role grant-permission command requires role name, permission type, and "
                        "key [endkey] as its argument");
    }
    struct auth_request q = {.method = "RoleGrantPermission",
                             .type = auth_permission_type(call->args.items[1])};
    if (q.type < 0) {
        return cli_fail(em, CLI_BAD_ARGS, "invalid permission type: %s",
                        cli_text(call->args.items[1]));
    }
    int status = parse_range(arg, call, 2, &q, em);
    if (status != CLI_OK) return status;
    return auth_change(arg, call, &q, ctl_format(arg, "Role %s updated", q.role), em);
}

static struct bytes revoked_sentence(struct ctl *ctl, const char *key, const struct auth_request *q)
{
    struct bytes end = q->range_end;
    if (end.len == 0) {
        return ctl_format(ctl, "Permission of key %s is revoked from role %s", key, q->role);
    }
    if (end.data[0] == 0) {
        return ctl_format(ctl, "Permission of range [%s, <open ended> is revoked from role %s", key,
                          q->role);
    }
    return ctl_format(ctl, "Permission of range [%s, %.*s) is revoked from role %s", key,
                      (int)end.len, (const char *)end.data, q->role);
}

static int ctl_role_revoke(void *arg, struct cli_call *call, struct errmsg *em)
{
    if (call->args.count < 2) {
        return cli_fail(
            em, CLI_BAD_ARGS,
            "role revoke-permission command requires role name and key [endkey] as its argument");
    }
    struct auth_request q = {.method = "RoleRevokePermission"};
    int status = parse_range(arg, call, 1, &q, em);
    if (status != CLI_OK) return status;
    return auth_change(arg, call, &q, revoked_sentence(arg, cli_text(call->args.items[1]), &q), em);
}

/* ---- command table ---- */

static const struct cli_flag RANGE_ROWS[] = {
    {"from-key", CLI_BOOL, 0, offsetof(struct range_values, from_key), NULL,
     "cover all keys from <key> on", NULL},
    {"prefix", CLI_BOOL, 0, offsetof(struct range_values, prefix), NULL,
     "cover all keys that begin with <key>", NULL}};

static const struct cli_command SUBS[] = {
    {.name = "add",
     .usage = "<name>",
     .brief = "Create a role",
     .details = "Create a role without permissions.\n\nExamples:\n  etcd-ctl role add app",
     .run = auth_add_or_delete},
    {.name = "delete",
     .usage = "<name>",
     .brief = "Delete a role",
     .details = "Delete a role and revoke it from all users.\n\n"
                "Examples:\n  etcd-ctl role delete app",
     .run = auth_add_or_delete},
    {.name = "get",
     .usage = "<name>",
     .brief = "Show the permissions of a role",
     .details = "Show the permissions of a role.\n\nExamples:\n  etcd-ctl role get app",
     .run = ctl_role_get},
    {.name = "grant-permission",
     .usage = "[options] <role> <read|write|readwrite> <key> [endkey]",
     .brief = "Grant a role access to a key or range",
     .details = "Grant a role access to a key, or to the range from <key> up to but excluding "
                "<endkey>.\n\n"
                "Examples:\n"
                "  etcd-ctl role grant-permission app readwrite /app/ --prefix",
     .rows = RANGE_ROWS,
     .row_count = 2,
     .values_bytes = sizeof(struct range_values),
     .run = ctl_role_grant},
    {.name = "list",
     .brief = "List all roles",
     .details = "List all roles.\n\nExamples:\n  etcd-ctl role list",
     .run = auth_list},
    {.name = "revoke-permission",
     .usage = "[options] <role> <key> [endkey]",
     .brief = "Revoke a permission from a role",
     .details = "Revoke a permission from a role. The key or range must be exactly the one that "
                "was granted.\n\n"
                "Examples:\n"
                "  etcd-ctl role revoke-permission app /app/ --prefix",
     .rows = RANGE_ROWS,
     .row_count = 2,
     .values_bytes = sizeof(struct range_values),
     .run = ctl_role_revoke},
};

const struct cli_command ctl_role_command = {
    .name = "role",
    .brief = "Manage roles and their permissions",
    .group = CTL_GROUP_AUTH,
    .subs = SUBS,
    .sub_count = sizeof SUBS / sizeof *SUBS,
};
