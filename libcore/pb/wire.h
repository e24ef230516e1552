/* The wire format of protobuf, by hand: for the few messages whose bytes or speed matter, and as the floor
 * of the scanner and the unpacker.
 *
 * A message is a row of fields; a field is a tag (number * 8 + wire type, as a varint) and a value:
 *
 *   type 0  varint: 7 bits a byte, lowest first, top bit set on all but the last; at most 10 bytes
 *   type 1  8 bytes, little-endian          type 5  4 bytes, little-endian
 *   type 2  a varint n, then n bytes        type 3  fields until a tag of type 4 with the same number
 *
 * Writers here trust their caller for room; sizes come from the size functions beside them. */
#ifndef PB_WIRE_H
#define PB_WIRE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "base/err.h"

enum pb_wire {
    PB_WIRE_VARINT = 0,
    PB_WIRE_FIXED64 = 1,
    PB_WIRE_LEN = 2,
    PB_WIRE_GROUP = 3,
    PB_WIRE_GROUP_END = 4,
    PB_WIRE_FIXED32 = 5
};

enum { PB_VARINT_BYTES_MAX = 10 };

/* The highest field number that the format allows. */
#define PB_NUMBER_MAX ((1u << 29) - 1)

/* ---- reading ------------------------------------------------------------------------------------ */

struct pb_reader {
    const uint8_t *at;
    const uint8_t *end;
};

/* One field as it stands on the wire. */
struct pb_field {
    uint32_t number;   /* 1 ... PB_NUMBER_MAX */
    uint64_t value;    /* of VARINT, FIXED64, FIXED32 */
    struct bytes data; /* of LEN: the bytes; of GROUP: all between its two tags */
    /* Not beside `number`: gcc would test both with one load, which stalls on their two stores. */
    enum pb_wire wire;
};

static inline struct pb_reader pb_reader_of(struct bytes in)
{
    return (struct pb_reader){in.data, in.len == 0 ? in.data : in.data + in.len};
}

/* Takes one varint. 0, or E_PROTO when it is cut or over 64 bits; the place is then as before. */
static inline int pb_read_varint(struct pb_reader *r, uint64_t *out)
{
    const uint8_t *at = r->at;
    uint64_t v = 0;
    for (unsigned shift = 0; shift < 64 && at != r->end; shift += 7) {
        uint8_t b = *at++;
        v |= (uint64_t)(b & 0x7f) << shift;
        if (b >= 0x80) continue;
        if (shift == 63 && b > 1) break; /* the tenth byte holds one bit only */
        r->at = at;
        *out = v;
        return 0;
    }
    return E_PROTO;
}

/* Takes a length and as many bytes, which `*out` points at. 0, or E_PROTO when they are cut. */
static inline int pb_read_len(struct pb_reader *r, struct bytes *out)
{
    uint64_t len = 0;
    if (pb_read_varint(r, &len) < 0 || len > (uint64_t)(r->end - r->at)) return E_PROTO;
    *out = bytes_of(r->at, (size_t)len);
    r->at += len;
    return 0;
}

/* Takes one field; spans point into what is read. 1 with a field, 0 at the end, or E_PROTO: cut, an
 * invalid tag, a stray or missing group end, groups nested over PB_DEPTH_MAX. Never recurses. */
int pb_next_any(struct pb_reader *r, struct pb_field *out);

/* The same, without a call for what nearly every field is: a number or bytes, behind a tag of one byte. */
__attribute__((always_inline)) static inline int pb_next(struct pb_reader *r, struct pb_field *out)
{
    if (r->at == r->end) return 0;
    unsigned tag = *r->at;
    enum pb_wire wire = (enum pb_wire)(tag & 7);
    if (tag < 8 || tag >= 0x80 || (wire != PB_WIRE_VARINT && wire != PB_WIRE_LEN)) {
        struct pb_reader rest = *r; /* copies, so that the caller's can stay in registers */
        struct pb_field f = {0};
        int rc = pb_next_any(&rest, &f);
        *r = rest;
        *out = f;
        return rc;
    }
    r->at++;
    *out = (struct pb_field){.number = tag >> 3, .wire = wire};
    int rc = wire == PB_WIRE_LEN ? pb_read_len(r, &out->data) : pb_read_varint(r, &out->value);
    return rc < 0 ? rc : 1;
}

/* Returns the first field with this number (0: with any). If there is none before the end or before
 * malformed bytes, all of the result is zero. */
static inline struct pb_field pb_first(struct bytes message, uint32_t number)
{
    struct pb_field f;
    for (struct pb_reader r = pb_reader_of(message); pb_next(&r, &f) > 0;) {
        if (f.number == number || number == 0) return f;
    }
    return (struct pb_field){.number = 0};
}

/* Returns the content of the last length-delimited field with this number; its data is NULL if
 * there is none. */
struct bytes pb_last(struct bytes message, uint32_t number);

/* Whether `s` is UTF-8 as Go has it: no surrogates, nothing over U+10FFFF, no longer form than needed. */
bool pb_utf8_valid(struct bytes s);

/* ---- sizes -------------------------------------------------------------------------------------- */

/* 1 ... 10. */
static inline size_t pb_varint_size(uint64_t v)
{
    return (size_t)(64 - __builtin_clzll(v | 1) + 6) / 7;
}

static inline size_t pb_tag_size(uint32_t number)
{
    return pb_varint_size((uint64_t)number << 3);
}

/* A field with a varint. */
static inline size_t pb_uint_size(uint32_t number, uint64_t v)
{
    return pb_tag_size(number) + pb_varint_size(v);
}

/* A field of `len` bytes. */
static inline size_t pb_len_size(uint32_t number, size_t len)
{
    return pb_tag_size(number) + pb_varint_size(len) + len;
}

/* ---- writing: each returns the place behind what it wrote ------------------------------------------ */

/* Inline, because a field's number is nearly always a constant, and its tag then is too. */
static inline uint8_t *pb_write_varint(uint8_t *at, uint64_t v)
{
    while (v >= 0x80) {
        *at++ = (uint8_t)(v | 0x80);
        v >>= 7;
    }
    *at++ = (uint8_t)v;
    return at;
}

static inline uint8_t *pb_write_tag(uint8_t *at, uint32_t number, enum pb_wire wire)
{
    ASSERT(number >= 1 && number <= PB_NUMBER_MAX);
    return pb_write_varint(at, (uint64_t)number << 3 | (uint64_t)wire);
}

/* A field with a varint, zero too. */
static inline uint8_t *pb_write_uint(uint8_t *at, uint32_t number, uint64_t v)
{
    return pb_write_varint(pb_write_tag(at, number, PB_WIRE_VARINT), v);
}

/* Tag and length of a field whose `len` bytes the caller writes behind. */
static inline uint8_t *pb_write_len(uint8_t *at, uint32_t number, size_t len)
{
    return pb_write_varint(pb_write_tag(at, number, PB_WIRE_LEN), len);
}

static inline uint8_t *pb_write_bytes(uint8_t *at, uint32_t number, struct bytes s)
{
    at = pb_write_len(at, number, s.len);
    if (s.len > 0) memcpy(at, s.data, s.len);
    return at + s.len;
}

/* The same into a buffer; errors as buf_reserve(). */
int pb_put_uint(struct buf *out, uint32_t number, uint64_t v);
int pb_put_len(struct buf *out, uint32_t number, size_t len);
int pb_put_bytes(struct buf *out, uint32_t number, struct bytes s);

#endif
