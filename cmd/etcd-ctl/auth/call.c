/* Requests of the Auth service, from one flat description. */
#include "auth.h"

#include <strings.h>

#include "base/assert.h"
#include "pb/pack.h"

enum { REQUEST_BYTES_MAX = 128 };

/* Returns the field `name` of a message; NULL if it has none. */
static void *field_of(ProtobufCMessage *m, const char *name)
{
    const ProtobufCFieldDescriptor *f =
        protobuf_c_message_descriptor_get_field_by_name(m->descriptor, name);
    return f == NULL ? NULL : (char *)m + f->offset;
}

/* Sets a field that holds a pointer, if the message has it and `value` is not NULL. */
static void set_pointer(ProtobufCMessage *m, const char *name, const void *value)
{
    void *field = field_of(m, name);
    if (field != NULL && value != NULL) memcpy(field, &value, sizeof value);
}

static void set_bytes(ProtobufCMessage *m, const char *name, struct bytes value)
{
    ProtobufCBinaryData *field = field_of(m, name);
    if (field != NULL) *field = pb_binary(value);
}

int auth_call(struct ctl *ctl, const struct auth_request *q, void *response, int *rc,
              struct errmsg *em)
{
    const ProtobufCMethodDescriptor *method = protobuf_c_service_descriptor_get_method_by_name(
        &etcdserverpb__auth__descriptor, q->method);
    ASSERT(method != NULL);
    _Alignas(ProtobufCMessage) uint8_t room[REQUEST_BYTES_MAX];
    ASSERT(method->input->sizeof_message <= sizeof room);
    ProtobufCMessage *m = (ProtobufCMessage *)room;
    protobuf_c_message_init(method->input, m);
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    Authpb__Permission perm = AUTHPB__PERMISSION__INIT;
    options.no_password = q->no_password;
    perm.permtype = (Authpb__Permission__Type)q->type;
    set_bytes(&perm.base, "key", q->key);
    set_bytes(&perm.base, "range_end", q->range_end);
    set_pointer(m, "name", q->user != NULL ? q->user : q->role);
    set_pointer(m, "user", q->user);
    set_pointer(m, "role", q->role);
    set_pointer(m, "password", q->password);
    set_pointer(m, "hashedPassword", q->hash_base64);
    set_pointer(m, "options", &options);
    set_pointer(m, "perm", &perm);
    set_bytes(m, "key", q->key);
    set_bytes(m, "range_end", q->range_end);

    /* As upstream has it, only enable, disable and status have a timeout by default. */
    struct ctl_rpc rpc = {.no_timeout = strncmp(q->method, "Auth", 4) != 0};
    void *answer = ctl_call(ctl, &rpc, m, em);
    if (response != NULL) memcpy(response, &answer, sizeof answer);
    if (rc != NULL) *rc = rpc.rc;
    return answer == NULL ? CLI_ERROR : CLI_OK;
}

int auth_change(struct ctl *ctl, struct cli_call *call, const struct auth_request *q,
                struct bytes sentence, struct errmsg *em)
{
    ProtobufCMessage *response = NULL;
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = auth_call(ctl, q, &response, NULL, em);
    return status == CLI_OK ? cli_print_auth_done(&ctl->printer, response, sentence, em) : status;
}

static bool is_of_users(const struct cli_call *call)
{
    return strcmp(call->group->name, "user") == 0;
}

int auth_need_name(const struct cli_call *call, struct auth_request *q, struct errmsg *em)
{
    const char *group = call->group->name;
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "%s %s command requires %s name as its argument", group,
                        call->command->name, group);
    *(is_of_users(call) ? &q->user : &q->role) = cli_text(call->args.items[0]);
    return CLI_OK;
}

int auth_add_or_delete(void *arg, struct cli_call *call, struct errmsg *em)
{
    const bool adds = strcmp(call->command->name, "add") == 0;
    struct auth_request q = {.method = is_of_users(call) ? "UserDelete"
                                       : adds            ? "RoleAdd"
                                                         : "RoleDelete"};
    const int status = auth_need_name(call, &q, em);
    if (status != CLI_OK) return status;
    return auth_change(arg, call, &q,
                       ctl_format(arg, "%.4s %s %s", q.method, cli_text(call->args.items[0]),
                                  adds ? "created" : "deleted"),
                       em);
}

int auth_list(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct auth_request q = {.method = is_of_users(call) ? "UserList" : "RoleList"};
    const void *r = NULL;
    if (call->args.count != 0)
        return cli_fail(em, CLI_BAD_ARGS, "%s list command requires no arguments",
                        call->group->name);
    int status = ctl_connect(ctl, call, em);
    if (status == CLI_OK) status = auth_call(ctl, &q, &r, NULL, em);
    if (status != CLI_OK) return status;
    return is_of_users(call) ? cli_print_users(&ctl->printer, r, em)
                             : cli_print_roles(&ctl->printer, r, em);
}

int auth_permission_type(struct bytes name)
{
    for (int type = 0; cli_permission_name(type) != NULL; type++) {
        const char *known = cli_permission_name(type);
        if (name.len == strlen(known) &&
            strncasecmp((const char *)name.data, known, name.len) == 0) {
            return type;
        }
    }
    return -1;
}
