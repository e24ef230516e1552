/* Users, roles and the state of authentication. */
#include "print/print_auth.h"

#include "pb/wire.h"
#include "print/print_int.h"

const char *cli_permission_name(int type)
{
    static const char *const NAMES[] = {"read", "write", "readwrite"};
    return type >= 0 && type < 3 ? NAMES[type] : NULL;
}

/* Prints {"header":..., "NAME":[texts]}, without the array if it is empty. */
static int json_names(struct cli_printer *p, const Etcdserverpb__ResponseHeader *header,
                      const char *name, char *const *texts, size_t count)
{
    struct json j = json__open(p->out);
    json__header(&j, header, false);
    json__texts(&j, name, texts, count);
    json__close_line(&j);
    return CLI_OK;
}

int cli_print_auth_done(struct cli_printer *p, const ProtobufCMessage *response,
                        struct bytes sentence, struct errmsg *em)
{
    const Etcdserverpb__ResponseHeader *header;
    memcpy(&header, (const char *)response + response->descriptor->fields[0].offset, sizeof header);
    switch (p->format) {
    case CLI_SIMPLE:
        cli_put_shown(p->out, sentence);
        cli_put(p->out, "\n");
        return CLI_OK;
    case CLI_JSON: return json_names(p, header, "", NULL, 0);
    case CLI_JSONL: {
        struct json_writer w = cli_json_begin(p->out);
        json_put_text(&w, "result", sentence);
        cli_json_end(p->out, &w);
        return CLI_OK;
    }
    case CLI_FIELDS: fields__header(p, header); return CLI_OK;
    case CLI_PROTOBUF: return cli__protobuf(p, response, em);
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_print_auth_status(struct cli_printer *p, const Etcdserverpb__AuthStatusResponse *r,
                          struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
        cli_printf(p->out, "Authentication Status: %s\nAuthRevision: %llu\n",
                   r->enabled ? "true" : "false", (unsigned long long)r->authrevision);
        return CLI_OK;
    case CLI_JSON: {
        struct json j = json__open(p->out);
        json__header(&j, r->header, false);
        json__true(&j, "enabled", r->enabled);
        json__uint(&j, "authRevision", r->authrevision);
        json__close_line(&j);
        return CLI_OK;
    }
    case CLI_JSONL: {
        struct json_writer w = cli_json_begin(p->out);
        json_put_bool(&w, "enabled", r->enabled);
        json_put_uint(&w, "auth_revision", r->authrevision);
        cli_json_end(p->out, &w);
        return CLI_OK;
    }
    case CLI_PROTOBUF: return cli__protobuf(p, &r->base, em);
    case CLI_FIELDS:
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

/* ---- lists ---- */

/* Prints a name on each line: as it is, or in jsonl as the member `kind`. */
static int name_lines(struct cli_printer *p, const char *kind, char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (p->format == CLI_SIMPLE) {
            cli_put_visible(p->out, bytes_str(names[i]));
            cli_put(p->out, "\n");
        } else {
            struct json_writer w = cli_json_begin(p->out);
            json_put_str(&w, kind, names[i]);
            cli_json_end(p->out, &w);
        }
    }
    return CLI_OK;
}

int cli_print_users(struct cli_printer *p, const Etcdserverpb__AuthUserListResponse *r,
                    struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
    case CLI_JSONL: return name_lines(p, "user", r->users, r->n_users);
    case CLI_JSON: return json_names(p, r->header, "users", r->users, r->n_users);
    case CLI_PROTOBUF: return cli__protobuf(p, &r->base, em);
    case CLI_FIELDS:
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_print_roles(struct cli_printer *p, const Etcdserverpb__AuthRoleListResponse *r,
                    struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
    case CLI_JSONL: return name_lines(p, "role", r->roles, r->n_roles);
    case CLI_JSON: return json_names(p, r->header, "roles", r->roles, r->n_roles);
    case CLI_PROTOBUF: return cli__protobuf(p, &r->base, em);
    case CLI_FIELDS:
        fields__header(p, r->header);
        cli_put(p->out, "\"Roles\" :");
        for (size_t i = 0; i < r->n_roles; i++) {
            cli_put(p->out, " ");
            cli_put_quoted(p->out, bytes_str(r->roles[i]));
        }
        cli_put(p->out, "\n");
        return CLI_OK;
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

/* ---- one user ---- */

int cli_print_user(struct cli_printer *p, const char *name,
                   const Etcdserverpb__AuthUserGetResponse *r, struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
        cli_put(p->out, "User: ");
        cli_put_shown(p->out, bytes_str(name));
        cli_put(p->out, "\nRoles:");
        for (size_t i = 0; i < r->n_roles; i++) {
            cli_put(p->out, " ");
            cli_put_visible(p->out, bytes_str(r->roles[i]));
        }
        cli_put(p->out, "\n");
        return CLI_OK;
    case CLI_JSON: return json_names(p, r->header, "roles", r->roles, r->n_roles);
    case CLI_JSONL: {
        struct json j = json__open(p->out);
        json__text(&j, "user", name);
        json__all_texts(&j, "roles", r->roles, r->n_roles);
        json__close_line(&j);
        return CLI_OK;
    }
    case CLI_PROTOBUF: return cli__protobuf(p, &r->base, em);
    case CLI_FIELDS:
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

/* ---- one role ---- */

static bool is_open_end(struct bytes end)
{
    return end.len == 1 && end.data[0] == 0;
}

/* Returns whether [key, end) is exactly the keys that begin with `key`. */
static bool is_prefix_range(struct bytes key, struct bytes end)
{
    size_t len = key.len;
    while (len > 0 && key.data[len - 1] == 0xff) {
        len--;
    }
    if (len == 0) return key.len > 0 && is_open_end(end);
    return end.len == len && memcmp(key.data, end.data, len - 1) == 0 &&
           end.data[len - 1] == key.data[len - 1] + 1;
}

static void simple_permission(struct cli_out *out, struct bytes key, struct bytes end)
{
    cli_put(out, end.len == 0 ? "\t" : "\t[");
    cli_put_shown(out, key);
    if (is_open_end(end)) {
        cli_put(out, ", <open ended>");
    } else if (end.len > 0) {
        cli_put(out, ", ");
        cli_put_shown(out, end);
        cli_put(out, ")");
    }
    if (is_prefix_range(key, end)) {
        cli_put(out, " (prefix ");
        cli_put_shown(out, key);
        cli_put(out, ")");
    }
    cli_put(out, "\n");
}

static void simple_role(struct cli_out *out, const char *name,
                        const Etcdserverpb__AuthRoleGetResponse *r)
{
    cli_put(out, "Role ");
    cli_put_visible(out, bytes_str(name));
    cli_put(out, "\n");
    for (int right = AUTHPB__PERMISSION__TYPE__READ; right <= AUTHPB__PERMISSION__TYPE__WRITE;
         right++) {
        cli_put(out, right == AUTHPB__PERMISSION__TYPE__READ ? "KV Read:\n" : "KV Write:\n");
        if (r->n_perm == 0 && strcmp(name, "root") == 0) cli_put(out, "\t[, <open ended>\n");
        for (size_t i = 0; i < r->n_perm; i++) {
            const Authpb__Permission *q = r->perm[i];
            if ((int)q->permtype != right && q->permtype != AUTHPB__PERMISSION__TYPE__READWRITE) {
                continue;
            }
            simple_permission(out, cli__bytes(q->key), cli__bytes(q->range_end));
        }
    }
}

static void json_role(struct cli_out *out, const Etcdserverpb__AuthRoleGetResponse *r)
{
    struct json j = json__open(out);
    json__header(&j, r->header, false);
    if (r->n_perm > 0) json_begin_array(&j.w, "perm");
    for (size_t i = 0; i < r->n_perm; i++) {
        json_begin_object(&j.w, NULL);
        json__int(&j, "permType", r->perm[i]->permtype);
        json__base64(&j, "key", r->perm[i]->key);
        json__base64(&j, "range_end", r->perm[i]->range_end);
        json_end_object(&j.w);
    }
    if (r->n_perm > 0) json_end_array(&j.w);
    json__close_line(&j);
}

static void jsonl_bytes(struct json_writer *w, const char *name, const char *name_b64,
                        struct bytes value)
{
    if (pb_utf8_valid(value)) {
        json_put_text(w, name, value);
    } else {
        json_put_base64(w, name_b64, value);
    }
}

/* The role root has every right whatever it lists, and a permission of an unknown type has none. */
static void jsonl_role(struct cli_out *out, const char *name,
                       const Etcdserverpb__AuthRoleGetResponse *r)
{
    struct json_writer w = cli_json_begin(out);
    json_put_str(&w, "role", name);
    json_begin_array(&w, "permissions");
    for (size_t i = 0; i < r->n_perm && strcmp(name, "root") != 0; i++) {
        const Authpb__Permission *q = r->perm[i];
        const char *type = cli_permission_name((int)q->permtype);
        if (type == NULL) continue;
        json_begin_object(&w, NULL);
        json_put_str(&w, "type", type);
        jsonl_bytes(&w, "key", "key_b64", cli__bytes(q->key));
        if (q->range_end.len > 0) {
            jsonl_bytes(&w, "range_end", "range_end_b64", cli__bytes(q->range_end));
        }
        json_end_object(&w);
    }
    json_end_array(&w);
    cli_json_end(out, &w);
}

static void fields_role(struct cli_printer *p, const Etcdserverpb__AuthRoleGetResponse *r)
{
    fields__header(p, r->header);
    for (size_t i = 0; i < r->n_perm; i++) {
        const Authpb__Permission *q = r->perm[i];
        const ProtobufCEnumValue *type = protobuf_c_enum_descriptor_get_value(
            &authpb__permission__type__descriptor, (int)q->permtype);
        if (type != NULL) {
            cli_printf(p->out, "\"PermType\" :  %s\n", type->name);
        } else {
            cli_printf(p->out, "\"PermType\" :  %d\n", (int)q->permtype);
        }
        fields__quoted(p, "Key", cli__bytes(q->key));
        fields__quoted(p, "RangeEnd", cli__bytes(q->range_end));
    }
}

int cli_print_role(struct cli_printer *p, const char *name,
                   const Etcdserverpb__AuthRoleGetResponse *r, struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE: simple_role(p->out, name, r); return CLI_OK;
    case CLI_JSON: json_role(p->out, r); return CLI_OK;
    case CLI_JSONL: jsonl_role(p->out, name, r); return CLI_OK;
    case CLI_FIELDS: fields_role(p, r); return CLI_OK;
    case CLI_PROTOBUF: return cli__protobuf(p, &r->base, em);
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}
