/* auth export and auth apply. The API has no transaction over users and roles, so apply validates
 * the whole file first and then makes one change after the other; running it again completes it,
 * except for the password_hash of a user who was added just before the failure. */
#include "auth.h"

#include <unistd.h>

#include "../keys/call.h"
#include "base/text.h"
#include "base/upstream.h"
#include "os/file_util.h"

enum { FILE_BYTES_MAX = 256 * 1024 * 1024, RANDOM_PASSWORD_BYTES = 24 };

/* ---- export ---- */

/* Prints each of the names, which are those of users or else of roles. */
static int export_each(struct ctl *ctl, bool users, char *const *names, size_t count,
                       struct errmsg *em)
{
    int status = CLI_OK;
    for (size_t i = 0; status == CLI_OK && i < count; i++) {
        const struct auth_request q = {
            .method = users ? "UserGet" : "RoleGet", .role = names[i], .user = names[i]};
        const void *r = NULL;
        status = auth_call(ctl, &q, &r, NULL, em);
        if (status == CLI_OK)
            status = users ? cli_print_user(&ctl->printer, names[i], r, em)
                           : cli_print_role(&ctl->printer, names[i], r, em);
    }
    return status;
}

int ctl_auth_export(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct auth_request q = {.method = "AuthStatus"};
    const Etcdserverpb__AuthStatusResponse *before = NULL;
    const Etcdserverpb__AuthStatusResponse *after = NULL;
    const Etcdserverpb__AuthRoleListResponse *roles = NULL;
    const Etcdserverpb__AuthUserListResponse *users = NULL;
    int status = auth_connect_alone(ctl, call, em);
    ctl->printer.format = CLI_JSONL;
    if (status == CLI_OK) status = auth_call(ctl, &q, &before, NULL, em);
    if (status == CLI_OK)
        status = auth_call(ctl, &(struct auth_request){.method = "RoleList"}, &roles, NULL, em);
    if (status == CLI_OK) status = export_each(ctl, false, roles->roles, roles->n_roles, em);
    if (status == CLI_OK)
        status = auth_call(ctl, &(struct auth_request){.method = "UserList"}, &users, NULL, em);
    if (status == CLI_OK) status = export_each(ctl, true, users->users, users->n_users, em);
    if (status == CLI_OK) status = auth_call(ctl, &q, &after, NULL, em);
    if (status != CLI_OK || before->authrevision == after->authrevision) return status;
    return cli_fail(em, CLI_ERROR, "users or roles changed during the export; run it again");
}

/* ---- apply ---- */

struct applying {
    struct ctl *ctl;
    struct alloc alloc; /* of the run's arena */
    bool dry_run;
    size_t change_count;
    struct errmsg *em;
};

/* Makes one change, unless this is a dry run, and prints it as `verb` and its objects. */
static int change(struct applying *a, const char *verb, const struct auth_request *q)
{
    struct cli_out *out = &a->ctl->out;
    int status = a->dry_run ? CLI_OK : auth_call(a->ctl, q, NULL, NULL, a->em);
    if (status != CLI_OK) return status;
    a->change_count++;
    const char *type = q->key.len > 0 && q->type >= 0 ? cli_permission_name(q->type) : NULL;
    const char *const names[] = {q->user, q->role, type};
    const struct bytes keys[] = {q->key, q->range_end};
    cli_put(out, verb);
    for (size_t i = 0; i < 3; i++) {
        if (names[i] == NULL) continue;
        cli_put(out, " ");
        cli_put_visible(out, bytes_str(names[i]));
    }
    for (size_t i = 0; i < 2 && keys[i].len > 0; i++) {
        cli_put(out, " ");
        cli_put_quoted(out, keys[i]);
    }
    cli_put(out, "\n");
    return CLI_OK;
}

/* Returns the rights that a list of permissions gives on exactly this range, as a type plus one: 1
 * read, 2 write, 3 both. A role can hold a range more than once. */
static int rights_on(const struct buf *list, const struct auth_permission *range)
{
    const struct auth_permission *p = (const void *)list->data;
    int rights = 0;
    for (size_t i = 0; i < list->len / sizeof *p; i++) {
        bool same = bytes_eq(p[i].key, range->key) && bytes_eq(p[i].range_end, range->range_end);
        if (same && cli_permission_name(p[i].type) != NULL) rights |= p[i].type + 1;
    }
    return rights;
}

static bool shares_key(const struct buf *list, const struct auth_permission *range)
{
    const struct auth_permission *p = (const void *)list->data;
    size_t count = 0;
    for (size_t i = 0; i < list->len / sizeof *p; i++) {
        if (bytes_eq(p[i].key, range->key))
            count += bytes_eq(p[i].range_end, range->range_end) ? 1 : 2;
    }
    return count > 1;
}

