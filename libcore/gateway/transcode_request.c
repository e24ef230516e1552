/* JSON to the wire format, one token at a time.
 *
 * The result is what Go's encoder would send, apart from the order of the fields: lengths have
 * their shortest form and zero values are left out, so the request has the same size and meaning as
 * over gRPC. A length is known only after its content, so one byte is reserved for it and the
 * content is moved in the rare case that it needs more. */
#include "base/assert.h"
#include "base/err.h"
#include "base/json.h"
#include "gateway/transcode.h"
#include "gateway/transcode_scalar.h"
#include "pb/wire.h"
#include "pb/writer.h"

/* A JSON object that is open. */
enum { NAME_BYTES_MAX = 128 }; /* of an unknown name in a message */

struct frame {
    const ProtobufCMessageDescriptor *type;
    const ProtobufCFieldDescriptor *list; /* the repeated field whose array is open, or NULL */
    uint64_t named;                       /* bit i: field i has appeared */
    uint64_t set;                         /* likewise, with a value other than null */
    size_t content_at;                    /* in the output */
};

struct parser {
    struct json_reader reader;
    struct json_token token;
    size_t token_at; /* offset at which the reader began to look for `token` */
    struct bytes json;
    struct buf *out;
    struct buf *scratch;
    struct errmsg *em;
    bool strict; /* unknown members are errors */
    size_t depth;
    struct frame frames[TRANSCODE_DEPTH_MAX];
};

/* --- errors ----------------------------------------------------------------------------------- */

/* Puts the position of `offset` in front of the message in `p->em`. */
static int refuse_at(const struct parser *p, size_t offset)
{
    size_t line = 1;
    size_t column = 1;
    for (size_t i = 0; i < offset; i++) {
        column = p->json.data[i] == '\n' ? 1 : column + 1;
        line += p->json.data[i] == '\n';
    }
    errmsg_prefix(p->em, "invalid JSON request (line %zu:%zu)", line, column);
    return E_INVAL;
}

static int refuse_token(const struct parser *p)
{
    size_t at = p->token_at;
    while (at < p->json.len && (p->json.data[at] <= ' ' || p->json.data[at] == ','))
        at++;
    return refuse_at(p, at);
}

static int refuse_syntax(const struct parser *p, int rc)
{
    size_t at = json_offset(&p->reader);
    const char *cause = at == p->json.len ? "unexpected end of input" : "syntax error";
    if (at == 0 && p->json.len >= 3 && memcmp(p->json.data, "\xef\xbb\xbf", 3) == 0)
        cause = "it starts with a byte order mark (BOM); save it as UTF-8 without one";
    if (at == 0 && p->json.len >= 2 &&
        (memcmp(p->json.data, "\xff\xfe", 2) == 0 || memcmp(p->json.data, "\xfe\xff", 2) == 0))
        cause = "it starts with the byte order mark (BOM) of UTF-16; save it as UTF-8 without one";
    errmsg_set(p->em, "%s", rc == E_TOOBIG ? "nested too deeply" : cause);
    return refuse_at(p, at);
}

static const char *expected_value(const ProtobufCFieldDescriptor *field)
{
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) return "an object";
    if (field->type == PROTOBUF_C_TYPE_BYTES) return "a base64 string";
    if (field->type == PROTOBUF_C_TYPE_STRING) return "a UTF-8 string";
    if (field->type == PROTOBUF_C_TYPE_BOOL) return "true or false";
    if (field->type == PROTOBUF_C_TYPE_ENUM) return "an enum name or number";
    if (field->type == PROTOBUF_C_TYPE_UINT64) return "an unsigned 64-bit integer";
    return field->type == PROTOBUF_C_TYPE_INT64 ? "a 64-bit integer" : "a 32-bit integer";
}

static int refuse_field(const struct parser *p, const ProtobufCFieldDescriptor *field,
                        const char *fault, const char *detail)
{
    errmsg_set(p->em, "field \"%s\" %s%s", field->name, fault, detail);
    return refuse_token(p);
}

static int next_token(struct parser *p)
{
    p->token_at = json_offset(&p->reader);
    int rc = json_next(&p->reader, &p->token);
    return rc < 0 ? refuse_syntax(p, rc) : 0;
}

/* --- output ----------------------------------------------------------------------------------- */

