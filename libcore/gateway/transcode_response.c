/* The wire format to JSON, as the bytes arrive.
 *
 * A nested message is entered as soon as its length is known, and any other field is written once
 * it is complete. A range of a million keys therefore needs the memory of one value. */
#include "base/assert.h"
#include "base/err.h"
#include "gateway/transcode.h"
#include "pb/wire.h"

enum {
    /* A response is two levels deeper than the transaction that it answers. */
    FRAMES_MAX = TRANSCODE_DEPTH_MAX + 2,
    /* Upstream's limit for a whole response; in practice a field is a key or a value. */
    FIELD_BYTES_MAX = INT32_MAX
};

/* A message that is open. */
struct frame {
    const ProtobufCMessageDescriptor *type;
    const ProtobufCFieldDescriptor *list; /* the repeated field whose array is open, or NULL */
    uint64_t end;                         /* offset after its last byte */
};

void transcode_response_init(struct transcode_response *r, const struct alloc *alloc)
{
    buf_init(&r->frames, alloc, FRAMES_MAX * sizeof(struct frame));
    buf_init(&r->rest, alloc, FIELD_BYTES_MAX);
    r->offset = 0;
}

void transcode_response_deinit(struct transcode_response *r)
{
    buf_deinit(&r->frames);
    buf_deinit(&r->rest);
}

/* --- messages and arrays ---------------------------------------------------------------------- */

static struct frame *top(const struct transcode_response *r)
{
    ASSERT(r->frames.len > 0);
    return (struct frame *)(void *)(r->frames.data + r->frames.len) - 1;
}

static int open_message(struct transcode_response *r, const struct frame *f, const char *name,
                        struct json_writer *w)
{
    json_begin_object(w, name);
    int rc = buf_put(&r->frames, f, sizeof *f);
    return rc == E_TOOBIG ? E_PROTO : rc;
}

static void close_message(struct transcode_response *r, struct json_writer *w)
{
    if (top(r)->list != NULL) json_end_array(w);
    json_end_object(w);
    r->frames.len -= sizeof(struct frame);
}

/* Opens and closes arrays for a value of `field`; returns the name to write the value with. */
static const char *enter_field(struct frame *f, const ProtobufCFieldDescriptor *field,
                               struct json_writer *w)
{
    if (f->list == field) return NULL;
    if (f->list != NULL) json_end_array(w);
    f->list = NULL;
    if (field->label != PROTOBUF_C_LABEL_REPEATED) return field->name;
    json_begin_array(w, field->name);
    f->list = field;
    return NULL;
}

/* --- scalars ---------------------------------------------------------------------------------- */

static void put_enum(struct json_writer *w, const char *name, const ProtobufCEnumDescriptor *type,
                     int32_t number)
{
    const ProtobufCEnumValue *value = protobuf_c_enum_descriptor_get_value(type, number);
    if (value != NULL) {
        json_put_str(w, name, value->name);
    } else {
        json_put_int(w, name, number);
    }
}

/* Appends a field in base64. A long value also reserves space for the fields that follow it, since
 * the buffer would otherwise double for those few bytes. */
static void put_bytes(struct json_writer *w, const char *name, struct bytes value)
{
    enum { LONG_BYTES = 64 * 1024, AFTER_BYTES = 4096 };
    if (value.len >= LONG_BYTES) (void)buf_reserve(w->out, value.len / 3 * 4 + AFTER_BYTES);
    json_put_base64(w, name, value);
}

static void put_scalar(struct frame *f, const ProtobufCFieldDescriptor *field,
                       const struct pb_field *wire, struct json_writer *w)
{
    bool has_presence = field->label != PROTOBUF_C_LABEL_NONE ||
                        (field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) != 0;
    if (wire->value == 0 && wire->data.len == 0 && !has_presence) return;
    const char *name = enter_field(f, field, w);
    if (field->type == PROTOBUF_C_TYPE_BYTES) {
        put_bytes(w, name, wire->data);
    } else if (field->type == PROTOBUF_C_TYPE_STRING) {
        json_put_text(w, name, wire->data);
    } else if (field->type == PROTOBUF_C_TYPE_INT64) {
        json_put_int_quoted(w, name, (int64_t)wire->value);
    } else if (field->type == PROTOBUF_C_TYPE_UINT64) {
        json_put_uint_quoted(w, name, wire->value);
    } else if (field->type == PROTOBUF_C_TYPE_BOOL) {
        json_put_bool(w, name, wire->value != 0);
    } else if (field->type == PROTOBUF_C_TYPE_ENUM) {
        put_enum(w, name, field->descriptor, (int32_t)wire->value);
    } else if (field->type == PROTOBUF_C_TYPE_UINT32) {
        json_put_uint(w, name, (uint32_t)wire->value);
    } else {
        json_put_int(w, name, (int32_t)wire->value);
    }
}