/* A grant reliably replaces only a permission that is alone at its key. */
static int match_range(struct applying *a, const struct auth_line *l, const struct buf *held,
                       const struct auth_permission *range)
{
    int has = rights_on(held, range);
    int wants = rights_on(&l->permissions, range);
    struct auth_request q = {.method = "RoleRevokePermission",
                             .role = l->role,
                             .type = -1,
                             .key = range->key,
                             .range_end = range->range_end};
    const bool hidden = has != 0 && has != wants &&
                        (shares_key(held, range) || shares_key(&l->permissions, range));
    int status = (has & ~wants) != 0 || hidden ? change(a, "role revoke-permission", &q) : CLI_OK;
    if (status != CLI_OK || has == wants || wants == 0) return status;
    q.method = "RoleGrantPermission";
    q.type = wants - 1;
    return change(a, "role grant-permission", &q);
}

/* Visits each range once, the wanted ones first, so that access that moves to another range is
 * granted before the old one is revoked. */
static int match_permissions(struct applying *a, const struct auth_line *l, const struct buf *held)
{
    struct buf seen;
    buf_init(&seen, &a->alloc, FILE_BYTES_MAX);
    const struct buf *const lists[] = {&l->permissions, held};
    int status = CLI_OK;
    for (size_t k = 0; k < 2; k++) {
        const struct auth_permission *p = (const void *)lists[k]->data;
        for (size_t i = 0; status == CLI_OK && i < lists[k]->len / sizeof *p; i++) {
            if (rights_on(&seen, &p[i]) != 0) continue;
            status = buf_put(&seen, &p[i], sizeof *p) < 0 ? cli_fail_rc(a->em, E_NOMEM)
                                                          : match_range(a, l, held, &p[i]);
        }
    }
    return status;
}

static int apply_role(struct applying *a, const struct auth_line *l)
{
    struct auth_request q = {.method = "RoleGet", .role = l->role};
    const Etcdserverpb__AuthRoleGetResponse *r = NULL;
    int rc = 0;
    int status = auth_call(a->ctl, &q, &r, &rc, a->em);
    q.method = "RoleAdd";
    if (rc == E_ROLE_NOT_FOUND) status = change(a, "role add", &q);
    if (status != CLI_OK || strcmp(l->role, "root") == 0) return status;
    struct buf held;
    buf_init(&held, &a->alloc, FILE_BYTES_MAX);
    for (size_t i = 0; r != NULL && i < r->n_perm; i++) {
        const Authpb__Permission *p = r->perm[i];
        const struct auth_permission one = {(int)p->permtype, bytes_of(p->key.data, p->key.len),
                                            bytes_of(p->range_end.data, p->range_end.len)};
        if (buf_put(&held, &one, sizeof one) < 0) {
            return cli_fail_rc(a->em, E_NOMEM);
        }
    }
    return match_permissions(a, l, &held);
}

/* Returns NULL without memory. */
static const char *base64_of(struct applying *a, struct bytes raw)
{
    struct buf text;
    buf_init(&text, &a->alloc, FILE_BYTES_MAX);
    bool ok = text_put_base64(&text, raw) == 0 && buf_put_u8(&text, 0) == 0;
    return ok ? (const char *)text.data : NULL;
}

/* A server before 3.5 ignores the hash in UserChangePassword, and so sets an empty password. */
static int check_hash_support(struct applying *a)
{
    struct ctl_rpc rpc = {.no_timeout = true}; /* as the other requests of apply */
    const Etcdserverpb__StatusResponse *r = ctl_status(a->ctl, &rpc, a->em);
    if (r == NULL) return CLI_ERROR;
    const etcd_version version = etcd_version_parse(bytes_str(r->version));
    if (version < ETCD_VERSION_MIN || version >= ETCD_VERSION(3, 5)) return CLI_OK;
    return cli_fail(a->em, CLI_ERROR,
                    "\"password_hash\" needs etcd 3.5 or later, but the server is %u.%u.x; "
                    "use \"password\"",
                    etcd_version_major(version), etcd_version_minor(version));
}

/* UserAdd always sets a password, even an empty one, so a user without a given password gets one
 * that nobody knows. Only UserChangePassword accepts a hash. */
static int add_user(struct applying *a, const struct auth_line *l)
{
    uint8_t random[RANDOM_PASSWORD_BYTES];
    /* Not os_rand: every start of the program would load libsodium for it. */
    if (getentropy(random, sizeof random) != 0)
        return cli_fail(a->em, CLI_ERROR, "the system has no random source");
    struct auth_request q = {.method = "UserAdd", .user = l->user, .no_password = l->no_password};
    q.password = l->password != NULL ? l->password : base64_of(a, bytes_of(random, sizeof random));
    const char *hash = base64_of(a, bytes_str(l->password_hash != NULL ? l->password_hash : ""));
    if (q.password == NULL || hash == NULL) {
        return cli_fail_rc(a->em, E_NOMEM);
    }
    int status = change(a, "user add", &q);
    if (l->password != NULL || l->no_password) return status;
    const char *advice = " has no password in the file; set one with `user passwd`\n";
    if (status != CLI_OK && (l->password_hash == NULL || key_write_refused(a->ctl->error->code)))
        return status;
    if (l->password_hash != NULL) {
        q = (struct auth_request){
            .method = "UserChangePassword", .user = l->user, .hash_base64 = hash};
        if (status == CLI_OK) status = change(a, "user passwd", &q);
        if (status == CLI_OK) return CLI_OK;
        advice = " may exist without its password; run `user delete` before you apply again\n";
    }
    cli_printf(&a->ctl->err, "user %s%s", ctl_quoted(bytes_str(l->user)).text, advice);
    return status;
}