static bool in_oneof(const ProtobufCFieldDescriptor *field)
{
    return (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;
}

static bool keeps_zero(const ProtobufCFieldDescriptor *field)
{
    return field->label != PROTOBUF_C_LABEL_NONE || in_oneof(field);
}

/* --- values ----------------------------------------------------------------------------------- */

/* Resolves the escapes of the current token; `*text` is valid until the scratch is used again. */
static int token_text(struct parser *p, struct bytes *text)
{
    *text = p->token.text;
    if (text->len == 0 || memchr(text->data, '\\', text->len) == NULL) return 0;
    buf_reset(p->scratch);
    int rc = json_unquote(*text, p->scratch);
    *text = buf_bytes(p->scratch);
    return rc;
}

static int put_bytes(struct parser *p, const ProtobufCFieldDescriptor *field)
{
    const struct bytes text = p->token.text;
    if (p->token.kind != JSON_STRING) return E_INVAL;
    size_t field_at = p->out->len;
    int rc = pb_put_len(p->out, field->id, 0);
    if (rc < 0) return rc;
    size_t content_at = p->out->len;
    if (field->type == PROTOBUF_C_TYPE_BYTES) {
        rc = transcode__base64(text, p->out, p->scratch);
    } else {
        rc = pb_utf8_valid(text) ? json_unquote(text, p->out) : E_INVAL;
    }
    if (rc < 0) return rc;
    if (p->out->len > content_at || keeps_zero(field)) return pb_put_end(p->out, content_at);
    p->out->len = field_at;
    return 0;
}

static int put_varint(struct parser *p, const ProtobufCFieldDescriptor *field, uint64_t value)
{
    return value != 0 || keeps_zero(field) ? pb_put_uint(p->out, field->id, value) : 0;
}

/* Describes a name that `owner` lacks in `p->em`. */
static void note_unknown(const struct parser *p, const char *owner, const char *kind,
                         struct bytes name)
{
    errmsg_set(p->em, "%s has no %s \"%.*s\"", owner, kind,
               (int)(name.len < NAME_BYTES_MAX ? name.len : NAME_BYTES_MAX),
               name.len == 0 ? "" : (const char *)name.data);
}

static unsigned lower(unsigned c)
{
    return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c;
}

/* Returns whether `text` is `name` in any letter case. With `camel`, `text` has no underscores. */
static bool spells(struct bytes text, const char *name, bool camel)
{
    size_t at = 0;
    for (; *name != '\0'; name++) {
        if (camel && *name == '_') continue;
        if (at == text.len || lower(text.data[at++]) != lower((uint8_t)*name)) return false;
    }
    return at == text.len;
}

/* An unknown name is refused: without it, the field would have the enum's first value. */
static int put_enum_name(struct parser *p, const ProtobufCFieldDescriptor *field, struct bytes name)
{
    const ProtobufCEnumDescriptor *type = field->descriptor;
    for (unsigned i = 0; i < type->n_values; i++) {
        if (!spells(name, type->values[i].name, false)) continue;
        return put_varint(p, field, (uint64_t)(int64_t)type->values[i].value);
    }
    note_unknown(p, type->short_name, "value", name);
    return E_NOTFOUND;
}

static int put_number(struct parser *p, const ProtobufCFieldDescriptor *field)
{
    bool quoted = p->token.kind == JSON_STRING;
    if (!quoted && p->token.kind != JSON_NUMBER) return E_INVAL;
    struct bytes text;
    int rc = token_text(p, &text);
    if (rc < 0) return rc;
    if (quoted && field->type == PROTOBUF_C_TYPE_ENUM) return put_enum_name(p, field, text);
    uint64_t value = 0;
    rc = transcode__integer(text, field->type, &value);
    return rc < 0 ? rc : put_varint(p, field, value);
}

static void push_frame(struct parser *p, const ProtobufCMessageDescriptor *type)
{
    ASSERT(type->n_fields <= 64);
    p->frames[p->depth++] = (struct frame){.type = type, .content_at = p->out->len};
}

static int open_message(struct parser *p, const ProtobufCFieldDescriptor *field)
{
    if (p->depth == TRANSCODE_DEPTH_MAX) return refuse_field(p, field, "is nested too deeply", "");
    int rc = pb_put_len(p->out, field->id, 0);
    if (rc == 0) push_frame(p, field->descriptor);
    return rc;
}

/* Encodes the value that the current token is or begins. */
static int put_value(struct parser *p, const ProtobufCFieldDescriptor *field)
{
    int rc = E_INVAL;
    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        if (p->token.kind == JSON_OBJECT) return open_message(p, field);
    } else if (field->type == PROTOBUF_C_TYPE_BYTES || field->type == PROTOBUF_C_TYPE_STRING) {
        rc = put_bytes(p, field);
    } else if (field->type == PROTOBUF_C_TYPE_BOOL) {
        if (p->token.kind == JSON_BOOL) rc = put_varint(p, field, p->token.truth);
    } else {
        rc = put_number(p, field);
    }
    if (rc == E_NOTFOUND) return refuse_token(p);
    return rc == E_INVAL ? refuse_field(p, field, "must be ", expected_value(field)) : rc;
}

/* --- members ---------------------------------------------------------------------------------- */

static const ProtobufCFieldDescriptor *find_field(const ProtobufCMessageDescriptor *type,
                                                  struct bytes key)
{
    for (unsigned i = 0; i < type->n_fields; i++) {
        const char *name = type->fields[i].name;
        if (spells(key, name, false) || spells(key, name, true)) return &type->fields[i];
    }
    return NULL;
}