/* --- fields ----------------------------------------------------------------------------------- */

static enum pb_wire wire_of(const ProtobufCFieldDescriptor *field)
{
    bool has_length = field->type == PROTOBUF_C_TYPE_BYTES ||
                      field->type == PROTOBUF_C_TYPE_STRING ||
                      field->type == PROTOBUF_C_TYPE_MESSAGE;
    return has_length ? PB_WIRE_LEN : PB_WIRE_VARINT;
}

/* Writes the field at the start of `input`, or only opens it if it is a message. Returns the number
 * of bytes consumed, 0 if more input is needed (or it is malformed), or an error. */
static int64_t put_field(struct transcode_response *r, struct bytes input, struct json_writer *w)
{
    struct frame *f = top(r);
    struct pb_reader reader = pb_reader_of(input);
    uint64_t tag = 0;
    if (pb_read_varint(&reader, &tag) < 0) return 0;
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field(f->type, (unsigned)(tag >> 3 & PB_NUMBER_MAX));
    if (field != NULL && (tag & 7) != wire_of(field)) return E_PROTO;
    if (field != NULL && field->type == PROTOBUF_C_TYPE_MESSAGE) {
        uint64_t len = 0;
        if (pb_read_varint(&reader, &len) < 0) return 0;
        uint64_t content_at = r->offset + (uint64_t)(reader.at - input.data);
        if (len > f->end - content_at) return E_PROTO;
        const struct frame inner = {.type = field->descriptor, .end = content_at + len};
        int rc = open_message(r, &inner, enter_field(f, field, w), w);
        return rc < 0 ? rc : reader.at - input.data;
    }
    struct pb_field wire;
    reader.at = input.data;
    if (pb_next(&reader, &wire) <= 0) return 0;
    if (field != NULL) put_scalar(f, field, &wire, w);
    return reader.at - input.data;
}

/* Writes the complete fields of `*input` and leaves the rest in it. */
static int put_fields(struct transcode_response *r, struct bytes *input, struct json_writer *w)
{
    while (input->len > 0) {
        uint64_t left = top(r)->end - r->offset;
        int64_t used =
            put_field(r, bytes_of(input->data, input->len < left ? input->len : left), w);
        if (used < 0) return (int)used;
        if (used == 0) return input->len < left ? 0 : E_PROTO;
        *input = bytes_of(input->data + used, input->len - (size_t)used);
        r->offset += (uint64_t)used;
        while (r->frames.len > sizeof(struct frame) && top(r)->end == r->offset)
            close_message(r, w);
    }
    return 0;
}

int transcode_response_begin(struct transcode_response *r, const ProtobufCMessageDescriptor *type,
                             struct json_writer *w)
{
    buf_reset(&r->frames);
    buf_reset(&r->rest);
    r->offset = 0;
    const struct frame outermost = {.type = type, .end = UINT64_MAX};
    int rc = open_message(r, &outermost, NULL, w);
    return rc < 0 ? rc : w->rc;
}

int transcode_response_feed(struct transcode_response *r, struct bytes piece, struct json_writer *w)
{
    int rc = 0;
    if (r->rest.len == 0) {
        rc = put_fields(r, &piece, w);
        if (rc == 0) rc = buf_put_bytes(&r->rest, piece);
    } else {
        rc = buf_put_bytes(&r->rest, piece);
        struct bytes input = buf_bytes(&r->rest);
        if (rc == 0) rc = put_fields(r, &input, w);
        if (input.len < r->rest.len) buf_consume(&r->rest, r->rest.len - input.len);
    }
    return rc < 0 ? rc : w->rc;
}

int transcode_response_end(struct transcode_response *r, struct json_writer *w)
{
    if (r->rest.len > 0 || r->frames.len != sizeof(struct frame)) return E_PROTO;
    close_message(r, w);
    return w->rc;
}
