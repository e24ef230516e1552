/* What the printers share: formats, JSON members, field lines. */
#include "print/print.h"

#include <string.h>

#include "base/err.h"
#include "pb/pack.h"
#include "print/print_int.h"

static const char *const FORMATS[] = {
    [CLI_SIMPLE] = "simple",     [CLI_JSON] = "json",   [CLI_FIELDS] = "fields",
    [CLI_PROTOBUF] = "protobuf", [CLI_TABLE] = "table", [CLI_JSONL] = "jsonl"};

int cli_format_parse(struct bytes name, enum cli_format *out)
{
    for (size_t i = 0; i < sizeof FORMATS / sizeof *FORMATS; i++) {
        if (!bytes_eq(name, bytes_str(FORMATS[i]))) continue;
        *out = (enum cli_format)i;
        return 0;
    }
    return E_INVAL;
}

int cli__unsupported(const struct cli_printer *p, struct errmsg *em)
{
    return cli_fail(em, CLI_BAD_FEATURE, "%s not supported as output format", FORMATS[p->format]);
}

int cli__protobuf(struct cli_printer *p, const ProtobufCMessage *m, struct errmsg *em)
{
    int rc = pb_pack(m, &p->out->buf);
    if (rc < 0) return cli_fail(em, CLI_ERROR, "%s", err_text(rc));
    return CLI_OK;
}

/* --- json ---------------------------------------------------------------------------------------- */

struct json json__open(struct cli_out *out)
{
    return (struct json){out, cli_json_begin(out)};
}

void json__close(struct json *j)
{
    json_end_object(&j->w);
    cli_json_done(j->out, &j->w);
}

void json__close_line(struct json *j)
{
    cli_json_end(j->out, &j->w);
}

void json__name(struct json *j, const char *name)
{
    json_put_raw(&j->w, name, BYTES_EMPTY);
}

struct json json__open_rows(struct cli_out *out, size_t count)
{
    struct json j = {out, cli_json_writer(out)};
    if (count > 0) json_begin_array(&j.w, NULL);
    return j;
}

void json__close_rows(struct json *j, size_t count)
{
    if (count > 0) {
        json_end_array(&j->w);
    } else {
        json_put_null(&j->w, NULL);
    }
    json_end_line(&j->w);
    cli_json_done(j->out, &j->w);
}

void json__int(struct json *j, const char *name, int64_t v)
{
    if (v != 0) json_put_int(&j->w, name, v);
}

void json__uint(struct json *j, const char *name, uint64_t v)
{
    if (v != 0) json_put_uint(&j->w, name, v);
}

void json__id(struct json *j, const char *name, uint64_t v, bool hex)
{
    if (v != 0) (hex || j->out->hex_ids ? json_put_hex : json_put_uint)(&j->w, name, v);
}

void json__lease(struct json *j, const char *name, int64_t id)
{
    if (j->out->hex_ids) {
        json_put_hex(&j->w, name, (uint64_t)id);
    } else {
        json_put_int(&j->w, name, id);
    }
}

void json__true(struct json *j, const char *name, bool v)
{
    if (v) json_put_bool(&j->w, name, true);
}

void json__text(struct json *j, const char *name, const char *v)
{
    if (*v != '\0') json_put_str(&j->w, name, v);
}

void json__base64(struct json *j, const char *name, ProtobufCBinaryData v)
{
    if (v.len > 0) json_put_base64(&j->w, name, cli__bytes(v));
}

void json__all_texts(struct json *j, const char *name, char *const *v, size_t count)
{
    json_begin_array(&j->w, name);
    for (size_t i = 0; i < count; i++)
        json_put_str(&j->w, NULL, v[i]);
    json_end_array(&j->w);
}

void json__texts(struct json *j, const char *name, char *const *v, size_t count)
{
    if (count > 0) json__all_texts(j, name, v, count);
}

void json__header(struct json *j, const Etcdserverpb__ResponseHeader *h, bool hex)
{
    if (h == NULL) return;
    json__name(j, "header");
    struct json in = json__open(j->out);
    json__id(&in, "cluster_id", h->cluster_id, hex);
    json__id(&in, "member_id", h->member_id, hex);
    json__int(&in, "revision", h->revision);
    json__uint(&in, "raft_term", h->raft_term);
    json__close(&in);
}

/* --- fields -------------------------------------------------------------------------------------- */

void fields__int(struct cli_printer *p, const char *name, int64_t v)
{
    cli_printf(p->out, "\"%s\" : %lld\n", name, (long long)v);
}

void fields__uint(struct cli_printer *p, const char *name, uint64_t v)
{
    cli_printf(p->out, "\"%s\" : %llu\n", name, (unsigned long long)v);
}

void fields__id(struct cli_printer *p, const char *name, uint64_t v)
{
    cli_printf(p->out, p->hex ? "\"%s\" : %llx\n" : "\"%s\" : %llu\n", name, (unsigned long long)v);
}

void fields__bool(struct cli_printer *p, const char *name, bool v)
{
    cli_printf(p->out, "\"%s\" : %s\n", name, v ? "true" : "false");
}

void fields__quoted(struct cli_printer *p, const char *name, struct bytes v)
{
    cli_printf(p->out, "\"%s\" : ", name);
    cli_put_quoted(p->out, v);
    cli_put(p->out, "\n");
}

void fields__header(struct cli_printer *p, const Etcdserverpb__ResponseHeader *h)
{
    static const Etcdserverpb__ResponseHeader NONE = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    if (h == NULL) h = &NONE;
    fields__id(p, "ClusterID", h->cluster_id);
    fields__id(p, "MemberID", h->member_id);
    if (h->revision > 0) fields__int(p, "Revision", h->revision);
    fields__uint(p, "RaftTerm", h->raft_term);
}