/* Returns the member of the same oneof as `field` that has a value already, or NULL. */
static const ProtobufCFieldDescriptor *find_rival(const struct frame *f,
                                                  const ProtobufCFieldDescriptor *field)
{
    for (unsigned i = 0; in_oneof(field) && i < f->type->n_fields; i++) {
        const ProtobufCFieldDescriptor *other = &f->type->fields[i];
        bool same = in_oneof(other) && other->quantifier_offset == field->quantifier_offset;
        if (same && (f->set >> i & 1) != 0) return other;
    }
    return NULL;
}

static int skip_value(struct parser *p)
{
    int rc = next_token(p);
    if (rc < 0) return rc;
    rc = json_skip(&p->reader, &p->token);
    return rc < 0 ? refuse_syntax(p, rc) : 0;
}

/* Handles a member of an object; the current token is its name. */
static int put_member(struct parser *p, struct frame *f)
{
    struct bytes key;
    int rc = token_text(p, &key);
    if (rc < 0) return rc;
    const ProtobufCFieldDescriptor *field = find_field(f->type, key);
    if (field == NULL) {
        note_unknown(p, f->type->short_name, "field", key);
        return p->strict ? refuse_token(p) : skip_value(p);
    }
    uint64_t bit = (uint64_t)1 << (field - f->type->fields);
    if ((f->named & bit) != 0) return refuse_field(p, field, "appears twice", "");
    f->named |= bit;
    rc = next_token(p);
    if (rc < 0 || p->token.kind == JSON_NULL) return rc;
    const ProtobufCFieldDescriptor *rival = find_rival(f, field);
    if (rival != NULL) return refuse_field(p, field, "cannot be combined with ", rival->name);
    f->set |= bit;
    if (field->label != PROTOBUF_C_LABEL_REPEATED) return put_value(p, field);
    f->list = field;
    return p->token.kind == JSON_ARRAY ? 0 : refuse_field(p, field, "must be ", "an array");
}

static int step(struct parser *p)
{
    struct frame *f = &p->frames[p->depth - 1];
    int rc = next_token(p);
    if (rc < 0) return rc;
    if (p->token.kind == JSON_ARRAY_END) {
        f->list = NULL;
        return 0;
    }
    if (f->list != NULL) return put_value(p, f->list);
    if (p->token.kind == JSON_KEY) return put_member(p, f);
    ASSERT(p->token.kind == JSON_OBJECT_END);
    return --p->depth == 0 ? 0 : pb_put_end(p->out, f->content_at);
}

size_t transcode_stray(struct bytes text)
{
    size_t len = 0;
    while (len < text.len && text.data[len] != '{' && text.data[len] != ':')
        len++;
    return len;
}

static int check_rest(const struct parser *p)
{
    const size_t at = json_offset(&p->reader);
    const size_t end = at + transcode_stray(bytes_of(p->json.data + at, p->json.len - at));
    if (end == p->json.len) return 0;
    errmsg_set(p->em, "text follows the JSON object; send one request at a time");
    return refuse_at(p, end);
}

static int transcode(const ProtobufCMessageDescriptor *type, struct bytes json, bool strict,
                     struct buf *out, struct buf *scratch, struct errmsg *em)
{
    struct parser p; /* not cleared: the frames are large and few of them are used */
    p.json = json;
    p.out = out;
    p.scratch = scratch;
    p.em = em;
    p.strict = strict;
    p.depth = 0;
    json_init(&p.reader, json);
    p.reader.depth_max = JSON_DEPTH_LIMIT;
    int rc = next_token(&p);
    if (rc < 0) return rc;
    if (p.token.kind != JSON_OBJECT) {
        errmsg_set(em, "a request must be an object");
        return refuse_token(&p);
    }
    push_frame(&p, type);
    while (rc == 0 && p.depth > 0)
        rc = step(&p);
    return rc < 0 ? rc : check_rest(&p);
}

int transcode_request(const ProtobufCMessageDescriptor *type, struct bytes json, struct buf *out,
                      struct buf *scratch, struct errmsg *em)
{
    return transcode(type, json, false, out, scratch, em);
}

int transcode_request_strict(const ProtobufCMessageDescriptor *type, struct bytes json,
                             struct buf *out, struct buf *scratch, struct errmsg *em)
{
    return transcode(type, json, true, out, scratch, em);
}

/* --- streams of requests ---------------------------------------------------------------------- */

size_t transcode_split(struct transcode_splitter *s, struct bytes input)
{
    if (input.len > 0 && input.data[0] != '{') return input.len;
    while (s->scanned_bytes < input.len) {
        uint8_t c = input.data[s->scanned_bytes++];
        if (s->in_string) {
            s->in_string = s->escaped || c != '"';
            s->escaped = !s->escaped && c == '\\';
            continue;
        }
        s->in_string = c == '"';
        s->depth += c == '{';
        s->depth -= c == '}';
        if (s->depth > 0 && s->depth <= JSON_DEPTH_LIMIT) continue;
        size_t len = s->scanned_bytes;
        *s = (struct transcode_splitter){0};
        return len;
    }
    return 0;
}
