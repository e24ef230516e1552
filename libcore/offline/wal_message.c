/* Messages as text and JSON: a walk over descriptors with a stack of its own, and two ways of writing what it meets. */
#include "offline/wal_message.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/limits.h"
#include "base/text.h"
#include "base/unzeroed.h"
#include "pb/wire.h"

/* ---- the walk --------------------------------------------------------------------------------------- */

struct frame {
    const ProtobufCMessage *m;
    unsigned order; /* of the field at hand, in the order of showing */
    size_t element; /* of a repeated field */
};

enum event { WALK_END, WALK_VALUE, WALK_OPEN, WALK_CLOSE };

struct walk {
    struct frame stack[PB_DEPTH_MAX];
    size_t depth;
    unsigned header; /* the position of the outermost message's field that is shown first */
    /* of the last event: */
    const ProtobufCFieldDescriptor *field;
    const void *value;
    size_t element;
    size_t count; /* elements of the field */
};

static bool is_repeated(const ProtobufCFieldDescriptor *f)
{
    return f->label == PROTOBUF_C_LABEL_REPEATED;
}

static const void *member(const ProtobufCMessage *m, unsigned offset)
{
    return (const uint8_t *)m + offset;
}

static size_t value_bytes(ProtobufCType type)
{
    switch (type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FLOAT:
    case PROTOBUF_C_TYPE_ENUM: return 4;
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_DOUBLE: return 8;
    case PROTOBUF_C_TYPE_BOOL: return sizeof(protobuf_c_boolean);
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_MESSAGE: return sizeof(void *);
    case PROTOBUF_C_TYPE_BYTES: return sizeof(ProtobufCBinaryData);
    }
    return 8;
}

/* Whether a value that needs no mark of presence is set, which proto3 takes for "not zero". */
static bool is_set(const ProtobufCFieldDescriptor *f, const void *value)
{
    static const uint64_t ZERO[2] = {0, 0};
    if (f->type == PROTOBUF_C_TYPE_STRING) {
        const char *text = *(char *const *)value;
        return text != NULL && *text != '\0';
    }
    if (f->type == PROTOBUF_C_TYPE_MESSAGE) return *(void *const *)value != NULL;
    if (f->type == PROTOBUF_C_TYPE_BYTES) return ((const ProtobufCBinaryData *)value)->len > 0;
    return memcmp(value, ZERO, value_bytes(f->type)) != 0;
}

static bool by_pointer(const ProtobufCFieldDescriptor *f)
{
    return f->type == PROTOBUF_C_TYPE_STRING || f->type == PROTOBUF_C_TYPE_MESSAGE;
}

