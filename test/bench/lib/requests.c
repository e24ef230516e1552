/* A shuffled order visits number n * stride modulo the key space, where the stride has no divisor in common with it and is
 * near the golden section of it, so that neighbours in time are far apart in the order of keys. */
#include "lib/requests.h"

#include <stdio.h>
#include <string.h>

#include "pb/wire.h"

/* Fields of the requests. */
enum {
    RANGE_KEY = 1,
    RANGE_END = 2,
    RANGE_LIMIT = 3,
    RANGE_SERIALIZABLE = 7,
    RANGE_KEYS_ONLY = 8,
    RANGE_COUNT_ONLY = 9,
    PUT_KEY = 1,
    PUT_VALUE = 2,
    PUT_LEASE = 3,
    TXN_SUCCESS = 2,
    OP_REQUEST_PUT = 2,
    GRANT_TTL = 1,
    GRANT_ID = 2,
    KEEPALIVE_ID = 1
};

/* By enum request_op; that of OP_MIXED is the choice of each request. */
static const struct {
    const char *name;
    const char *path;
} OPS[REQUEST_OPS] = {[OP_PUT] = {"put", "/etcdserverpb.KV/Put"},
                      [OP_GET] = {"get", "/etcdserverpb.KV/Range"},
                      [OP_RANGE] = {"range", "/etcdserverpb.KV/Range"},
                      [OP_TXN] = {"txn", "/etcdserverpb.KV/Txn"},
                      [OP_MIXED] = {"mixed", NULL},
                      [OP_GRANT] = {"grant", "/etcdserverpb.Lease/LeaseGrant"},
                      [OP_KEEPALIVE] = {"keepalive", "/etcdserverpb.Lease/LeaseKeepAlive"},
                      [OP_HTTP] = {"http", NULL}};

enum request_op requests_op(const char *name)
{
    int i = 0;
    while (i < REQUEST_OPS && strcmp(OPS[i].name, name) != 0)
        i++;
    return (enum request_op)i;
}

const char *requests_set_mix(struct requests *r, const char *text)
{
    unsigned w[MIX_KINDS];
    int end = 0;
    int seen = sscanf(text, "%4u:%4u:%4u:%4u%n", &w[0], &w[1], &w[2], &w[3], &end);
    if (seen != MIX_KINDS || text[end] != '\0' || w[0] + w[1] + w[2] + w[3] == 0) {
        return "--mix must be four weights, put:get:range:txn";
    }
    for (int i = 0; i < MIX_KINDS; i++)
        r->mix[i] = w[i];
    return NULL;
}

static uint64_t common_divisor(uint64_t a, uint64_t b)
{
    while (b != 0) {
        uint64_t rest = a % b;
        a = b;
        b = rest;
    }
    return a;
}

static const char *check_keys(const struct requests *r)
{
    if (r->key_space == 0 || r->key_space > UINT32_MAX) return "--keys must be 1 to 4294967295";
    if (r->key_bytes == 0 || r->key_bytes > 64) return "--key-bytes must be 1 to 64";
    if (strlen(r->prefix) > 64) return "--prefix may have 64 bytes";
    uint64_t limit = 1;
    for (uint64_t i = 0; i < r->key_bytes && limit <= UINT32_MAX; i++)
        limit *= 10;
    return limit < r->key_space ? "--keys does not fit into --key-bytes digits" : NULL;
}

const char *requests_check(struct requests *r)
{
    const char *wrong = check_keys(r);
    if (wrong != NULL) return wrong;
    if (r->value_bytes > VALUE_BYTES_MAX) return "--value-bytes must be at most 16777216";
    if (r->txn_puts == 0 || r->txn_puts > TXN_PUTS_MAX) return "--txn-puts must be 1 to 64";
    if (r->lease_first == 0) return "--lease-first must be at least 1";
    if (r->op == OP_KEEPALIVE && r->leases == 0) return "--op keepalive needs --leases";
    r->stride = (uint64_t)((double)r->key_space * 0.6180339887) | 1;
    while (common_divisor(r->stride, r->key_space) != 1)
        r->stride += 2;
    return NULL;
}

/* The n-th request's own kind. */
static enum request_op kind_of(const struct requests *r, uint64_t n)
{
    static const enum request_op KINDS[MIX_KINDS] = {OP_PUT, OP_GET, OP_RANGE, OP_TXN};
    if (r->op != OP_MIXED) return r->op;
    uint64_t at = n % (r->mix[0] + r->mix[1] + r->mix[2] + r->mix[3]);
    int i = 0;
    while (i < MIX_KINDS - 1 && at >= r->mix[i])
        at -= r->mix[i++];
    return KINDS[i];
}

const char *requests_path(const struct requests *r, uint64_t n)
{
    enum request_op kind = kind_of(r, n);
    return kind == OP_HTTP ? r->path : OPS[kind].path;
}

static uint64_t number_of(const struct requests *r, uint64_t n)
{
    uint64_t k = n % r->key_space;
    return r->shuffled ? k * r->stride % r->key_space : k;
}

size_t requests_key(const struct requests *r, uint64_t number, uint8_t *out)
{
    size_t prefix = strlen(r->prefix);
    memcpy(out, r->prefix, prefix);
    for (uint64_t i = r->key_bytes; i-- > 0; number /= 10)
        out[prefix + i] = (uint8_t)('0' + number % 10);
    return prefix + r->key_bytes;
}

static uint8_t *put_key(const struct requests *r, uint32_t field, uint64_t number, uint8_t *at)
{
    uint8_t key[KEY_BYTES_MAX];
    size_t len = requests_key(r, number, key);
    return pb_write_bytes(at, field, bytes_of(key, len));
}