static bool contains(char *const *names, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(names[i], name) == 0) return true;
    }
    return false;
}

static int apply_user(struct applying *a, const struct auth_line *l)
{
    static const Etcdserverpb__AuthUserGetResponse NONE =
        ETCDSERVERPB__AUTH_USER_GET_RESPONSE__INIT;
    struct auth_request q = {.method = "UserGet", .user = l->user};
    const Etcdserverpb__AuthUserGetResponse *r = NULL;
    char *const *wanted = (const void *)l->roles.data;
    size_t count = l->roles.len / sizeof(char *);
    int rc = 0;
    int status = auth_call(a->ctl, &q, &r, &rc, a->em);
    if (rc == E_USER_NOT_FOUND) {
        status = l->password_hash != NULL ? check_hash_support(a) : CLI_OK;
        if (status == CLI_OK) status = add_user(a, l);
    }
    if (r == NULL) r = &NONE;
    q.method = "UserGrantRole";
    for (size_t i = 0; status == CLI_OK && i < count; i++) {
        q.role = wanted[i];
        if (!contains(r->roles, r->n_roles, q.role)) status = change(a, "user grant-role", &q);
    }
    q.method = "UserRevokeRole";
    for (size_t i = 0; status == CLI_OK && i < r->n_roles; i++) {
        q.role = r->roles[i];
        if (!contains(wanted, count, q.role)) status = change(a, "user revoke-role", &q);
    }
    return status;
}

static bool file_has_role(const struct auth_line *lines, size_t count, const char *role)
{
    for (size_t i = 0; i < count; i++) {
        if (lines[i].role != NULL && strcmp(lines[i].role, role) == 0) return true;
    }
    return strcmp(role, "root") == 0;
}

static int check_roles_exist(struct applying *a, const struct auth_line *lines, size_t count)
{
    const Etcdserverpb__AuthRoleListResponse *r = NULL;
    int status = auth_call(a->ctl, &(struct auth_request){.method = "RoleList"}, &r, NULL, a->em);
    for (size_t i = 0; status == CLI_OK && i < count; i++) {
        char *const *roles = (const void *)lines[i].roles.data;
        for (size_t k = 0; k < lines[i].roles.len / sizeof(char *); k++) {
            if (contains(r->roles, r->n_roles, roles[k])) continue;
            if (file_has_role(lines, count, roles[k])) continue;
            return cli_fail(a->em, CLI_BAD_INPUT,
                            "line %zu: role \"%s\" is neither in the file nor in the cluster",
                            lines[i].number, roles[k]);
        }
    }
    return status;
}

/* Roles come first, since users refer to them. */
static int apply_lines(struct applying *a, const struct auth_line *lines, size_t count)
{
    int status = check_roles_exist(a, lines, count);
    for (int users = 0; users < 2; users++) {
        for (size_t i = 0; status == CLI_OK && i < count; i++) {
            if ((lines[i].user != NULL) != users) continue;
            status = users ? apply_user(a, &lines[i]) : apply_role(a, &lines[i]);
            if (status != CLI_OK) errmsg_prefix(a->em, "line %zu", lines[i].number);
        }
    }
    if (status != CLI_OK) return status;
    (void)cli_out_flush(&a->ctl->out);
    cli_printf(&a->ctl->err, "changes %s: %zu\n", a->dry_run ? "to make" : "made", a->change_count);
    return CLI_OK;
}

int ctl_auth_apply(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct auth_apply_values *v = call->values;
    struct applying a = {ctl, arena_alloc(&ctl->arena), v->dry_run, 0, em};
    struct buf text;
    struct buf lines;
    if (call->args.count != 1) {
        return cli_fail(em, CLI_BAD_ARGS, "auth apply command requires a file as its argument");
    }
    buf_init(&text, &a.alloc, FILE_BYTES_MAX);
    buf_init(&lines, &a.alloc, FILE_BYTES_MAX);
    const char *path = cli_text(call->args.items[0]);
    int rc = strcmp(path, "-") == 0 ? file_read_fd(STDIN_FILENO, &text, em)
                                    : ctl_read_file(path, &text, em);
    if (rc == E_TOOBIG)
        errmsg_set(em, "%s is larger than %d MiB, the limit",
                   strcmp(path, "-") == 0 ? "standard input" : path, FILE_BYTES_MAX >> 20);
    if (rc < 0) return CLI_ERROR;
    int status = auth_file_parse(buf_bytes(&text), &lines, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    return apply_lines(&a, (const void *)lines.data, lines.len / sizeof(struct auth_line));
}