/* How many values of the field are there to show. */
static size_t field_count(const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f)
{
    const void *value = member(m, f->offset);
    if (is_repeated(f)) return *(const size_t *)member(m, f->quantifier_offset);
    if ((f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0) {
        bool chosen = *(const uint32_t *)member(m, f->quantifier_offset) == f->id;
        return chosen && (!by_pointer(f) || *(void *const *)value != NULL);
    }
    if (f->label == PROTOBUF_C_LABEL_NONE) return is_set(f, value);
    if (by_pointer(f)) return *(void *const *)value != NULL;
    if (f->label == PROTOBUF_C_LABEL_REQUIRED) return 1;
    return *(const protobuf_c_boolean *)member(m, f->quantifier_offset) != 0;
}

static const void *field_value(const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f,
                               size_t element)
{
    const void *value = member(m, f->offset);
    if (!is_repeated(f)) return value;
    return *(uint8_t *const *)value + element * value_bytes(f->type);
}

static void walk_init(struct walk *w, const ProtobufCMessage *m)
{
    const ProtobufCFieldDescriptor *header =
        protobuf_c_message_descriptor_get_field_by_name(m->descriptor, "header");
    w->stack[0] = (struct frame){.m = m};
    w->depth = 1;
    w->header = header == NULL ? 0 : (unsigned)(header - m->descriptor->fields);
}

/* The field that comes `order`-th: by number, "header" of the outermost message first. */
static const ProtobufCFieldDescriptor *field_at(const struct walk *w, unsigned order)
{
    const ProtobufCMessageDescriptor *d = w->stack[w->depth - 1].m->descriptor;
    if (w->depth > 1 || order > w->header) return &d->fields[order];
    return &d->fields[order == 0 ? w->header : order - 1];
}

static void step(struct frame *top, size_t count)
{
    if (++top->element < count) return;
    top->element = 0;
    top->order++;
}

static enum event leave(struct walk *w)
{
    w->depth--;
    if (w->depth == 0) return WALK_END;
    struct frame *top = &w->stack[w->depth - 1];
    w->field = field_at(w, top->order);
    w->count = field_count(top->m, w->field);
    w->element = top->element;
    step(top, w->count);
    return WALK_CLOSE;
}

/* The next thing to write. WALK_OPEN with a full stack: the caller must not go on. */
static enum event walk_next(struct walk *w)
{
    struct frame *top = &w->stack[w->depth - 1];
    for (;;) {
        if (top->order == top->m->descriptor->n_fields) return leave(w);
        w->field = field_at(w, top->order);
        w->count = field_count(top->m, w->field);
        if (w->count > 0) break;
        top->order++;
    }
    w->element = top->element;
    w->value = field_value(top->m, w->field, w->element);
    if (w->field->type != PROTOBUF_C_TYPE_MESSAGE) {
        step(top, w->count);
        return WALK_VALUE;
    }
    if (w->depth < PB_DEPTH_MAX)
        w->stack[w->depth] = (struct frame){.m = *(ProtobufCMessage *const *)w->value};
    w->depth++;
    return WALK_OPEN;
}

/* ---- scalars ---------------------------------------------------------------------------------------- */

static int put_enum(struct buf *out, const ProtobufCFieldDescriptor *f, int value,
                    const char *quote)
{
    const ProtobufCEnumValue *v = protobuf_c_enum_descriptor_get_value(f->descriptor, value);
    if (v == NULL) return buf_printf(out, "%d", value);
    return buf_printf(out, "%s%s%s", quote, v->name, quote);
}

/* A number, bool or enum; enums in `quote`s. */
static int put_number(struct buf *out, const ProtobufCFieldDescriptor *f, const void *v,
                      const char *quote)
{
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32: return buf_printf(out, "%d", *(const int32_t *)v);
    case PROTOBUF_C_TYPE_UINT32:
    case PROTOBUF_C_TYPE_FIXED32: return buf_printf(out, "%u", *(const uint32_t *)v);
    case PROTOBUF_C_TYPE_INT64:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64: return buf_printf(out, "%lld", (long long)*(const int64_t *)v);
    case PROTOBUF_C_TYPE_UINT64:
    case PROTOBUF_C_TYPE_FIXED64:
        return buf_printf(out, "%llu", (unsigned long long)*(const uint64_t *)v);
    case PROTOBUF_C_TYPE_FLOAT: return buf_printf(out, "%g", (double)*(const float *)v);
    case PROTOBUF_C_TYPE_DOUBLE: return buf_printf(out, "%g", *(const double *)v);
    case PROTOBUF_C_TYPE_BOOL:
        return buf_put_str(out, *(const protobuf_c_boolean *)v ? "true" : "false");
    case PROTOBUF_C_TYPE_ENUM: return put_enum(out, f, *(const int *)v, quote);
    case PROTOBUF_C_TYPE_STRING:
    case PROTOBUF_C_TYPE_BYTES:
    case PROTOBUF_C_TYPE_MESSAGE: break;
    }
    ASSERT(false);
    return E_INVAL;
}

/* Whether the value is a string or bytes; then the span of it. */
static bool as_bytes(const ProtobufCFieldDescriptor *f, const void *v, struct bytes *out)
{
    if (f->type == PROTOBUF_C_TYPE_BYTES) {
        const ProtobufCBinaryData *d = v;
        *out = bytes_of(d->data, d->len);
        return true;
    }
    if (f->type != PROTOBUF_C_TYPE_STRING) return false;
    const char *text = *(char *const *)v;
    *out = text == NULL ? BYTES_EMPTY : bytes_str(text);
    return true;
}

/* ---- text ------------------------------------------------------------------------------------------- */

/* Bytes that are written at once: each may become four. */
enum { OCTAL_PIECE_BYTES = 16 * 1024, OCTAL_BYTES_MAX = 4 };

/* One byte as it is shown; returns the place behind. */
static uint8_t *write_octal(uint8_t *at, uint8_t c)
{
    static const char SHORT[] = "\nn\rr\tt\"\"\\\\";
    if (c >= 0x20 && c < 0x7f && c != '"' && c != '\\') {
        *at++ = c;
        return at;
    }
    *at++ = '\\';
    for (const char *s = SHORT; c < 0x7f && *s != '\0'; s += 2) {
        if ((uint8_t)*s != c) continue;
        *at++ = (uint8_t)s[1];
        return at;
    }
    *at++ = (uint8_t)('0' + (c >> 6));
    *at++ = (uint8_t)('0' + (c >> 3 & 7));
    *at++ = (uint8_t)('0' + (c & 7));
    return at;
}