/* A value of one letter would take no space in a store that compresses it. */
static void fill_value(const struct requests *r, uint64_t n, uint8_t *at)
{
    enum { NEVER_COMPRESSED_BYTES = 400 };
    memset(at, 'v', r->value_bytes);
    if (r->value_bytes <= NEVER_COMPRESSED_BYTES) return;
    uint64_t x = (n + 1) * UINT64_C(0x9e3779b97f4a7c15);
    for (size_t i = 0; i + sizeof x <= r->value_bytes; i += sizeof x) {
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        memcpy(at + i, &x, sizeof x);
    }
    if (r->sample != NULL) memcpy(at, r->sample, r->value_bytes);
}

static uint8_t *put_value(const struct requests *r, uint64_t n, uint64_t since_ns, uint8_t *at)
{
    char text[48];
    int len = snprintf(text, sizeof text, "%020llu.%llu.", (unsigned long long)since_ns,
                       (unsigned long long)n);
    at = pb_write_len(at, PUT_VALUE, r->value_bytes);
    fill_value(r, n, at);
    memcpy(at, text, r->value_bytes < (uint64_t)len ? r->value_bytes : (size_t)len);
    return at + r->value_bytes;
}

static uint64_t lease_of(const struct requests *r, uint64_t n)
{
    return r->leases == 0 ? 0 : r->lease_first + n % r->leases;
}

static uint8_t *put_request(const struct requests *r, uint64_t number, uint64_t n,
                            uint64_t since_ns, uint8_t *at)
{
    at = put_key(r, PUT_KEY, number, at);
    at = put_value(r, n, since_ns, at);
    return r->leases == 0 ? at : pb_write_uint(at, PUT_LEASE, lease_of(r, n));
}

static size_t put_size(const struct requests *r, uint64_t n)
{
    size_t lease = r->leases == 0 ? 0 : pb_uint_size(PUT_LEASE, lease_of(r, n));
    return pb_len_size(PUT_KEY, strlen(r->prefix) + r->key_bytes) +
           pb_len_size(PUT_VALUE, r->value_bytes) + lease;
}

/* The last keys of the space where there are not enough behind the n-th one. */
static uint64_t range_first(const struct requests *r, uint64_t n)
{
    uint64_t first = number_of(r, n);
    uint64_t last = r->key_space > r->range_keys ? r->key_space - r->range_keys : 0;
    return first > last ? last : first;
}

static uint8_t *range_request(const struct requests *r, uint64_t n, uint8_t *at)
{
    if (r->all) {
        at = pb_write_bytes(at, RANGE_KEY, bytes_of("", 1));
        at = pb_write_bytes(at, RANGE_END, bytes_of("", 1));
    } else {
        uint64_t first = range_first(r, n);
        at = put_key(r, RANGE_KEY, first, at);
        at = put_key(r, RANGE_END, first + r->range_keys, at);
    }
    if (r->limit != 0) at = pb_write_uint(at, RANGE_LIMIT, r->limit);
    if (r->keys_only) at = pb_write_uint(at, RANGE_KEYS_ONLY, 1);
    if (r->count_only) at = pb_write_uint(at, RANGE_COUNT_ONLY, 1);
    return at;
}

static uint8_t *txn_request(const struct requests *r, uint64_t n, uint64_t since_ns, uint8_t *at)
{
    size_t len = put_size(r, n);
    for (uint64_t i = 0; i < r->txn_puts; i++) {
        at = pb_write_len(at, TXN_SUCCESS, pb_len_size(OP_REQUEST_PUT, len));
        at = pb_write_len(at, OP_REQUEST_PUT, len);
        at = put_request(r, number_of(r, n * r->txn_puts + i), n, since_ns, at);
    }
    return at;
}

size_t requests_bytes_max(const struct requests *r)
{
    size_t one = KEY_BYTES_MAX * 2 + r->value_bytes + 96;
    return r->op == OP_TXN || r->op == OP_MIXED ? one * r->txn_puts : one;
}

static uint8_t *read_request(const struct requests *r, enum request_op kind, uint64_t n,
                             uint8_t *out)
{
    uint8_t *at = kind == OP_RANGE ? range_request(r, n, out)
                                   : put_key(r, RANGE_KEY, number_of(r, n), out);
    return r->serializable ? pb_write_uint(at, RANGE_SERIALIZABLE, 1) : at;
}

static uint8_t *lease_request(const struct requests *r, enum request_op kind, uint64_t n,
                              uint8_t *out)
{
    uint64_t id = r->leases == 0 ? r->lease_first + n : lease_of(r, n);
    if (kind == OP_KEEPALIVE) return pb_write_uint(out, KEEPALIVE_ID, id);
    return pb_write_uint(pb_write_uint(out, GRANT_TTL, r->ttl_s), GRANT_ID, id);
}

size_t requests_make(const struct requests *r, uint64_t n, uint64_t since_ns, uint8_t *out)
{
    enum request_op kind = kind_of(r, n);
    switch (kind) {
    case OP_PUT: return (size_t)(put_request(r, number_of(r, n), n, since_ns, out) - out);
    case OP_GET:
    case OP_RANGE: return (size_t)(read_request(r, kind, n, out) - out);
    case OP_TXN: return (size_t)(txn_request(r, n, since_ns, out) - out);
    case OP_GRANT:
    case OP_KEEPALIVE: return (size_t)(lease_request(r, kind, n, out) - out);
    case OP_HTTP:
    case OP_MIXED:
    case REQUEST_OPS: break;
    }
    return 0;
}
