/* user add, delete, get, list, passwd, grant-role, revoke-role. */
#include "auth.h"

struct user_values {
    bool interactive;
    bool no_password;
    bool detail;
    struct bytes new_password, new_password_file;
};

/* ---- passwords ---- */

static const char EMPTY[] = "empty password";

/* Refuses a line that a login prompt would not take as it is. */
static int ask_once(struct ctl *ctl, struct bytes prompt, struct bytes *out, struct errmsg *em)
{
    const int status = ctl_ask_secret(ctl, prompt, out, em);
    if (status != CLI_OK) return status;
    if (ctl_trim(*out).len == 0) return cli_fail(em, CLI_BAD_ARGS, "%s", EMPTY);
    if (ctl_trim(*out).len == out->len) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS,
                    "the password begins or ends with white space; remove that, or give the "
                    "password with --new-password-file");
}

static int ask_twice(struct ctl *ctl, const char *user, struct bytes *out, struct errmsg *em)
{
    struct bytes again = BYTES_EMPTY;
    int status = ask_once(ctl, ctl_format(ctl, "Password of %s: ", user), out, em);
    if (status != CLI_OK) return status;
    struct bytes prompt = ctl_format(ctl, "Type password of %s again for confirmation: ", user);
    status = ctl_ask_secret(ctl, prompt, &again, em);
    if (status != CLI_OK || bytes_eq(*out, again)) return status;
    return cli_fail(em, CLI_BAD_ARGS, "given passwords are different");
}

static int read_password(struct ctl *ctl, struct cli_call *call, struct auth_request *q,
                         struct errmsg *em)
{
    const struct user_values *v = call->values;
    struct bytes password = BYTES_EMPTY;
    int status = CLI_OK;
    if (ctl_flag_given(call, "new-password-file")) {
        status = ctl_read_password(ctl, "--new-password-file", cli_text(v->new_password_file),
                                   &password, em);
    } else if (v->interactive) {
        status = ask_twice(ctl, q->user, &password, em);
    } else {
        status = ask_once(ctl, BYTES_EMPTY, &password, em);
    }
    if (status != CLI_OK) return status;
    q->password = cli_text(password);
    if (strncmp(q->password, "\xef\xbb\xbf", 3) == 0)
        cli_warn(&ctl->err,
                 "the password starts with a byte order mark (BOM), which becomes a part of it");
    return CLI_OK;
}

static int choose_password(struct ctl *ctl, struct cli_call *call, struct auth_request *q,
                           struct errmsg *em)
{
    const char *colon = strchr(q->user, ':');
    const struct user_values *v = call->values;
    if ((v->no_password && v->new_password.len > 0) ||
        (ctl_flag_given(call, "new-password-file") &&
         (v->no_password || v->new_password.len > 0 || colon != NULL))) {
        return cli_fail(em, CLI_BAD_ARGS,
                        "give only one of --new-password-file, "
                        "--new-user-password, --no-password and NAME:PASSWORD");
    }
    if (v->no_password) return CLI_OK;
    if (v->new_password.len > 0) {
        q->password = cli_text(v->new_password);
        return CLI_OK;
    }
    if (colon == NULL) return read_password(ctl, call, q, em);
    ctl_hide_argument(ctl, q->user);
    if (colon == q->user) return cli_fail(em, CLI_BAD_ARGS, "empty user name is not allowed");
    if (colon[1] == '\0') return cli_fail(em, CLI_BAD_ARGS, "%s", EMPTY);
    q->password = colon + 1;
    q->user = cli_text(ctl_format(ctl, "%.*s", (int)(colon - q->user), q->user));
    return CLI_OK;
}

/* ---- commands ---- */

static int ctl_user_add(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct user_values *v = call->values;
    struct auth_request q = {.method = "UserAdd", .no_password = v->no_password};
    int status = auth_need_name(call, &q, em);
    if (status == CLI_OK) status = choose_password(arg, call, &q, em);
    if (status != CLI_OK) return status;
    return auth_change(arg, call, &q, ctl_format(arg, "User %s created", q.user), em);
}

static int ctl_user_passwd(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct auth_request q = {.method = "UserChangePassword"};
    int status = auth_need_name(call, &q, em);
    if (status == CLI_OK) status = read_password(arg, call, &q, em);
    if (status != CLI_OK) return status;
    return auth_change(arg, call, &q, bytes_str("Password updated"), em);
}

static int print_detail(struct ctl *ctl, const char *user,
                        const Etcdserverpb__AuthUserGetResponse *r, struct errmsg *em)
{
    bool jsonl = ctl->printer.format == CLI_JSONL;
    int status = jsonl ? cli_print_user(&ctl->printer, user, r, em) : CLI_OK;
    if (!jsonl) cli_printf_visible(&ctl->out, "User: %s\n", user);
    for (size_t i = 0; i < r->n_roles && status == CLI_OK; i++) {
        const struct auth_request q = {.method = "RoleGet", .role = r->roles[i]};
        const Etcdserverpb__AuthRoleGetResponse *role = NULL;
        if (!jsonl) cli_put(&ctl->out, "\n");
        status = auth_call(ctl, &q, &role, NULL, em);
        if (status == CLI_OK) status = cli_print_role(&ctl->printer, q.role, role, em);
    }
    return status;
}

