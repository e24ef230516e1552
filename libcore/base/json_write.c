/* One flag places all commas: it is set after a value and cleared after a bracket or a name. */
#include "base/json_write.h"

#include "base/digits.h"
#include "base/text.h"

/* Two quotes, a sign and the 20 digits of UINT64_MAX. */
enum { NUMBER_BYTES_MAX = 23 };

struct number {
    uint64_t magnitude;
    bool negative;
    bool hex;
    bool quoted;
};

struct json_writer json_writer_of(struct buf *out, enum json_escape escape)
{
    return (struct json_writer){.out = out, .escape = escape};
}

static void put_byte(struct json_writer *w, uint8_t byte)
{
    if (w->rc == 0) w->rc = buf_put_u8(w->out, byte);
}

static void put_string(struct json_writer *w, struct bytes text)
{
    if (w->rc < 0) return;
    switch (w->escape) {
    case JSON_ESCAPE_HTML: w->rc = text_put_json(w->out, text); break;
    case JSON_ESCAPE_PLAIN: w->rc = text_put_json_plain(w->out, text); break;
    case JSON_ESCAPE_VISIBLE: w->rc = text_put_json_visible(w->out, text); break;
    }
}

void json_key(struct json_writer *w, struct bytes name)
{
    if (w->comma) put_byte(w, ',');
    put_string(w, name);
    put_byte(w, ':');
    w->comma = false;
}

/* Writes what comes before a value. */
static void begin_value(struct json_writer *w, const char *name)
{
    if (name != NULL) json_key(w, bytes_str(name));
    if (w->comma) put_byte(w, ',');
    w->comma = true;
}

static void open_nest(struct json_writer *w, const char *name, uint8_t bracket)
{
    begin_value(w, name);
    put_byte(w, bracket);
    w->comma = false;
}

static void close_nest(struct json_writer *w, uint8_t bracket)
{
    put_byte(w, bracket);
    w->comma = true;
}

void json_begin_object(struct json_writer *w, const char *name)
{
    open_nest(w, name, '{');
}

void json_end_object(struct json_writer *w)
{
    close_nest(w, '}');
}

void json_begin_array(struct json_writer *w, const char *name)
{
    open_nest(w, name, '[');
}

void json_end_array(struct json_writer *w)
{
    close_nest(w, ']');
}

void json_put_raw(struct json_writer *w, const char *name, struct bytes json)
{
    begin_value(w, name);
    if (w->rc == 0) w->rc = buf_put_bytes(w->out, json);
}

void json_put_null(struct json_writer *w, const char *name)
{
    json_put_raw(w, name, bytes_str("null"));
}

void json_put_bool(struct json_writer *w, const char *name, bool value)
{
    json_put_raw(w, name, bytes_str(value ? "true" : "false"));
}

/* Formats by hand: a response of the gateway is mostly numbers, and printf is slow. */
static void put_number(struct json_writer *w, const char *name, struct number n)
{
    uint8_t text[NUMBER_BYTES_MAX];
    uint8_t *const end = text + sizeof text;
    uint8_t *at = end;
    if (n.quoted) *--at = '"';
    at = n.hex ? digits_before(at, n.magnitude, 16) : digits_before(at, n.magnitude, 10);
    if (n.negative) *--at = '-';
    if (n.quoted) *--at = '"';
    json_put_raw(w, name, bytes_of(at, (size_t)(end - at)));
}

static struct number signed_number(int64_t value, bool quoted)
{
    uint64_t magnitude = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    return (struct number){.magnitude = magnitude, .negative = value < 0, .quoted = quoted};
}

void json_put_int(struct json_writer *w, const char *name, int64_t value)
{
    put_number(w, name, signed_number(value, false));
}

void json_put_uint(struct json_writer *w, const char *name, uint64_t value)
{
    put_number(w, name, (struct number){.magnitude = value});
}

void json_put_int_quoted(struct json_writer *w, const char *name, int64_t value)
{
    put_number(w, name, signed_number(value, true));
}

void json_put_uint_quoted(struct json_writer *w, const char *name, uint64_t value)
{
    put_number(w, name, (struct number){.magnitude = value, .quoted = true});
}

void json_put_hex(struct json_writer *w, const char *name, uint64_t value)
{
    put_number(w, name, (struct number){.magnitude = value, .hex = true, .quoted = true});
}

void json_put_text(struct json_writer *w, const char *name, struct bytes value)
{
    begin_value(w, name);
    put_string(w, value);
}

void json_put_str(struct json_writer *w, const char *name, const char *value)
{
    json_put_text(w, name, bytes_str(value));
}

void json_put_base64(struct json_writer *w, const char *name, struct bytes value)
{
    begin_value(w, name);
    put_byte(w, '"');
    if (w->rc == 0) w->rc = text_put_base64(w->out, value);
    put_byte(w, '"');
}

void json_end_line(struct json_writer *w)
{
    put_byte(w, '\n');
    w->comma = false;
}
