/* A frame (RFC 6455, 5.2):
 *
 *   byte 0   FIN, three reserved bits, the opcode
 *   byte 1   MASK, and the length; 126 or 127: the length follows in 2 or 8 bytes, big-endian
 *   4 bytes  the masking key, in frames of a client only
 *   payload  each byte XORed with the key's byte at its offset modulo 4 */
#include "gateway/websocket.h"

#include "base/err.h"
#include "base/sha1.h"
#include "base/text.h"

enum {
    FIN = 0x80,
    RESERVED = 0x70,
    OPCODE = 0x0f,
    MASKED = 0x80,
    LENGTH = 0x7f,
    LENGTH_16 = 126,
    LENGTH_64 = 127,
    KEY_BYTES = 4
};

int websocket_put_accept(struct buf *out, struct bytes key)
{
    static const char GUID[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"; /* RFC 6455, 1.3 */
    SHA_CTX hash;
    uint8_t digest[SHA_DIGEST_LENGTH];
    (void)SHA1_Init(&hash);
    (void)SHA1_Update(&hash, key.data, key.len);
    (void)SHA1_Update(&hash, GUID, strlen(GUID));
    (void)SHA1_Final(digest, &hash);
    return text_put_base64(out, bytes_of(digest, sizeof digest));
}

static size_t extended_length_bytes(unsigned length)
{
    if (length == LENGTH_64) return 8;
    return length == LENGTH_16 ? 2 : 0;
}

int websocket_put_frame(struct buf *out, enum websocket_opcode opcode, bool last,
                        struct bytes payload)
{
    uint8_t head[WEBSOCKET_HEAD_BYTES_MAX] = {(uint8_t)((last ? FIN : 0) | opcode), LENGTH_64};
    if (payload.len <= UINT16_MAX) head[1] = LENGTH_16;
    if (payload.len < LENGTH_16) head[1] = (uint8_t)payload.len;
    size_t extended = extended_length_bytes(head[1]);
    for (size_t i = 0; i < extended; i++)
        head[2 + i] = (uint8_t)((uint64_t)payload.len >> 8 * (extended - 1 - i));
    int rc = buf_put(out, head, 2 + extended);
    return rc < 0 ? rc : buf_put_bytes(out, payload);
}

/* --- reading ---------------------------------------------------------------------------------- */

static unsigned opcode_of(const struct websocket_reader *r)
{
    return r->head[0] & (unsigned)OPCODE;
}

/* Validates the first two bytes of a frame. */
static bool frame_is_valid(const struct websocket_reader *r)
{
    unsigned opcode = opcode_of(r);
    if ((r->head[0] & RESERVED) != 0 || (r->head[1] & MASKED) == 0) return false;
    if (opcode <= WEBSOCKET_BINARY) return (opcode == WEBSOCKET_CONTINUATION) == r->in_message;
    return opcode >= WEBSOCKET_CLOSE && opcode <= WEBSOCKET_PONG && (r->head[0] & FIN) != 0 &&
           (r->head[1] & LENGTH) <= WEBSOCKET_CONTROL_BYTES_MAX;
}

static int read_head_byte(struct websocket_reader *r, uint8_t byte)
{
    r->head[r->head_len++] = byte;
    if (r->head_len < 2) return 0;
    if (r->head_len == 2 && !frame_is_valid(r)) return E_PROTO;
    unsigned length = r->head[1] & (unsigned)LENGTH;
    size_t extended = extended_length_bytes(length);
    if (r->head_len < 2 + extended + KEY_BYTES) return 0;
    r->payload_bytes = extended == 0 ? length : 0;
    for (size_t i = 0; i < extended; i++)
        r->payload_bytes = r->payload_bytes << 8 | r->head[2 + i];
    r->payload_at = 0;
    r->in_payload = true;
    return r->payload_bytes > INT64_MAX ? E_PROTO : 0;
}

static int read_payload(struct websocket_reader *r, struct bytes masked, struct buf *data)
{
    uint8_t *to = NULL;
    if (opcode_of(r) >= WEBSOCKET_CLOSE) {
        to = r->control + r->payload_at;
    } else {
        int rc = buf_reserve(data, masked.len);
        if (rc < 0) return rc;
        to = data->data + data->len;
        data->len += masked.len;
    }
    const uint8_t *key = r->head + r->head_len - KEY_BYTES;
    for (size_t i = 0; i < masked.len; i++)
        to[i] = masked.data[i] ^ key[r->payload_at++ % KEY_BYTES];
    return 0;
}

static void end_frame(struct websocket_reader *r)
{
    unsigned opcode = opcode_of(r);
    if (opcode <= WEBSOCKET_BINARY) r->in_message = (r->head[0] & FIN) == 0;
    if (opcode == WEBSOCKET_CLOSE) r->closed = true;
    if (opcode == WEBSOCKET_PING) {
        r->pinged = true;
        r->ping_len = (uint8_t)r->payload_bytes;
        memcpy(r->ping, r->control, r->ping_len);
    }
    r->in_payload = false;
    r->head_len = 0;
}

int websocket_read(struct websocket_reader *r, struct bytes input, struct buf *data)
{
    for (size_t at = 0; at < input.len && !r->closed;) {
        size_t used = 1;
        int rc = 0;
        if (r->in_payload) {
            uint64_t left = r->payload_bytes - r->payload_at;
            used = input.len - at < left ? input.len - at : (size_t)left;
            rc = read_payload(r, bytes_of(input.data + at, used), data);
        } else {
            rc = read_head_byte(r, input.data[at]);
        }
        if (rc < 0) return rc;
        if (r->in_payload && r->payload_at == r->payload_bytes) end_frame(r);
        at += used;
    }
    return 0;
}