int offline_put_octal(struct buf *out, struct bytes s)
{
    int rc = buf_put_u8(out, '"');
    for (size_t i = 0; i < s.len && rc == 0;) {
        size_t end = s.len - i < OCTAL_PIECE_BYTES ? s.len : i + OCTAL_PIECE_BYTES;
        rc = buf_reserve(out, (end - i) * OCTAL_BYTES_MAX);
        if (rc < 0) return rc;
        uint8_t *at = out->data + out->len;
        for (; i < end; i++)
            at = write_octal(at, s.data[i]);
        out->len = (size_t)(at - out->data);
    }
    return rc < 0 ? rc : buf_put_u8(out, '"');
}

static int text_value(const struct walk *w, struct buf *out)
{
    struct bytes s;
    int rc = buf_printf(out, "%s:", w->field->name);
    if (rc < 0) return rc;
    if (as_bytes(w->field, w->value, &s)) {
        rc = offline_put_octal(out, s);
    } else {
        rc = put_number(out, w->field, w->value, "");
    }
    return rc < 0 ? rc : buf_put_u8(out, ' ');
}

int offline_message_text(const ProtobufCMessage *m, struct buf *out)
{
    struct walk w UNZEROED;
    walk_init(&w, m);
    int rc = 0;
    while (rc == 0) {
        switch (walk_next(&w)) {
        case WALK_END: return 0;
        case WALK_VALUE: rc = text_value(&w, out); break;
        case WALK_OPEN:
            rc = w.depth > PB_DEPTH_MAX ? E_TOOBIG : buf_printf(out, "%s:<", w.field->name);
            break;
        case WALK_CLOSE: rc = buf_put_str(out, "> "); break;
        }
    }
    return rc;
}

/* ---- JSON ------------------------------------------------------------------------------------------- */

static void json_bytes(struct json_writer *j, const char *name, struct bytes s)
{
    enum { NAME_BYTES_MAX = 64 };
    char name_b64[NAME_BYTES_MAX];
    if (pb_utf8_valid(s)) {
        json_put_text(j, name, s);
        return;
    }
    (void)snprintf(name_b64, sizeof name_b64, "%s_b64", name);
    json_put_base64(j, name_b64, s);
}

/* Ids are hexadecimal strings: as numbers they would be rounded by what reads 64 bits as a double. */
static bool is_id(const ProtobufCFieldDescriptor *f)
{
    static const char *const NAMES[] = {"ID", "lease", "member_ID", "memberID"};
    for (size_t i = 0; i < sizeof NAMES / sizeof *NAMES; i++)
        if (strcmp(f->name, NAMES[i]) == 0) return value_bytes(f->type) == 8;
    return false;
}

static bool is_secret(const ProtobufCFieldDescriptor *f)
{
    return strcmp(f->name, "password") == 0 || strcmp(f->name, "hashedPassword") == 0;
}

/* Returns the name of the next value: NULL in an array, which is begun before its first element. */
static const char *json_name(const struct walk *w, struct json_writer *j)
{
    if (!is_repeated(w->field)) return w->field->name;
    if (w->element == 0) json_begin_array(j, w->field->name);
    return NULL;
}

static void json_list_end(const struct walk *w, struct json_writer *j)
{
    if (is_repeated(w->field) && w->element + 1 == w->count) json_end_array(j);
}

static void json_value(const struct walk *w, struct json_writer *j)
{
    struct bytes s;
    bool text = as_bytes(w->field, w->value, &s);
    if (text && is_secret(w->field)) return;
    const char *name = json_name(w, j);
    if (text && name != NULL) {
        json_bytes(j, name, s);
    } else if (text) {
        json_put_text(j, NULL, s);
    } else if (is_id(w->field)) {
        json_put_hex(j, name, *(const uint64_t *)w->value);
    } else {
        json_put_raw(j, name, BYTES_EMPTY);
        if (j->rc == 0) j->rc = put_number(j->out, w->field, w->value, "\"");
    }
    json_list_end(w, j);
}

int offline_message_json(const ProtobufCMessage *m, struct buf *out)
{
    struct walk w UNZEROED;
    struct json_writer j = json_writer_of(out, JSON_ESCAPE_VISIBLE);
    walk_init(&w, m);
    json_begin_object(&j, NULL);
    while (j.rc == 0 && w.depth > 0) {
        switch (walk_next(&w)) {
        case WALK_END: json_end_object(&j); break;
        case WALK_VALUE: json_value(&w, &j); break;
        case WALK_OPEN:
            if (w.depth > PB_DEPTH_MAX) return E_TOOBIG;
            json_begin_object(&j, json_name(&w, &j));
            break;
        case WALK_CLOSE:
            json_end_object(&j);
            json_list_end(&w, &j);
            break;
        }
    }
    return j.rc;
}
