/* What the load is made of: keys and the bytes of requests. */
#ifndef BENCH_REQUESTS_H
#define BENCH_REQUESTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* OP_MIXED is puts, gets, ranges and txns by their weights; all others are one method. */
enum request_op {
    OP_PUT,
    OP_GET,
    OP_RANGE,
    OP_TXN,
    OP_MIXED,
    OP_GRANT,
    OP_KEEPALIVE,
    OP_HTTP,
    REQUEST_OPS
};

enum { KEY_BYTES_MAX = 128, VALUE_BYTES_MAX = 16 << 20, TXN_PUTS_MAX = 64, MIX_KINDS = 4 };

struct requests {
    enum request_op op;
    bool serializable;
    bool shuffled;
    bool all;        /* a range of everything */
    bool count_only; /* of ranges, as keys_only and limit */
    bool keys_only;
    uint64_t limit;     /* 0: none */
    const char *prefix; /* of each key, before its number */
    uint64_t key_space; /* keys are numbers below it */
    uint64_t key_bytes; /* digits */
    uint64_t value_bytes;
    const uint8_t *sample;   /* of that length; NULL: long values are random */
    uint64_t range_keys;     /* of OP_RANGE */
    uint64_t txn_puts;       /* of OP_TXN */
    uint64_t mix[MIX_KINDS]; /* of OP_MIXED: weights of put, get, range, txn */
    uint64_t
        lease_first; /* leases have the numbers from it on; puts carry them when `leases` is not 0 */
    uint64_t leases;
    uint64_t ttl_s;
    const char *path; /* of OP_HTTP */
    uint64_t stride;  /* of a shuffled order; requests_check() chooses it */
};

/* OP_PUT for "put"; REQUEST_OPS for what is none. */
enum request_op requests_op(const char *name);

/* Takes weights written as P:G:R:T. NULL, or what is wrong. */
const char *requests_set_mix(struct requests *r, const char *text);

/* NULL, or what is wrong with it. */
const char *requests_check(struct requests *r);

/* The path of the n-th request's method. */
const char *requests_path(const struct requests *r, uint64_t n);

/* Bytes that any request has at most. */
size_t requests_bytes_max(const struct requests *r);

/* Writes the n-th request; returns its length. A value begins with `since_ns` in 20 digits, by which a watcher can tell
 * how long it took, and goes on with n. */
size_t requests_make(const struct requests *r, uint64_t n, uint64_t since_ns, uint8_t *out);

/* Writes the key with a number, zeros in front; returns its length, at most KEY_BYTES_MAX. */
size_t requests_key(const struct requests *r, uint64_t number, uint8_t *out);

#endif
