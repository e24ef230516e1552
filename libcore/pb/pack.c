/* protobuf-c's encoder writes what Go's writes (tests compare); here it only meets our buffers.
 * A PutRequest, which nearly every write holds, is encoded by hand in a fifth of the time. */
#include "pb/pack.h"

#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "pb/pb_int.h"

enum { PUT_KEY = 1, PUT_VALUE, PUT_LEASE, PUT_PREV_KV, PUT_IGNORE_VALUE, PUT_IGNORE_LEASE };

static const Etcdserverpb__PutRequest *as_put(const ProtobufCMessage *msg)
{
    bool is_put = msg->descriptor == &etcdserverpb__put_request__descriptor;
    return is_put ? (const Etcdserverpb__PutRequest *)msg : NULL;
}

static size_t put_size(const Etcdserverpb__PutRequest *p)
{
    size_t size = 0;
    if (p->key.len > 0) size += pb_len_size(PUT_KEY, p->key.len);
    if (p->value.len > 0) size += pb_len_size(PUT_VALUE, p->value.len);
    if (p->lease != 0) size += pb_uint_size(PUT_LEASE, (uint64_t)p->lease);
    if (p->prev_kv) size += pb_uint_size(PUT_PREV_KV, 1);
    if (p->ignore_value) size += pb_uint_size(PUT_IGNORE_VALUE, 1);
    if (p->ignore_lease) size += pb_uint_size(PUT_IGNORE_LEASE, 1);
    return size;
}

static uint8_t *put_write(uint8_t *at, const Etcdserverpb__PutRequest *p)
{
    if (p->key.len > 0) at = pb_write_bytes(at, PUT_KEY, bytes_of(p->key.data, p->key.len));
    if (p->value.len > 0) at = pb_write_bytes(at, PUT_VALUE, bytes_of(p->value.data, p->value.len));
    if (p->lease != 0) at = pb_write_uint(at, PUT_LEASE, (uint64_t)p->lease);
    if (p->prev_kv) at = pb_write_uint(at, PUT_PREV_KV, 1);
    if (p->ignore_value) at = pb_write_uint(at, PUT_IGNORE_VALUE, 1);
    if (p->ignore_lease) at = pb_write_uint(at, PUT_IGNORE_LEASE, 1);
    return at;
}

size_t pb_packed_size(const ProtobufCMessage *msg)
{
    const Etcdserverpb__PutRequest *put = as_put(msg);
    return put != NULL ? put_size(put) : protobuf_c_message_get_packed_size(msg);
}

int pb_pack_sized(const ProtobufCMessage *msg, size_t size, struct buf *out)
{
    int rc = buf_reserve(out, size);
    if (rc < 0 || size == 0) return rc;
    const Etcdserverpb__PutRequest *put = as_put(msg);
    uint8_t *at = out->data + out->len;
    pb__put_done(out, put != NULL ? put_write(at, put) : at + protobuf_c_message_pack(msg, at),
                 size);
    return 0;
}

int pb_pack(const ProtobufCMessage *msg, struct buf *out)
{
    return pb_pack_sized(msg, pb_packed_size(msg), out);
}

int pb_pack_field(uint32_t number, const ProtobufCMessage *msg, struct buf *out)
{
    const size_t size = pb_packed_size(msg);
    int rc = pb_put_len(out, number, size);
    return rc < 0 ? rc : pb_pack_sized(msg, size, out);
}

struct bytes pb_pack_into(const ProtobufCMessage *msg, uint8_t *out, size_t out_bytes)
{
    ASSERT(pb_packed_size(msg) <= out_bytes);
    return bytes_of(out, protobuf_c_message_pack(msg, out));
}
