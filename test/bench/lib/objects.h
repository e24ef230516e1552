/* Kubernetes' objects for the benchmarks: any number of them, made from the few of a fixture.
 *
 * The fixture is a RangeResponse with what kube-apiserver has stored (lib/kube_api.py). An object
 * is one of those with another name, other IDs and other times, all of the same length. */
#ifndef BENCH_OBJECTS_H
#define BENCH_OBJECTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum object_kind { OBJECT_POD, OBJECT_NODE_LEASE, OBJECT_EVENT, OBJECT_KINDS };

enum {
    OBJECT_KEY_BYTES_MAX = 256,
    OBJECT_BYTES_MAX = 32 * 1024,
    OBJECT_NUMBERS = 27 * 27 * 27 * 27 * 27, /* names of each kind */
    OBJECT_PODS_PER_NODE = 30,
    OBJECT_CLIENTS = 3 /* API servers, each of which watches everything */
};

struct object {
    enum object_kind kind;
    uint64_t number; /* below OBJECT_NUMBERS; it decides the key and the length */
};

/* Gives the objects of a fixture, until the process ends. With `encrypted`, values are random, as
 * with encryption at rest. Ends the process with a message if the file is not a fixture. */
const struct objects *objects_open(const char *path, bool encrypted);

/* Returns what the n-th write changes: two fifths are pods, two fifths node leases. */
enum object_kind objects_kind_of_write(uint64_t n);

/* The range that holds the keys of a kind. */
struct bytes objects_prefix(enum object_kind kind);
struct bytes objects_prefix_end(enum object_kind kind);

struct bytes objects_key(const struct objects *all, struct object o,
                         uint8_t out[OBJECT_KEY_BYTES_MAX]);
size_t objects_value_bytes(const struct objects *all, struct object o);
/* Writes objects_value_bytes() bytes, which differ from one `version` to the next. */
void objects_value(const struct objects *all, struct object o, uint64_t version, uint8_t *out);

#endif