static int ctl_user_get(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct user_values *v = call->values;
    const Etcdserverpb__AuthUserGetResponse *r = NULL;
    struct auth_request q = {.method = "UserGet"};
    int status = auth_need_name(call, &q, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = auth_call(ctl, &q, &r, NULL, em);
    if (status != CLI_OK) return status;
    return v->detail ? print_detail(ctl, q.user, r, em)
                     : cli_print_user(&ctl->printer, q.user, r, em);
}

/* grant-role and revoke-role. */
static int ctl_user_role(void *arg, struct cli_call *call, struct errmsg *em)
{
    const bool grants = strcmp(call->command->name, "grant-role") == 0;
    if (call->args.count != 2)
        return cli_fail(em, CLI_BAD_ARGS,
                        "user %s requires user name and role name as its argument",
                        call->command->name);
    const struct auth_request q = {.method = grants ? "UserGrantRole" : "UserRevokeRole",
                                   .user = cli_text(call->args.items[0]),
                                   .role = cli_text(call->args.items[1])};
    struct bytes done = ctl_format(arg, "Role %s is %s user %s", q.role,
                                   grants ? "granted to" : "revoked from", q.user);
    return auth_change(arg, call, &q, done, em);
}

/* ---- command table ---- */

#define VALUE(field) offsetof(struct user_values, field)

/* The first two rows are also those of `user passwd`. */
static const struct cli_flag ADD_ROWS[] = {
    {"interactive", CLI_BOOL, 0, VALUE(interactive), "true",
     "prompt for the password; if false, read one line from standard input", NULL},
    {"new-password-file", CLI_STRING, 0, VALUE(new_password_file), NULL,
     "read the password from the first line of this file, as --password-file does", NULL},
    {"new-user-password", CLI_STRING, 0, VALUE(new_password), NULL, "password of the new user",
     NULL},
    {"no-password", CLI_BOOL, 0, VALUE(no_password), NULL,
     "create a user that is identified only by a certificate's CommonName", NULL}};

static const struct cli_flag GET_ROWS[] = {
    {"detail", CLI_BOOL, 0, VALUE(detail), NULL, "show the permissions of each role", NULL}};

static const struct cli_command SUBS[] = {
    {.name = "add",
     .usage = "<name>[:<password>] [options]",
     .brief = "Create a user",
     .details = "Create a user. The password is prompted for unless it is given, and must not be "
                "empty. For a user who has only a certificate, give --no-password.\n\n"
                "Examples:\n"
                "  etcd-ctl user add alice\n"
                "  etcd-ctl user add alice --new-password-file password.txt",
     .rows = ADD_ROWS,
     .row_count = 4,
     .values_bytes = sizeof(struct user_values),
     .run = ctl_user_add},
    {.name = "delete",
     .usage = "<name>",
     .brief = "Delete a user",
     .details = "Delete a user.\n\nExamples:\n  etcd-ctl user delete alice",
     .run = auth_add_or_delete},
    {.name = "get",
     .usage = "<name> [options]",
     .brief = "Show the roles of a user",
     .details = "Show the roles of a user.\n\nExamples:\n  etcd-ctl user get alice --detail",
     .rows = GET_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct user_values),
     .run = ctl_user_get},
    {.name = "grant-role",
     .usage = "<user> <role>",
     .brief = "Grant a role to a user",
     .details = "Grant a role to a user.\n\nExamples:\n  etcd-ctl user grant-role alice app",
     .run = ctl_user_role},
    {.name = "list",
     .brief = "List all users",
     .details = "List all users.\n\nExamples:\n  etcd-ctl user list",
     .run = auth_list},
    {.name = "passwd",
     .usage = "<name> [options]",
     .brief = "Change the password of a user",
     .details = "Change the password of a user. A user who was added with --no-password cannot "
                "get one.\n\nExamples:\n  etcd-ctl user passwd alice",
     .rows = ADD_ROWS,
     .row_count = 2,
     .values_bytes = sizeof(struct user_values),
     .run = ctl_user_passwd},
    {.name = "revoke-role",
     .usage = "<user> <role>",
     .brief = "Revoke a role from a user",
     .details = "Revoke a role from a user.\n\nExamples:\n  etcd-ctl user revoke-role alice app",
     .run = ctl_user_role},
};

const struct cli_command ctl_user_command = {
    .name = "user",
    .brief = "Manage users",
    .group = CTL_GROUP_AUTH,
    .subs = SUBS,
    .sub_count = sizeof SUBS / sizeof *SUBS,
};
